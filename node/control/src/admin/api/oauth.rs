//! Admin API types for SSO sign-ins and upstream OAuth connections.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// How many sets of tokens were not revoked at their issuers, by the reason.
pub type NotRevoked = BTreeMap<String, usize>;

/// The rules of signing in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RulesInForce {
    /// 1 for the first ones; every change adds 1.
    pub revision: u64,
    /// The address that the provider must know as the gate's.
    pub redirect: String,
    /// The document.
    pub rules: Value,
}

/// One client of one person at one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignIn {
    /// Public handle; intents name it.
    pub id: String,
    /// The person.
    pub owner: String,
    /// The server's name.
    pub server: String,
    /// The grant's name.
    pub grant: String,
    /// What the client calls itself.
    pub client: String,
    /// When it began.
    pub created: String,
    /// When it last got tokens.
    pub refreshed: String,
    /// When it ends, unless it is refreshed before.
    pub ends: String,
}

/// What is known of a person's company account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerAccount {
    /// The provider's id of it.
    pub subject: Option<String>,
    /// As the provider last named them.
    pub groups: Vec<String>,
    /// The person cannot sign in until `owner allow`.
    pub removed: bool,
    /// Servers at which the person has connected an account of their own.
    pub connected: Vec<String>,
}

/// How the gate signs in at a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OAuthConnection {
    /// `connected`, `renewing`, `signed_out`, or `each_owner`.
    pub status: String,
    /// Who gives the tokens.
    pub issuer: String,
    /// Who the gate is there.
    pub client_id: String,
    /// What it asks for.
    pub scopes: Vec<String>,
}

/// The issuer of a server is found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectBegun {
    /// What somebody opens in a browser now: the administrator, or each person. Empty with client
    /// credentials.
    pub address: String,
    /// What the browser's answer will have; none: no answer is waited for.
    pub state: Option<String>,
}

/// What a browser has brought back from an issuer.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BrowserAnswer {
    /// The query of the address that it was sent to.
    pub query: String,
}

impl std::fmt::Debug for BrowserAnswer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("BrowserAnswer(..)")
    }
}

/// The gate signs in at a server no more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disconnected {
    /// How many sets of tokens were deleted.
    pub deleted: usize,
    /// Those of them that may still be valid at the issuer.
    pub not_revoked: NotRevoked,
}
