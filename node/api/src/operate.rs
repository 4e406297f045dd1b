//! Admin API types for the health of a node and its cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ClusterRole, Diagnosis};

/// What `tollbook status` shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterHealth {
    /// Whether any finding is an error.
    pub degraded: bool,
    /// The name of the responding node.
    pub node: String,
    /// The log ID (origin).
    pub origin: String,
    /// The URL that clients connect to.
    pub url: String,
    /// When the certificate that clients are shown expires; null without TLS.
    pub certificate_expires: Option<String>,
    /// Records in the audit log.
    pub records: u64,
    /// How many of them the newest checkpoint covers.
    pub signed: u64,
    /// The newest backup of any node that answers.
    pub last_backup: Option<String>,
    /// All members.
    pub nodes: Vec<NodeHealth>,
    /// Errors first.
    pub findings: Vec<Diagnosis>,
}

/// One member. What only the node itself knows is null if it does not answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeHealth {
    /// The name.
    pub name: String,
    /// Leader, voter or learner.
    pub role: ClusterRole,
    /// Whether it answered.
    pub up: bool,
    /// Whether it takes calls.
    pub ready: bool,
    /// Raft entries that it lacks.
    pub lag: Option<u64>,
    /// Its in-flight calls.
    pub calls: Option<usize>,
    /// Free bytes on its disk.
    pub disk_free: Option<u64>,
    /// Its version and commit.
    pub version: Option<String>,
}

/// What `tollbook doctor` found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Diagnoses {
    /// Errors first.
    pub findings: Vec<Diagnosis>,
}

/// A completed backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupRecorded {
    /// When the node was told of it.
    pub time: String,
}
