//! An upstream server in its three forms: in responses, in requests and in configuration files.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::enum_schemas::OnChangeWord;
use crate::nullable::or_empty;
use crate::{OAuthConnection, OnChange, StdioSandbox, StdioState};

/// An upstream server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "each is a setting")]
pub struct Server {
    /// UUID; also in the endpoint.
    pub id: String,
    /// The name, unique among servers.
    pub name: String,
    /// The URL; null for a stdio server or a hooks server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The stdio server that each node runs; null for an HTTP server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "program")]
    pub stdio: Option<StdioOptions>,
    /// The sandbox options of a stdio server.
    #[serde(default, skip_serializing_if = "StdioSandbox::is_unset")]
    pub sandbox: StdioSandbox,
    /// Whether each user of a stdio server has a separate home, because of `home_per_user` or of
    /// personal credentials.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub separate_homes: bool,
    /// Whether the server remembers anything from one call to the next.
    #[serde(default, skip_serializing_if = "StdioState::is_unknown")]
    pub state: StdioState,
    /// Its own timeout for a call, such as `30s`; absent: the node's `timeouts.call`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
    /// Whether it is a hooks server, which stands for the built-in tools of AI clients.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hooks: bool,
    /// The URL to configure in clients. For a hooks server, append the client's name.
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
    /// Whether it may get credentials over plain HTTP although it is on another machine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plain_http: bool,
    /// What happens when its tools change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<OnChangeWord>")]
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
    /// Why it does not work, as this node sees it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Warnings that do not stop it from working.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Absent for a central object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The guardrails that apply to its calls.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guardrails: Vec<String>,
}

/// A request to add or update a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ServerNew {
    /// The name to give it.
    pub name: String,
    /// The URL; give either this, `program` or `hooks`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The stdio server that each node runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "program")]
    pub stdio: Option<StdioOptions>,
    /// All sandbox options of a stdio server. Absent: as before. Empty: the defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sandbox: Option<StdioSandbox>,
    /// Whether the server remembers anything from one call to the next. Absent: as before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<StdioState>,
    /// Its own timeout for a call, such as `30s`. Absent: as before. Empty: the node's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
    /// Whether it is a hooks server, which has no other settings. This cannot change later.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hooks: bool,
    /// Sent with every request to an HTTP server.
    #[serde(default)]
    pub headers: Vec<HeaderReference>,
    /// The transport, for an HTTP server.
    #[serde(default, skip_serializing_if = "Transport::is_usual")]
    pub transport: Transport,
    /// Networks that its address must be in, as `10.0.0.0/8`; empty: any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<String>,
    /// The names of client headers to forward to an HTTP server.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pass_headers: Vec<String>,
    /// PEM certificates of the only CAs that are trusted for it. Absent: as before. Empty: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::ca")]
    #[schemars(with = "String")]
    pub ca: Option<String>,
    /// Whether each request carries a signed assertion. Absent: as before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sign_requests: Option<bool>,
    /// `stored:NAME` of the credential with a client certificate and its key. Absent: as before.
    /// Empty: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::client_certificate")]
    #[schemars(with = "String")]
    pub client_certificate: Option<String>,
    /// Whether it may get credentials over plain HTTP although it is on another machine. Absent:
    /// as before, while the host stays the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plain_http: Option<bool>,
    /// What happens when its tools change; absent: `hold` for a new server, else as before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<OnChangeWord>")]
    pub on_change: Option<OnChange>,
}

/// An upstream server. It has either `url`, `command` or `hooks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ServerConfig {
    /// The URL of an HTTP server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// `sse` for a server that has only the HTTP+SSE transport.
    #[serde(skip_serializing_if = "Transport::is_usual")]
    pub transport: Transport,
    /// Headers to send. Each value is a reference, such as `Bearer {stored:NAME}`, or `text:VALUE`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_empty")]
    pub headers: BTreeMap<String, String>,
    /// Names of client headers to forward.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_empty")]
    pub pass_headers: Vec<String>,
    /// Networks that the server's address must be in, such as `10.0.0.0/8`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<String>,
    /// PEM certificates of the only CAs that are trusted for this server.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::ca")]
    #[schemars(with = "String")]
    pub ca: Option<String>,
    /// Whether each request carries a signed assertion.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sign_requests: bool,
    /// `stored:NAME` of the credential with a client certificate and its key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::client_certificate")]
    #[schemars(with = "String")]
    pub client_certificate: Option<String>,
    /// Whether the server may get credentials over plain HTTP although it is on another machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plain_http: Option<bool>,
    /// The command and arguments of a stdio server. `{env:NAME}` stands for a variable of `env`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// Environment variables of a stdio server, with values as for `headers`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_empty")]
    pub env: BTreeMap<String, String>,
    /// Directories that a stdio server may write to.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_empty")]
    pub writes: Vec<String>,
    /// The sandbox options of a stdio server.
    #[serde(skip_serializing_if = "StdioSandbox::is_unset")]
    pub sandbox: StdioSandbox,
    /// Whether the server remembers anything from one call to the next.
    #[serde(skip_serializing_if = "StdioState::is_unknown")]
    pub state: StdioState,
    /// The server's own timeout for a call, such as `30s`, in place of the node's `timeouts.call`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
    /// Whether it is a hooks server, which stands for the built-in tools of AI clients and has no
    /// other settings.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub hooks: bool,
    /// What happens when the server's tools change. The default is `hold`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<OnChangeWord>")]
    pub on_change: Option<OnChange>,
    /// The hashes of each tool's accepted definitions. All others are quarantined. Without this
    /// field, accepted tools are left as they are.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::tools")]
    #[schemars(with = "BTreeMap<String, Vec<String>>")]
    pub tools: Option<BTreeMap<String, Vec<String>>>,
}

/// The transport of an HTTP server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Transport {
    /// Streamable HTTP: 2025-03-26 and later
    #[default]
    Http,
    /// HTTP+SSE: 2024-11-05
    Sse,
}

impl Transport {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
    fn is_usual(&self) -> bool {
        *self == Self::Http
    }
}

/// A stdio server: a process that speaks MCP over stdin and stdout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Program")]
pub struct StdioOptions {
    /// The executable and its arguments; no shell interprets them.
    pub command: Vec<String>,
    /// Variables of its environment, by reference.
    #[serde(default)]
    pub environment: Vec<HeaderReference>,
    /// Directories that it may write to, in addition to its own.
    #[serde(default)]
    pub writes: Vec<String>,
}

/// A header or environment variable, given by reference, never as the secret itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Header")]
pub struct HeaderReference {
    /// The name.
    pub name: String,
    /// `file:PATH`, `env:VAR` or `cred:NAME`.
    pub from: String,
}
