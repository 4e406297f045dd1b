//! Ingress settings: the host names, base URL and certificate by which clients reach this node, and
//! warnings for the operator about rejected clients.

mod warnings;

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};

use tollbook_base::clock::Clock;

use self::warnings::WarningThrottle;
use crate::inbound::AllowedNames;
pub use crate::tls::{Tls, TlsError};

/// The host names, base URL and certificate by which clients reach this node.
#[derive(Debug)]
pub struct IngressSettings {
    /// The URL of the MCP listener, as clients reach it.
    pub base_url: String,
    /// Whether responses to calls have `Server-Timing`.
    pub server_timing: bool,
    names: ArcSwap<AllowedNames>,
    notices: WarningThrottle,
    clock: Clock,
}

impl IngressSettings {
    pub fn new(names: AllowedNames, base_url: String, clock: Clock) -> Self {
        Self {
            base_url,
            server_timing: false,
            names: ArcSwap::from_pointee(names),
            notices: WarningThrottle::default(),
            clock,
        }
    }

    /// The allowed hosts and origins. Do not hold the guard across a wait.
    pub fn names(&self) -> Guard<Arc<AllowedNames>> {
        self.names.load()
    }

    /// The certificate for new connections. Without one, clients speak plain HTTP.
    pub fn tls(&self) -> Option<Tls> {
        self.names.load().certificate.clone()
    }

    /// Replaces the hosts, the origins and the certificate, all in one step.
    pub fn replace(&self, names: AllowedNames) {
        self.names.store(Arc::new(names));
    }
}
