//! The JSON request and response types of the admin API, shared by the server and its clients.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

mod access;
mod audit_log;
mod authoring;
mod checks;
mod cluster;
mod configuration;
mod console;
mod credentials;
mod destinations;
mod enum_schemas;
mod erasure;
mod grant_servers;
mod grants;
mod issuers;
mod keys;
mod locks;
mod nullable;
mod oauth;
mod operate;
mod pages;
mod policies;
mod processes;
mod replay;
mod restriction;
mod reviews;
mod sandbox;
mod scim;
mod senders;
mod server;
mod sets;
mod settings;
mod software;
mod teams;
mod tools;
mod trace;

pub use self::access::*;
pub use self::audit_log::*;
pub use self::authoring::*;
pub use self::checks::*;
pub use self::cluster::*;
pub use self::configuration::*;
pub use self::console::*;
pub use self::credentials::*;
pub use self::destinations::*;
pub use self::erasure::*;
pub use self::grant_servers::*;
pub use self::grants::*;
pub use self::issuers::*;
pub use self::keys::*;
pub use self::locks::*;
pub use self::oauth::*;
pub use self::operate::*;
pub use self::pages::*;
pub use self::policies::*;
pub use self::processes::*;
pub use self::replay::*;
pub use self::reviews::*;
pub use self::sandbox::*;
pub use self::scim::*;
pub use self::senders::*;
pub use self::server::*;
pub use self::sets::*;
pub use self::settings::*;
pub use self::software::*;
pub use self::teams::*;
pub use self::tools::*;
pub use self::trace::*;
pub use tollbook_commands::command::{OnChange, StaffRole, TeamCapture, TwoPersonMode};

/// An error of the admin API, RFC 9457.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// Always `about:blank`: the code says which.
    #[serde(rename = "type")]
    pub kind: String,
    /// The HTTP status in words.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// A stable code.
    pub code: String,
    /// What happened and what to do.
    pub detail: String,
    /// The field of a server's definition that is invalid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// The findings, if a policy or values were rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Finding>,
    /// With `TB-ADMIN-UNKNOWN`: the change's new tokens, which work if it was applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issued: Option<IssuedSecrets>,
}

/// The tokens and links of a change that was not confirmed. They are shown only once.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IssuedSecrets {
    /// A new token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The link for collecting a new grant's token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// The new grants of an apply.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<IssuedGrant>,
}

impl fmt::Debug for IssuedSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IssuedSecrets").finish_non_exhaustive()
    }
}
