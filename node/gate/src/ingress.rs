//! Ingress settings: the host names, base URL and certificate by which clients reach this node, and
//! warnings for the operator about rejected clients.

mod warnings;

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};

use tollbook_upstream::clock::Clock;

use self::warnings::Notices;
use crate::inbound::OwnNames;
pub use crate::tls::{Tls, TlsError, certificate_validity};

/// The host names, base URL and certificate by which clients reach this node.
#[derive(Debug)]
pub struct Door {
    /// The URL of the MCP listener, as clients reach it.
    pub base_url: String,
    names: ArcSwap<OwnNames>,
    notices: Notices,
    clock: Clock,
}

impl Door {
    pub fn new(names: OwnNames, base_url: String, clock: Clock) -> Self {
        Self {
            base_url,
            names: ArcSwap::from_pointee(names),
            notices: Notices::default(),
            clock,
        }
    }

    /// The allowed hosts and origins. Do not hold the guard across a wait.
    pub fn names(&self) -> Guard<Arc<OwnNames>> {
        self.names.load()
    }

    /// The certificate for new connections. Without one, clients speak plain HTTP.
    pub fn tls(&self) -> Option<Tls> {
        self.names.load().certificate.clone()
    }

    /// Replaces the hosts, the origins and the certificate, all in one step.
    pub fn replace(&self, names: OwnNames) {
        self.names.store(Arc::new(names));
    }
}
