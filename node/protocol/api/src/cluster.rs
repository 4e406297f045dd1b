//! Admin API types for cluster members.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The cluster, as the responding node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    /// The log ID (origin), unique to this cluster; null before the first entry.
    pub cluster: Option<String>,
    /// The leader; null if none is known.
    pub leader: Option<u64>,
    /// The newest term.
    pub term: u64,
    /// The cluster version. All members support the commands up to this version.
    pub version: u16,
    /// All members, by id.
    pub nodes: Vec<ClusterNode>,
}

/// A cluster member. Fields that only the node itself knows are missing if it does not respond.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterNode {
    /// The node ID, which is never reused.
    pub id: u64,
    /// The name.
    pub name: String,
    /// The node's role in the cluster.
    pub role: ClusterRole,
    /// Whether it responded within a second.
    pub up: bool,
    /// Where clients reach it.
    pub data: String,
    /// Where its peers reach it.
    pub peer: String,
    /// The index of the newest Raft entry that it has applied; for a node that is down, the last
    /// that the leader knows it has.
    pub applied: Option<u64>,
    /// The number of entries in the leader's Raft log that it lacks.
    pub lag: Option<u64>,
    /// Its Tollbook version.
    pub version: Option<String>,
    /// How many times it was started with its data directory.
    pub starts: Option<u64>,
    /// The time since the responding node last heard from it; null for the responding node itself.
    pub heard_ms: Option<u64>,
    /// How far its clock is ahead of the responding node's, including message latency; null for the
    /// responding node itself.
    pub clock_ahead_us: Option<i64>,
    /// The sync latency of its log; null before the first sync.
    pub sync: Option<SyncTimes>,
    /// How much of the audit log it has.
    #[serde(rename = "book")]
    pub audit_log: Option<AuditLogReach>,
    /// When its peer certificate expires.
    pub certificate_expires: Option<String>,
    /// Its in-flight calls.
    pub calls: Option<usize>,
    /// Free bytes on its disk.
    pub disk_free: Option<u64>,
    /// The reasons why it is not ready for calls.
    pub not_ready: Vec<String>,
}

/// A member's role in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ClusterRole {
    /// Gets entries, has no vote.
    Learner,
    /// Orders entries; a voter too.
    Leader,
    /// Has a vote.
    Voter,
}

/// A join token, which is shown only once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinTokenMade {
    /// The public ID.
    pub id: String,
    /// The secret, with the fingerprint of the cluster CA.
    pub token: String,
    /// When it expires.
    pub expires: String,
    /// The peer address of the node that created it.
    pub peer: String,
}

/// A member that was changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberChanged {
    /// The node ID.
    pub id: u64,
    /// The name.
    pub name: String,
    /// Its role; null if it is no longer a member.
    pub role: Option<ClusterRole>,
}

/// A request to transfer leadership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferTo {
    /// The ID or name of a voter. The default is the most up-to-date voter.
    #[serde(default)]
    pub to: Option<String>,
}

/// The result of a leadership transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Transferred {
    /// The previous leader.
    pub from: Option<u64>,
    /// The new leader.
    pub leader: u64,
}

/// A drained node, which accepts no new calls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Drained {
    /// The node ID.
    pub id: u64,
    /// The name.
    pub name: String,
    /// The leader; the drained node itself only if no other voter responds.
    pub leader: Option<u64>,
    /// Its remaining in-flight calls.
    pub calls: usize,
}

/// The cluster CA, which signs the nodes' certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuthorityRenewed {
    /// Hex SHA-256 of its certificate, as join tokens carry it.
    pub authority: String,
    /// The number of members that use it.
    pub nodes: usize,
}

/// The log's sync latency since the node started, as upper bounds that are powers of two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SyncTimes {
    /// The upper bound of the median.
    pub p50_us: u64,
    /// The upper bound of the 99th percentile.
    pub p99_us: u64,
}

/// How much of the audit log a node has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BookReach")]
pub struct AuditLogReach {
    /// Whether the node has all of it, verified.
    pub whole: bool,
    /// The index from which no record is missing.
    pub from: u64,
    /// The bytes still to be copied; null if not known yet.
    pub bytes_missing: Option<u64>,
}
