//! `[sso]`: settings of the SSO listener, where users sign in.

use std::time::Duration;

use super::Address;

/// The `[sso]` section.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SsoSettings {
    /// `None` disables the SSO listener.
    pub listen: Option<Address>,
    /// The public URL, the same for all nodes. If `None`, the local address of `listen` is used.
    pub url: Option<String>,
    /// The combined rate limit of the routes that need no token.
    pub requests_per_second: u32,
    /// The maximum lifetime of an access token, regardless of the SSO rules.
    pub access_max: Duration,
    /// The minimum interval between checks of an account at the identity provider.
    pub account_check: Duration,
    /// For this long, a refresh token that was already used gets the same response again.
    pub refresh_overlap: Duration,
    /// PEM file of CAs that are trusted for the identity provider, in addition to the system's.
    pub ca_file: Option<String>,
    /// Whether a client can bind its tokens to a key (RFC 9449).
    pub dpop: bool,
    /// Whether clients must bind their tokens.
    pub require_dpop: bool,
}

impl Default for SsoSettings {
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
