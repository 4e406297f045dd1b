//! The JSON request and response types of the admin API, shared by the server and its clients.

use serde::{Deserialize, Serialize};

mod audit_log;
mod capture;
mod cluster;
mod console;
mod credentials;
mod oauth;
mod operate;
mod server;
mod tools;

pub use self::audit_log::{
    BookFile, BookFiles, CallCounts, CensusRequest, CensusTaken, CountRow, LiveCall, LiveCalls,
    RecordPage,
};
pub use self::capture::{CaptureChange, CaptureStatus};
pub use self::cluster::{
    AuthorityRenewed, ClusterNode, ClusterRole, ClusterStatus, Drained, JoinTokenMade,
    MemberChanged, TransferTo, Transferred,
};
pub use self::console::{
    ClientLines, ConsoleLink, DraftChecked, GrantUsage, LimitUsage, Me, OwnGrant, PolicyDifference,
    PolicyText, SecondPersonNew, SecondPersonSetting, SessionNew, SignInWays, UsagePage,
};
pub use self::credentials::{
    Credential, CredentialSet, CredentialValue, Owner, OwnerRemoved, RecoveryKey, SealStatus,
};
pub use self::oauth::{
    BrowserAnswer, ConnectBegun, Disconnected, NotRevoked, OAuthConnection, OwnerAccount,
    RulesInForce, SignIn,
};
pub use self::operate::{BackupRecorded, ClusterHealth, Diagnoses, NodeHealth};
pub use self::server::Server;
pub use self::tools::{
    Acceptance, AskedCall, AskedCallInFull, RefusalReason, Review, Reviewed, RoleHolder, RoleNew,
    RoleRotation, ServerTool, ServerToolVariant, ServerTools,
};
pub use crate::cluster::status::{BookReach, SyncTimes};
pub use crate::doctor::{Diagnosis, DiagnosisLevel};
pub use crate::reload::{Reloaded, SettingInUse, SettingsInUse};
pub use crate::replay::report::{Rehearsal, RehearsedCall, RehearsedCalls};
pub use tollbook_state::command::{OnChange, SecondPerson, StaffRole};

/// A header, or a variable, by reference; never a secret itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeaderReference {
    /// Its name.
    pub name: String,
    /// `file:PATH`, `env:VAR` or `cred:NAME`.
    pub from: String,
}

/// Asks for what opens one commitment of one call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpeningOf {
    /// Id or name of the call's grant.
    pub grant: String,
    /// The call's id.
    pub call: String,
    /// `args`, `args.<key>` or `reply`.
    pub path: String,
}

/// What opens one commitment.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitmentOpening {
    /// 32 bytes as hex. Whoever has it can try out values.
    pub opening: String,
}

impl std::fmt::Debug for CommitmentOpening {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CommitmentOpening(..)")
    }
}

/// Asks for the key of a grant's day to be destroyed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Erasure {
    /// Id or name of the grant.
    pub grant: String,
    /// `2026-12-31`, UTC.
    pub day: String,
}

/// What was erased.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Erased {
    /// As asked for.
    pub grant: String,
    /// As asked for.
    pub day: String,
    /// Indices of the records that say so: one for each grant that had the name.
    pub records: Vec<u64>,
}

/// Asks for old records to be deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pruning {
    /// All that go are older, in microseconds since the Unix epoch.
    pub before_us: u64,
    /// False: say what would go.
    pub sure: bool,
}

/// What is deleted, or would be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prunable {
    /// Index of the first record that stays.
    pub first_kept: u64,
    /// Index of the record that says so; none: nothing was changed.
    pub record: Option<u64>,
}

/// Asks for a new server, or for another definition of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServerNew {
    /// What to call it.
    pub name: String,
    /// Where it is; either this or `program`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// What each node is to run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<Program>,
    /// Sent with every request to an URL.
    #[serde(default)]
    pub headers: Vec<HeaderReference>,
    /// How messages travel to an URL.
    #[serde(default, skip_serializing_if = "Transport::is_usual")]
    pub transport: Transport,
    /// Networks that its address must be in, as `10.0.0.0/8`; empty: any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<String>,
    /// Names of the clients' headers that go along to an URL.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pass_headers: Vec<String>,
    /// PEM certificates of the only CAs that are trusted for it. Absent: as before. Empty: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// What happens when its tools change; absent: `hold` for a new server, else as before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_change: Option<OnChange>,
}

/// How messages travel to a server behind an URL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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

/// A server that is a program, spoken with over stdin and stdout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Program {
    /// The program and its arguments; no shell reads them.
    pub command: Vec<String>,
    /// Variables of its environment, by reference.
    #[serde(default)]
    pub environment: Vec<HeaderReference>,
    /// Folders that it may write to, beside its own.
    #[serde(default)]
    pub writes: Vec<String>,
}

/// A grant, without its token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// Public handle.
    pub id: String,
    /// What people call it.
    pub name: String,
    /// Name of its server.
    pub server: String,
    /// Name of its policy; none denies all.
    pub policy: Option<String>,
    /// The person it belongs to.
    pub owner: Option<String>,
    /// Not valid from this on.
    pub expires: Option<String>,
    /// What clients are configured with.
    pub endpoint: String,
    /// UUID of its server.
    pub server_id: String,
    /// Whether it is valid now.
    pub status: GrantStatus,
    /// When it was made.
    pub created: String,
    /// When it was revoked.
    pub revoked: Option<String>,
    /// Until when the token before the last rotation is valid too; none: it is not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_until: Option<String>,
    /// 1 for a new one; every change adds 1.
    pub revision: u64,
}

