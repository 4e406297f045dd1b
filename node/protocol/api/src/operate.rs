//! Admin API types for the health of a node and its cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ClusterRole;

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
    /// How current the archive is; null without `archive.url`.
    #[serde(default)]
    pub archive: Option<ArchiveHealth>,
    /// The number of active locks.
    #[serde(default)]
    pub locks: usize,
    /// All members.
    pub nodes: Vec<NodeHealth>,
    /// Errors first.
    pub findings: Vec<Diagnosis>,
}

/// With this request header, a silent stream of JSON Lines gets a line `{"progress":INDEX}` every
/// few seconds.
pub const PROGRESS_HEADER: &str = "tollbook-progress";
/// A response with this header is still being prepared, so its first bytes can take minutes.
pub const PREPARING_HEADER: &str = "tollbook-preparing";

/// Something that needs a look, although nothing is broken.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Notice {
    /// `break_glass`, `approvals`, `may_have_run`, `errors`, `quarantine`, `denials` or `grants`,
    /// from the most urgent to the least.
    pub check: String,
    /// What has happened.
    pub message: String,
    /// The name of the server that it is about.
    pub server: Option<String>,
    /// The rule that has denied calls.
    pub rule: Option<String>,
    /// The index of a record that shows it.
    pub record: Option<u64>,
}

/// How far the leader's uploads to the archive have got.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ArchiveHealth {
    /// The archive has everything from before this time; null until the present leader has
    /// completed an upload.
    pub complete_at: Option<String>,
    /// The records that the archive lacks; null until it has responded.
    pub backlog: Option<u64>,
    /// Whether the last upload failed.
    pub failing: bool,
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
    /// What the operator should know, although it is no fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// The production checklist, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProductionChecklist {
    /// All items, in the order of the manual.
    pub checklist: Vec<ChecklistItem>,
}

/// One item of the production checklist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChecklistItem {
    /// A stable name, such as `two_person`.
    pub id: String,
    /// Whether the requirement is met.
    pub status: ChecklistStatus,
    /// The item is met by the settings, but was not seen to work.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub configured_only: bool,
    /// What the node saw, if the status does not say it all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// What must be true.
    pub requirement: String,
    /// How to meet the requirement.
    pub advice: String,
}

/// The result of testing a checklist item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChecklistStatus {
    /// The requirement is met.
    Met,
    /// The requirement is not met.
    Unmet,
    /// A node cannot tell, so an operator must check.
    Manual,
}

/// A completed backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupRecorded {
    /// When the node was told of it.
    pub time: String,
}

/// The node's status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Status")]
pub struct HealthReport {
    /// The log ID (origin); null before the first entry.
    pub origin: Option<String>,
    /// The Tollbook version.
    pub version: String,
    /// The newest entry that was applied: its index and term in the Raft log.
    pub applied: u64,
    /// See `applied`.
    pub term: u64,
    /// Records in the audit log.
    pub records: u64,
    /// How many of them the newest checkpoint covers.
    #[serde(default)]
    pub signed: u64,
    /// The audit log's time.
    pub now: String,
    /// Servers, policies, and grants, revoked ones included.
    pub servers: usize,
    /// See `servers`.
    pub policies: usize,
    /// See `servers`.
    pub grants: usize,
    /// Calls that were admitted and have no outcome yet.
    pub open_calls: usize,
    /// The number of active locks.
    #[serde(default)]
    pub locks: usize,
    /// The reasons why the node is not ready for calls; none if it is ready.
    pub not_ready: Vec<String>,
}

/// The parts of a backup other than the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupParts {
    /// The newest signed checkpoint; none before the first.
    pub checkpoint: Option<String>,
    /// The node's copy of the trust file.
    pub trust: String,
    /// The first record index of each segment, ascending.
    pub segments: Vec<u64>,
    /// If records before the first segment were pruned: the Merkle tree's tile contents at that
    /// boundary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edge: Option<Vec<Vec<[u8; 32]>>>,
    /// The index of the first record whose payload is retained; absent if none has expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payloads_expired_before: Option<u64>,
}

/// One finding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Diagnosis {
    /// How serious it is.
    pub level: DiagnosisLevel,
    /// The check that found it. These names are stable.
    pub check: String,
    /// What is wrong, and what to do.
    pub message: String,
}

/// How serious a finding is.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum DiagnosisLevel {
    /// Calls fail, redundancy is lost, or the node would not start again.
    Error,
    /// Everything works, but needs attention.
    Warning,
}

impl DiagnosisLevel {
    /// The name in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
        }
    }
}

impl Diagnosis {
    /// A finding of the level [`DiagnosisLevel::Error`].
    pub fn error(check: &str, message: impl Into<String>) -> Self {
        Self { level: DiagnosisLevel::Error, check: check.to_owned(), message: message.into() }
    }

    /// A finding of the level [`DiagnosisLevel::Warning`].
    pub fn warning(check: &str, message: impl Into<String>) -> Self {
        Self { level: DiagnosisLevel::Warning, ..Self::error(check, message) }
    }
}

/// A reload that was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reloaded {
    /// The settings whose values changed, named as in `SettingInUse.key`.
    pub changed: Vec<String>,
}

/// All settings of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingsInUse {
    /// Each setting.
    pub settings: Vec<SettingInUse>,
    /// Why the files cannot be read at present.
    pub error: Option<String>,
}

/// One setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingInUse {
    /// Such as `limits.body_bytes`. Renamed settings appear under their former names: `programs.*`
    /// for `stdio.*`, `people.*` for `sso.*`, `deadlines.*` for `timeouts.*`, `rehearsal.*` for
    /// `replay.*`, and `rehearsal.keep` for `replay.retention`.
    pub key: String,
    /// As TOML; null if it is not set.
    pub value: Option<String>,
    /// `default`, a file with its line, or an environment variable.
    pub source: String,
    /// Whether a reload can change it.
    pub reloadable: bool,
    /// What the files say now, if that differs.
    pub pending: Option<String>,
}
