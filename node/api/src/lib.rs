//! The JSON request and response types of the admin API, shared by the server and its clients.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

mod access;
mod audit_log;
mod authoring;
mod capture;
mod cluster;
mod configuration;
mod console;
mod credentials;
mod destinations;
mod enum_schemas;
mod erasure;
mod grant_servers;
mod oauth;
mod operate;
mod senders;
mod server;
mod tools;
mod trace;

pub use self::access::{
    ApprovalReason, GrantChange, LoginCode, PENDING_HEADER, PendingChange, Readiness, RoleChange,
    UserChanged, UserRename, UserSummary,
};
pub use self::audit_log::{
    AuditLogFile, AuditLogFiles, CallCounts, CensusRequest, CensusTaken, CountRow, LiveCall,
    LiveCalls, RecordPage,
};
pub use self::authoring::{ServerRecommendation, Shadow, ShadowChange, ShadowReport};
pub use self::capture::{CaptureChange, CaptureStatus};
pub use self::cluster::{
    AuthorityRenewed, ClusterNode, ClusterRole, ClusterStatus, Drained, JoinTokenMade,
    MemberChanged, TransferTo, Transferred,
};
pub use self::configuration::{
    CaptureConfig, Configuration, ConfigurationApplied, ConfigurationPlan, ExportedConfiguration,
    GrantConfig, GrantServerConfig, IssuedGrant, PlanAction, PlanItem, PlanRequest, PolicyConfig,
    RoleConfig, ServerConfig, SettingsConfig,
};
pub use self::console::{
    ClientLines, ConsoleLink, DraftChecked, GrantUsage, LimitUsage, Me, OwnGrant, PolicyDifference,
    PolicyText, SessionNew, SignInWays, TwoPersonNew, TwoPersonSetting, UsagePage,
};
pub use self::credentials::{
    Credential, CredentialSet, CredentialValue, Owner, OwnerRemoved, RecoveryKey, SealStatus,
};
pub use self::destinations::{
    DestinationConfig, DestinationStatus, HoldConfig, ObjectName, RetentionSetting,
};
pub use self::erasure::{Erased, Erasure};
pub use self::grant_servers::{GrantServer, GrantServerNew};
pub use self::oauth::{
    ActiveSsoRules, BrowserAnswer, ConnectBegun, Disconnected, NotRevoked, OAuthConnection,
    OwnerAccount, SignIn,
};
pub use self::operate::{BackupRecorded, ClusterHealth, Diagnoses, NodeHealth};
pub use self::senders::{GrantBinding, SigningKey, SigningKeyRotation, SigningKeys};
pub use self::server::Server;
pub use self::tools::{
    Acceptance, AskedCall, AskedCallInFull, RefusalReason, Review, Reviewed, RoleHolder, RoleNew,
    RoleRotation, ServerTool, ServerToolVariant, ServerTools, ToolRejection,
};
pub use self::trace::{CallTrace, CallTraceStep, TraceRequest};
pub use tollbook_control::cluster::status::{AuditLogReach, SyncTimes};
pub use tollbook_control::doctor::{Diagnosis, DiagnosisLevel};
pub use tollbook_control::reload::{Reloaded, SettingInUse, SettingsInUse};
pub use tollbook_control::replay::report::{ReplayReport, ReplayedCall, ReplayedCalls};
pub use tollbook_state::command::{OnChange, StaffRole, TwoPersonMode};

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

/// A request for the key of one commitment of one call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OpeningOf {
    /// Id or name of the call's grant.
    pub grant: String,
    /// The call's id.
    pub call: String,
    /// `args`, `args.<key>` or `reply`.
    pub path: String,
}

/// The key of one commitment (keyed hash).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Opening")]
pub struct CommitmentOpening {
    /// 32 bytes as hex. Anyone who has it can test guesses of the value.
    pub opening: String,
}

impl std::fmt::Debug for CommitmentOpening {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CommitmentOpening(..)")
    }
}

/// A request to prune old records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pruning {
    /// Only records older than this are pruned; in microseconds since the Unix epoch.
    pub before_us: u64,
    /// False for a dry run.
    pub sure: bool,
    /// A reason to prune records although an export has not received them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skip_exports: Option<String>,
}

