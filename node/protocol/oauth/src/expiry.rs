//! The known expiry of an upstream OAuth connection, which only a new `connect-oauth` can prevent.

use serde::{Deserialize, Serialize};

use tollbook_commands::command::Micros;
use tollbook_upstream::tls::utc;

const NOTICE_US: u64 = 7 * 86_400_000_000;

/// What expires, and when, in seconds since 1970. Connectors store it as JSON.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConnectionExpiry {
    /// The secret of a client that the gateway has registered.
    ClientSecret(u64),
    /// An access token that came without a refresh token.
    AccessToken(u64),
}

impl ConnectionExpiry {
    pub const fn time(self) -> Micros {
        let (Self::ClientSecret(seconds) | Self::AccessToken(seconds)) = self;
        Micros(seconds.saturating_mul(1_000_000))
    }

    /// Whether the expiry is within 7 days, or has passed.
    pub const fn is_near(self, now: Micros) -> bool {
        self.time().0.saturating_sub(now.0) <= NOTICE_US
    }

    pub fn warning(self, server: &str) -> String {
        match self {
            Self::ClientSecret(seconds) => format!(
                "the OAuth client secret of server `{server}` expires on {}; repeat `tollbook \
                 server connect-oauth` in the week before, or use your own app with `--client-id`",
                utc(seconds)
            ),
            Self::AccessToken(seconds) => format!(
                "the OAuth connection of server `{server}` expires on {}, because the issuer gave \
                 no refresh token; repeat `tollbook server connect-oauth` with the option that \
                 the issuer needs, such as `--scope offline_access`",
                utc(seconds)
            ),
        }
    }
}
