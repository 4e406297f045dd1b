//! Access that an object has only if it says so, and that earlier releases gave by default.

use core::net::IpAddr;

use serde::{Deserialize, Serialize};

/// Why an object has more reach than the default. Append variants, never reorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReachOrigin {
    /// An administrator has asked for it.
    Stated,
    /// The object depended on a former default, and the upgrade has kept that for it.
    Inherited,
}

impl ReachOrigin {
    /// The value of the field in audit records.
    #[must_use]
    pub const fn recorded(self) -> &'static str {
        match self {
            Self::Stated => "true",
            Self::Inherited => "inherited",
        }
    }
}

/// Whether requests to a URL cross the network unencrypted. Replicas must agree on this in every
/// release, so it uses no URL parser, and an unusual spelling of this machine counts as remote.
#[must_use]
pub fn is_plain_remote(url: &str) -> bool {
    let Some((scheme, rest)) = url.split_once("://") else {
        return false;
    };
    let authority = rest.split(['/', '?', '#', '\\']).next().unwrap_or_default();
    let host = match authority.strip_prefix('[') {
        Some(bracketed) => bracketed.split(']').next(),
        None => authority.split(':').next(),
    };
    let is_loopback = host.is_some_and(|host| {
        host.eq_ignore_ascii_case("localhost")
            || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    });
    scheme.eq_ignore_ascii_case("http") && (!is_loopback || authority.contains('@'))
}