/// The records that were pruned, or would be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Prunable {
    /// The index of the first record that is retained.
    pub first_kept: u64,
    /// The index of the audit record of the pruning; null if nothing was changed.
    pub record: Option<u64>,
}

/// A request to add or update a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ServerNew {
    /// The name to give it.
    pub name: String,
    /// The URL; give either this or `program`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The stdio server that each node runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "program")]
    pub stdio: Option<StdioOptions>,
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
    pub ca: Option<String>,
    /// Whether each request carries a signed assertion. Absent: as before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sign_requests: Option<bool>,
    /// `stored:NAME` of the credential with a client certificate and its key. Absent: as before.
    /// Empty: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<String>,
    /// What happens when its tools change; absent: `hold` for a new server, else as before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<enum_schemas::OnChangeWord>")]
    pub on_change: Option<OnChange>,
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
        if endpoint == self.endpoint && !self.server.is_empty() {
            &self.server
        } else {
            &self.name
        }
    }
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
    pub binding: Option<GrantBinding>,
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
    /// The token, unless it is collected through a link.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub token: String,
    /// The link for collecting the token: once, within 72 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// The URL to configure in clients.
    pub endpoint: String,
    /// The URL that serves all of its servers.
    #[serde(default)]
    pub address: String,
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
    /// A duration from now, such as `90d`, or an RFC 3339 time. The default is 90 days.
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

/// The active revision of a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Policy {
    /// The name that grants refer to.
    pub name: String,
    /// 1 for a new one; every change adds 1.
    pub revision: u64,
    /// Hex digest of its canonical form.
    pub digest: String,
    /// When this revision was applied.
    pub applied: String,
    /// Who wrote this revision; absent for one from before version 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
    /// Hex digest of its shadow policy, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shadow: Option<String>,
    /// The document as it was applied; not in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Former revisions, oldest first; not in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub past: Vec<PolicyRevision>,
}

/// A revision of a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyRevision {
    /// Its number.
    pub revision: u64,
    /// Hex digest of its canonical form.
    pub digest: String,
    /// When it was applied.
    pub applied: String,
    /// Who wrote it; absent for one from before version 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
}

/// The result of applying a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyApplied {
    /// The name that grants refer to.
    pub name: String,
    /// The active revision.
    pub revision: u64,
    /// Hex digest of its canonical form.
    pub digest: String,
    /// False if a policy with this digest was already active.
    pub changed: bool,
    /// Warnings to review. They do not prevent the policy from being applied.
    #[serde(default)]
    pub warnings: Vec<Finding>,
    /// The ID of the approval request, if the policy is pending two-person approval and not active
    /// yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
}

/// An error or warning in a policy's text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// A stable code.
    pub code: String,
    /// `error` or `warning`.
    pub severity: Severity,
    /// The line, counted from 1.
    pub line: u32,
    /// The column in characters, counted from 1.
    pub column: u32,
    /// The line of the first character after the affected text; 0 from a node that does not report
    /// it.
    #[serde(default)]
    pub end_line: u32,
    /// Column of that character.
    #[serde(default)]
    pub end_column: u32,
    /// The JSON Pointer (RFC 6901) of the affected value or field.
    pub pointer: String,
    /// What is wrong.
    pub message: String,
    /// What to do.
    pub help: Option<String>,
}

/// Whether a finding causes the policy to be rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// It is.
    Error,
    /// It is not.
    Warning,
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
    /// The findings, if a policy was rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Finding>,
}

impl From<&tollbook_policy::Finding> for Finding {
    fn from(finding: &tollbook_policy::Finding) -> Self {
        Self {
            code: finding.code.to_owned(),
            severity: match finding.severity {
                tollbook_policy::Severity::Error => Severity::Error,
                tollbook_policy::Severity::Warning => Severity::Warning,
            },
            line: finding.line,
            column: finding.column,
            end_line: finding.end_line,
            end_column: finding.end_column,
            pointer: finding.pointer.clone(),
            message: finding.message.clone(),
            help: finding.help.clone(),
        }
    }
}
