//! `[sso]`: settings of the SSO listener, where users sign in.

use std::time::Duration;

use super::Address;

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct People {
    /// None: there is no such listener.
    pub listen: Option<Address>,
    /// Its public address, the same for all nodes. None: that of `listen`, on this machine.
    pub url: Option<String>,
    /// For the routes that need no token, together.
    pub requests_per_second: u32,
    /// No access token lasts longer, whatever the rules say.
    pub access_max: Duration,
    /// For so long after it was asked for an account, the provider is not asked again.
    pub account_check: Duration,
    /// For so long a refresh token that was used gets its answer again.
    pub refresh_overlap: Duration,
    /// PEM file of CAs that are trusted for the identity provider, in addition to the system's.
    pub ca_file: Option<String>,
    /// Whether a client can bind its tokens to a key (RFC 9449).
    pub dpop: bool,
    /// Whether it must.
    pub require_dpop: bool,
}

impl Default for People {
    fn default() -> Self {
        Self {
            listen: None,
            url: None,
            requests_per_second: 200,
            access_max: Duration::from_hours(24),
            account_check: Duration::from_mins(5),
            refresh_overlap: Duration::from_mins(1),
            ca_file: None,
            dpop: false,
            require_dpop: false,
        }
    }
}
