//! Admin API types for upstream servers.

use serde::{Deserialize, Serialize};

use super::{HeaderReference, OAuthConnection, OnChange, Program, Transport};

/// An upstream server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// UUID; also in the endpoint.
    pub id: String,
    /// What people call it; no two servers share one.
    pub name: String,
    /// Where it is; none: it is a program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// What each node runs; none: it is at an URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<Program>,
    /// What clients are configured with.
    pub endpoint: String,
    /// What clients of people who sign in are configured with; none: there is no such listener.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sign_in: Option<String>,
    /// How the gate signs in there; none: it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oauth: Option<OAuthConnection>,
    /// Sent with every request.
    pub headers: Vec<HeaderReference>,
    /// How messages travel to an URL.
    #[serde(default, skip_serializing_if = "Transport::is_usual")]
    pub transport: Transport,
    /// Networks that its address must be in; empty: any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<String>,
    /// Names of the clients' headers that it gets too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pass_headers: Vec<String>,
    /// PEM certificates of the only CAs that are trusted for it; absent: the node's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// What happens when its tools change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_change: Option<OnChange>,
    /// How many tools its inventory has.
    #[serde(default)]
    pub tools: usize,
    /// How many of them wait for a person.
    #[serde(default)]
    pub held: usize,
    /// 1 for a new one; every change adds 1.
    pub revision: u64,
    /// When it was made.
    pub created: String,
    /// What works but wants a look.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
