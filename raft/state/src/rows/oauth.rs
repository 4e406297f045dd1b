//! The rows of sign-ins and connections, and the names of their credentials.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::audit::text;
use crate::command::{CredentialId, GrantId, Micros, ServerId, SignInId, TokenHash, TokenPair};
use crate::times::micros;

/// The name of the credential that holds a user's tokens from the identity provider.
pub const PROVIDER_TOKENS: &str = "oauth:provider";

/// Name of the credential with the tokens for a server.
#[must_use]
pub fn server_tokens(server: &ServerId) -> String {
    format!("oauth:{}", text::server(server))
}

/// The name of the credential that holds the gateway's OAuth client secret for a server.
#[must_use]
pub fn client_secret(server: &ServerId) -> String {
    format!("oauth:{}:client", text::server(server))
}

pub(crate) fn is_oauth(name: &str) -> bool {
    name.starts_with("oauth:")
}

/// The SSO rules: the identity provider, and which users may sign in for which servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignInRules {
    pub text: String,
    /// Starts at 1, and increases with every change.
    pub revision: u64,
}

/// The OAuth tokens of one client under a user's grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignIn {
    pub id: SignInId,
    pub grant: GrantId,
    /// The `proof` of the authorization code that started the sign-in.
    pub proof: TokenHash,
    /// Hash of the client's id.
    pub client: [u8; 32],
    /// The client's self-reported name, which is never trusted.
    pub client_name: String,
    /// Oldest first; at least one, at most `limits::TOKEN_PAIRS`.
    pub tokens: Vec<TokenPair>,
    #[serde(with = "micros")]
    pub created: Micros,
    /// When the sign-in expires, unless it is refreshed first.
    #[serde(with = "micros")]
    pub ends: Micros,
}

impl SignIn {
    /// When tokens were last issued for this sign-in.
    #[must_use]
    pub fn used(&self) -> Micros {
        self.tokens.last().map_or(self.created, |pair| pair.issued)
    }
}

/// Keeps other attempts from renewing a credential's tokens for a while. It is deleted when the
/// credential's value changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewalLease {
    pub credential: CredentialId,
    /// Counts the attempts to renew the current value, from 1.
    pub number: u64,
    /// When the lease expires, in replicated time.
    #[serde(with = "micros")]
    pub until: Micros,
    /// The attempt has failed, so there is no result to wait for.
    pub failed: bool,
}
