//! How clients reach this node: by which names and address, with which certificate, and what its
//! operator is told of those who do not get in.

mod notice;
mod tls;

use tollbook_upstream::clock::Clock;

use self::notice::Notices;
pub(crate) use self::tls::CERTIFICATE_RELOAD_EVERY;
pub use self::tls::{Tls, TlsError};
use crate::inbound::OwnNames;

/// See the module.
#[derive(Debug)]
pub struct Door {
    /// Hosts and origins that are ours.
    pub names: OwnNames,
    /// URL of the data plane, as clients reach it.
    pub base_url: String,
    /// What clients are shown; none: they speak plain HTTP.
    pub tls: Option<Tls>,
    notices: Notices,
    clock: Clock,
}

impl Door {
    /// Nobody was refused yet.
    pub fn new(names: OwnNames, base_url: String, tls: Option<Tls>, clock: Clock) -> Self {
        Self {
            names,
            base_url,
            tls,
            notices: Notices::default(),
            clock,
        }
    }
}
