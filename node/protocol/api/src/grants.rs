//! Grants and their tokens.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{GrantBinding, GrantServer, GrantServerNew};

/// A grant, without its token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Grant {
    /// The public ID.
    pub id: String,
    /// The name.
    pub name: String,
    /// Name of its server.
    pub server: String,
    /// Name of its policy; none denies all.
    pub policy: Option<String>,
    /// The user it belongs to.
    pub owner: Option<String>,
    /// When it expires.
    pub expires: Option<String>,
    /// The URL to configure in clients.
    pub endpoint: String,
    /// UUID of its server.
    pub server_id: String,
    /// Whether it is valid now.
    pub status: GrantStatus,
    /// When it was created.
    pub created: String,
    /// When it was revoked.
    pub revoked: Option<String>,
    /// Until when the token from before the last rotation stays valid; null if it is not valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_until: Option<String>,
    /// 1 for a new one; every change adds 1.
    pub revision: u64,
    /// Whether its server is a hooks server. A client's name is then appended to `endpoint`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hooks: bool,
    /// The URL that serves all of its servers.
    #[serde(default)]
    pub address: String,
    /// Its servers. `server`, `policy` and `endpoint` describe the one that it was created with.
    #[serde(default)]
    pub servers: Vec<GrantServer>,
    /// If it only stands for one server of another grant: that grant's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// What the sender of its token must prove; absent if the token works from anywhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binding: Option<GrantBinding>,
    /// The trusted issuer whose JWTs use the grant. The grant then has no token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// If it has its policy from an approved access request: when that access ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_until: Option<String>,
    /// Whether it may use data labels without a user, and so counts them alone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub isolated: bool,
}

/// Whether a grant is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GrantStatus {
    /// Its time is over.
    Expired,
    /// It is valid.
    Live,
    /// Its time has not begun.
    NotYet,
    /// It was taken back for good.
    Revoked,
}

/// A request to create a grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GrantNew {
    /// The name to give it.
    pub name: String,
    /// Name or id of its server.
    pub server: String,
    /// Name of its policy; none denies all.
    #[serde(default)]
    pub policy: Option<String>,
    /// The user it belongs to.
    #[serde(default)]
    pub owner: Option<String>,
    /// A time from now (`90d`) or an RFC 3339 time; none: 90 days.
    #[serde(default)]
    pub expires: Option<String>,
    /// Return a one-time link instead of the token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub collect: bool,
    /// Further servers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_servers: Vec<GrantServerNew>,
    /// What the sender of its token must prove.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::binding")]
    #[schemars(with = "GrantBinding")]
    pub binding: Option<GrantBinding>,
    /// The trusted issuer whose JWTs use the grant. The grant then has no token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::issuer")]
    #[schemars(with = "String")]
    pub issuer: Option<String>,
    /// It has no user although a policy uses data labels, so it counts them alone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub isolated: bool,
}

/// A new grant with its token, which is shown only once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GrantMade {
    /// The public ID.
    pub id: String,
    /// The name.
    pub name: String,
    /// Name of its server.
    pub server: String,
    /// Name of its policy.
    pub policy: Option<String>,
    /// The user it belongs to.
    pub owner: Option<String>,
    /// When it expires.
    pub expires: Option<String>,
    /// The token, unless it is collected through a link or the grant is for an issuer.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub token: String,
    /// The link for collecting the token: once, within 72 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// The URL to configure in clients.
    pub endpoint: String,
    /// Whether its server is a hooks server. A client's name is then appended to `endpoint`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hooks: bool,
    /// The URL that serves all of its servers.
    #[serde(default)]
    pub address: String,
    /// What may not work as intended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A request to rotate a grant's token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GrantTurn {
    /// How long the previous token stays valid, such as `1h`; at most 30 days. The default is an
    /// hour.
    #[serde(default)]
    pub overlap: Option<String>,
}

/// A request to set a grant's expiry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GrantTime {
    /// Refuse a time before the present expiry.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_later: bool,
    /// A duration from now, such as `90d`, or an RFC 3339 time. The default is 90 days, or the
    /// present expiry if that is later.
    #[serde(default)]
    pub expires: Option<String>,
}

/// A grant's new token, which is shown only once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GrantRotated {
    /// The public ID, unchanged.
    pub id: String,
    /// The name.
    pub name: String,
    /// The secret.
    pub token: String,
    /// When the previous token expires; null if it already has.
    pub former_until: Option<String>,
    /// When the grant expires.
    pub expires: Option<String>,
    /// The URL to configure in clients.
    pub endpoint: String,
    /// The grant's revision; every change adds 1.
    pub revision: u64,
}

impl Grant {
    /// The name and URL of the grant's default entry in a client's configuration.
    #[must_use]
    pub fn client_entry(&self) -> (&str, &str) {
        match self.servers.as_slice() {
            [only] if only.grant_id == self.id => (&self.server, &self.endpoint),
            [] if self.parent.is_some() || self.address.is_empty() => {
                (&self.server, &self.endpoint)
            }
            _ => ("tollbook", &self.address),
        }
    }

    /// The base name of the token's environment variable and file, for a client of `endpoint`.
    #[must_use]
    pub fn token_name(&self, endpoint: &str) -> &str {
        if endpoint == self.endpoint && !self.server.is_empty() { &self.server } else { &self.name }
    }
}
