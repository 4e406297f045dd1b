//! Admin API types for locks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A lock to place. It stops the calls that match all of its selectors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLock {
    /// Stop all calls. It takes no other selector.
    #[serde(default)]
    pub all: bool,
    /// A server's name or ID.
    #[serde(default)]
    pub server: Option<String>,
    /// A tool, by the server's own name for it.
    #[serde(default)]
    pub tool: Option<String>,
    /// Accept a tool that no server has listed, and a user who has not signed in yet.
    #[serde(default)]
    pub unlisted: bool,
    /// A user's name or ID.
    #[serde(default)]
    pub user: Option<String>,
    /// A grant's name or ID.
    #[serde(default)]
    pub grant: Option<String>,
    /// For the audit log: 1 to 200 bytes. Agents never see it.
    pub reason: String,
    /// How long the lock lasts, such as `4h`. Without it, the lock lasts until it is removed. A
    /// responder's lock lasts at most 24 hours.
    #[serde(default, rename = "for")]
    pub duration: Option<String>,
}

/// A lock. One without a selector stops all calls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LockInfo {
    /// The lock's ID.
    pub id: String,
    /// The selectors in words, such as `tool pay, server bank`.
    pub target: String,
    /// The server's name.
    pub server: Option<String>,
    /// The tool's name.
    pub tool: Option<String>,
    /// The user's name.
    pub user: Option<String>,
    /// The grant's name.
    pub grant: Option<String>,
    /// Why it was placed.
    pub reason: String,
    /// `administrator`, `responder`, `policy` or `recovery`.
    pub source: String,
    /// The user or admin token that placed it.
    pub author: String,
    /// The author for display, which says so if it is an `admin.token`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author_label: Option<String>,
    /// When it was placed.
    pub placed: String,
    /// When it expires; null if it lasts until it is removed.
    pub expires: Option<String>,
    /// True if its server was removed or its grant revoked. It covers no successor of that name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_ended: bool,
}

/// A lock's new end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LockEnd {
    /// The time from now, such as `3d`, or `forever`.
    #[serde(rename = "for")]
    pub duration: String,
}

/// How to remove a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LockRemoval {
    /// Skip two-person approval, for this recorded reason. It needs a node's `admin.token`.
    #[serde(default)]
    pub break_glass: Option<String>,
}