/// Whether a grant is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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

/// Asks for a new grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GrantNew {
    /// What to call it.
    pub name: String,
    /// Name or id of its server.
    pub server: String,
    /// Name of its policy; none denies all.
    #[serde(default)]
    pub policy: Option<String>,
    /// The person it belongs to.
    #[serde(default)]
    pub owner: Option<String>,
    /// A time from now (`90d`) or an RFC 3339 time; none: 90 days.
    #[serde(default)]
    pub expires: Option<String>,
    /// Gives a link in place of the token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub collect: bool,
}

/// A new grant with its token, which is shown this once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantMade {
    /// Public handle.
    pub id: String,
    /// What people call it.
    pub name: String,
    /// Name of its server.
    pub server: String,
    /// Name of its policy.
    pub policy: Option<String>,
    /// The person it belongs to.
    pub owner: Option<String>,
    /// Not valid from this on.
    pub expires: Option<String>,
    /// The secret, unless it is to be collected.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub token: String,
    /// Where it is collected: once, within 72 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// What clients are configured with.
    pub endpoint: String,
}

/// Asks for a new token for a grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GrantTurn {
    /// How long the former token stays valid, as `1h`; at most 30 days; none: an hour.
    #[serde(default)]
    pub overlap: Option<String>,
}

/// Says until when a grant is valid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GrantTime {
    /// From now on, as `90d`, or a moment, as RFC 3339 has it; none: 90 days.
    #[serde(default)]
    pub expires: Option<String>,
}

/// A grant's new token, which is shown this once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantRotated {
    /// Public handle, as before.
    pub id: String,
    /// What people call it.
    pub name: String,
    /// The secret.
    pub token: String,
    /// Not valid from this on: the former token. None: it is over.
    pub former_until: Option<String>,
    /// Not valid from this on: the grant.
    pub expires: Option<String>,
    /// What clients are configured with.
    pub endpoint: String,
    /// Of the grant; every change adds 1.
    pub revision: u64,
}

/// A policy in its revision in force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// What grants point at.
    pub name: String,
    /// 1 for a new one; every change adds 1.
    pub revision: u64,
    /// Hex digest of its canonical form.
    pub digest: String,
    /// When this revision was applied.
    pub applied: String,
    /// The document as it was applied; not in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Former revisions, oldest first; not in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub past: Vec<PolicyRevision>,
}

/// A revision of a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyRevision {
    /// Its number.
    pub revision: u64,
    /// Hex digest of its canonical form.
    pub digest: String,
    /// When it was applied.
    pub applied: String,
}

/// What applying a policy came to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyApplied {
    /// What grants point at.
    pub name: String,
    /// The revision in force now.
    pub revision: u64,
    /// Hex digest of its canonical form.
    pub digest: String,
    /// False: this digest was in force before.
    pub changed: bool,
    /// What someone should look at, though it is in force.
    #[serde(default)]
    pub warnings: Vec<Finding>,
    /// Set if it is not in force yet, but waits for a second person under this id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
}

/// One thing to look at in a policy's text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Stable.
    pub code: String,
    /// `error` or `warning`.
    pub severity: Severity,
    /// From 1.
    pub line: u32,
    /// From 1, in characters.
    pub column: u32,
    /// Line of the character after the last that it is about; 0 from a node that does not say.
    #[serde(default)]
    pub end_line: u32,
    /// Column of that character.
    #[serde(default)]
    pub end_column: u32,
    /// RFC 6901, of the value or member that it is about.
    pub pointer: String,
    /// What is wrong.
    pub message: String,
    /// What to do.
    pub help: Option<String>,
}

/// Whether a policy is refused for a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// It is.
    Error,
    /// It is not.
    Warning,
}

/// How the node does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReport {
    /// The log's origin; none before the first entry.
    pub origin: Option<String>,
    /// Version of the program.
    pub version: String,
    /// The newest entry that was applied: its index and term in the Raft log.
    pub applied: u64,
    /// See `applied`.
    pub term: u64,
    /// Records in the book.
    pub records: u64,
    /// How many of them the newest checkpoint covers.
    #[serde(default)]
    pub signed: u64,
    /// The log's time.
    pub now: String,
    /// Servers, policies, and grants, revoked ones included.
    pub servers: usize,
    /// See `servers`.
    pub policies: usize,
    /// See `servers`.
    pub grants: usize,
    /// Calls that were admitted and have no outcome yet.
    pub open_calls: usize,
    /// Why the node should get no calls; none: it should.
    pub not_ready: Vec<String>,
}

/// What a backup is made of beside the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupParts {
    /// The newest signed checkpoint; none before the first.
    pub checkpoint: Option<String>,
    /// The auditor's policy file, as the node has it.
    pub trust: String,
    /// First records of the segments, ascending.
    pub segments: Vec<u64>,
    /// Where records before the first segment are gone: what the tree's tiles hold there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edge: Option<Vec<Vec<[u8; 32]>>>,
    /// The index of the first record whose payload is retained; absent if none has expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payloads_expired_before: Option<u64>,
}

/// An error of the admin API, RFC 9457.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// Always `about:blank`: the code says which.
    #[serde(rename = "type")]
    pub kind: String,
    /// The HTTP status in words.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// Stable.
    pub code: String,
    /// What happened and what to do.
    pub detail: String,
    /// Of a policy that is refused.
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
