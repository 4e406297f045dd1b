//! Admin API types for upstream servers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{HeaderReference, OAuthConnection, OnChange, StdioOptions, Transport};

/// An upstream server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Server {
    /// UUID; also in the endpoint.
    pub id: String,
    /// The name, unique among servers.
    pub name: String,
    /// The URL; null for a stdio server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The stdio server that each node runs; null for an HTTP server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "program")]
    pub stdio: Option<StdioOptions>,
    /// The URL to configure in clients.
    pub endpoint: String,
    /// The same with the name in place of the UUID, which is equal in every cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub named_endpoint: Option<String>,
    /// The URL to configure in clients that use single sign-on; null without an SSO listener.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sign_in: Option<String>,
    /// The upstream OAuth connection; null if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oauth: Option<OAuthConnection>,
    /// Sent with every request.
    pub headers: Vec<HeaderReference>,
    /// The transport, for an HTTP server.
    #[serde(default, skip_serializing_if = "Transport::is_usual")]
    pub transport: Transport,
    /// Networks that its address must be in; empty: any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<String>,
    /// The names of client headers that are forwarded to it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pass_headers: Vec<String>,
    /// PEM certificates of the only CAs that are trusted for it; absent: the node's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// Whether each request carries a signed assertion.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sign_requests: bool,
    /// `stored:NAME` of the credential with a client certificate and its key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<String>,
    /// What happens when its tools change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<super::enum_schemas::OnChangeWord>")]
    pub on_change: Option<OnChange>,
    /// The number of tools in its inventory.
    #[serde(default)]
    pub tools: usize,
    /// How many of them are quarantined, pending review.
    #[serde(default)]
    pub held: usize,
    /// How many of those a reviewer has rejected.
    #[serde(default)]
    pub rejected: usize,
    /// 1 for a new one; every change adds 1.
    pub revision: u64,
    /// When it was created.
    pub created: String,
    /// Warnings that do not stop it from working.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
