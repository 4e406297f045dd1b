//! SCIM provisioning, in requests, responses and configuration files.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Whether an identity provider may provision users through SCIM, and which of its groups count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScimConfig {
    /// Turning SCIM off deletes its token. Suspended users stay suspended.
    pub enabled: bool,
    /// The name that SSO grant rules and policies use for each group, by its display name at the
    /// provider. If this is empty, users keep the groups from their sign-in.
    #[serde(default)]
    pub groups: BTreeMap<String, String>,
}

/// The SCIM setting, and what has been provisioned.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScimStatus {
    /// Whether SCIM is on.
    pub enabled: bool,
    /// The base URL for the provider; null if this node has no SSO listener.
    pub url: Option<String>,
    /// Whether a token has been issued.
    pub has_token: bool,
    /// The number of provisioned users who are active.
    pub active_users: usize,
    /// The number of deactivated and deleted users.
    pub suspended_users: usize,
    /// The number of provisioned groups, mapped or not.
    pub provisioned_groups: usize,
    /// The mapped groups.
    pub groups: Vec<ScimMappedGroup>,
    /// The provider's refused writes of the last 30 days, newest first. A later successful write
    /// for the same user or group removes one.
    #[serde(default)]
    pub refused: Vec<ScimRefusedWrite>,
    /// The users with an active grant or role whom the provider has not sent, and cannot suspend.
    #[serde(default)]
    pub not_provisioned: Vec<String>,
    /// For `If-Match`. It differs when `enabled` or the mapping does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
}

/// A request of the provider that got an error. A deactivation or removal in it applied anyway.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScimRefusedWrite {
    /// When it arrived.
    pub time: String,
    /// The method and the endpoint, such as `PATCH /Users`.
    pub request: String,
    /// The name of the user or group; empty if it is not known.
    pub name: String,
    /// The status and the error that the provider got.
    pub reason: String,
}

/// A group that counts in rules.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScimMappedGroup {
    /// The group's display name at the provider.
    pub display_name: String,
    /// The group's name in rules.
    pub name: String,
    /// The number of members; null if no provisioned group has this display name.
    pub members: Option<usize>,
}

/// A request to replace the SCIM token.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ScimTokenNew {
    /// The hash from `tollbook scim token --generate`, in place of a new token. The two-person mode
    /// `everything` requires it.
    pub token_hash: Option<String>,
}

/// The new SCIM token.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct ScimTokenIssued {
    /// Shown only once. Null if the request had a hash.
    pub token: Option<String>,
}

impl fmt::Debug for ScimTokenIssued {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScimTokenIssued(..)")
    }
}
