//! The replicated state machine: grants, servers, policies, quotas, open calls and the audit log's
//! head, changed by `apply(entry) -> effects`. It uses no clock, randomness, file, socket, Raft
//! library or policy language, so every replica that applies the same entries has the same state
//! and writes the same audit records.

#![no_std]
#![warn(clippy::arithmetic_side_effects)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod access;
mod apply;
mod apply_helpers;
mod approvals;
mod audit;
mod calls;
mod capacity;
pub mod catalog;
mod checks;
mod cluster;
mod dispatch;
mod effects;
mod gc;
mod grants;
mod index;
mod known;
mod load;
mod locks;
mod marks;
mod pages;
pub mod planted;
mod policies;
mod rows;
mod scim;
mod servers;
mod settings;
mod table;
mod teams;
mod topics;
mod upgrade;
mod users;
mod watch;
pub mod windows;

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub use self::calls::inputs::groups_digest;
pub use tollbook_commands::{codec, command, errors, limits};

pub use self::access::policy_needs::needed_capture;
pub use self::approvals::objects::{NamedObject, policies_in};
pub use self::approvals::trial::{ChangeTrial, TrialStep};
pub use self::audit::day_keys::{DISK_ROWS, DiskDayKey, StoredDayKey};
pub use self::audit::destinations::Destination;
pub use self::audit::entry::EntryMeta;
pub use self::audit::payloads::PayloadFile;

pub use self::capacity::LimitUse;
pub use self::checks::ExternalCheck;
pub use self::cluster::keys::LogKeyChange;
pub use self::cluster::recovery::{KnownLoss, PendingCa};
pub use self::dispatch::console::{TOKEN_ACTOR, link_actor};
pub use self::dispatch::oauth::GATEWAY_ACTOR;
pub use self::grants::issuers::TrustedIssuer;
pub use self::grants::parts::{default_prefix, is_prefix};
pub use self::known::KnownValue;
pub use self::locks::StoredLock;
pub use self::policies::shadows::ShadowPolicy;
pub use self::scim::SCIM_ACTOR;
pub use self::servers::credentials::{SHARED, sealed_by};
pub use self::table::{StateTable, ValueSlot};
pub use self::teams::check::is_name_of_team;
pub use self::teams::guardrails::StoredStack;
pub use self::teams::{is_team_name, join_sso_rules, split_sso_rules};
pub use self::topics::{Changed, Topic};
pub use self::users::groups::{UNKNOWN_GROUPS, is_unknown_claim};
pub use self::users::names::{NameCollision, USER_KEYS, UserKey};
pub use self::users::token_access::AccessOffer;
pub use self::watch::AccessBasis;
pub use apply::Payload;
pub use command::payload_secret;
pub use command::{Account, Counter, CounterKey, Micros, Pruned, ToolState};
pub use effects::{
    AdmittedCall, ApprovalFailure, Bound, CommandResult, Denial, DenialHint, DeniedBy, Effects,
    ElementResult, JoinRefusal, PayloadWrite, Receipts, Rejection, SystemLimit, TreeHead,
    Unauthorised, Write,
};
pub use load::{
    ArchivePlace, ChangedRows, DAY_KEY_INDEX_ROWS, DayKeyIndex, HEAD_ROW, LoadError, RowId,
    RowKind, StateLoader, digest_of_objects,
};
pub use rows::console::{BreakGlassUse, ChangeRequest, RequestBasis, TeamOrigin};
pub use rows::oauth::{PROVIDER_TOKENS, client_secret, server_tokens};
pub use rows::tools::{
    ApprovalOptions, ApprovalRequest, ApprovalStatus, ApprovalTerms, NamedVotes,
};
pub use rows::{
    AppliedEntry, AuditLogOrigin, Credential, FormerToken, Grant, JoinToken, JoinedNode, Member,
    MemberRole, Membership, NodeBoot, OpenCall, PastRevision, Policy, QuotaReservation,
    RenewalLease, Server, SettledCall, SignIn, SignInRules, VaultRow,
};

use tollbook_audit::Head;
use tollbook_commands::times;

use self::audit::{baseline_cursor, day_keys};
use self::command::{
    CallId, DayKey, GrantId, Handle, JoinTokenId, LegalHold, ServerId, SoftwareHistory,
};
use self::dispatch::{console, oauth, tools};
use self::grants::{parts, senders};
use self::rows::{
    AppliedSequences, CensusProgress, ClusterRow, DayKeySweep, InputRound, StateMeta,
};
use self::servers::annotations;
use self::servers::credentials::CredentialTables;
use self::table::{InlineTable, KeyTable};
use self::users::directory;

/// Identifies an input round by its grant and the handle with which the client resumes it.
type RoundKey = (GrantId, Handle);

/// The replicated state. Two states are equal exactly if their digests are.
///
/// A clone takes microseconds, so a field that can be large must be a table or an `Arc`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    meta: StateMeta,
    cluster: ClusterRow,
    origin: Option<AuditLogOrigin>,
    /// `None` until the genesis command is applied.
    head: Option<Head>,
    servers: StateTable<ServerId, Server>,
    /// An index of `servers`.
    server_names: InlineTable<String, ServerId>,
    policies: StateTable<String, Policy>,
    grants: StateTable<GrantId, Grant>,
    /// An index of the grants that are not revoked.
    grant_labels: InlineTable<String, GrantId>,
    /// An index of `grants` by the time of their revocation or expiry, if they have one.
    ended: KeyTable<(Micros, GrantId)>,
    grant_indexes: grants::indexes::GrantIndexes,
    /// The latest record sequence number of each grant that has a record.
    gs: InlineTable<GrantId, u64>,
    counters: InlineTable<CounterKey, u64>,
    open: StateTable<CallId, OpenCall>,
    /// The number of calls in `open` for each grant. No value is zero.
    open_of: InlineTable<GrantId, usize>,
    settled: InlineTable<CallId, SettledCall>,
    /// An index of `settled`, oldest first.
    settled_order: InlineTable<u64, CallId>,
    seen: BTreeMap<(u32, u64), AppliedSequences>,
    starts: BTreeMap<u32, NodeBoot>,
    join_tokens: BTreeMap<JoinTokenId, JoinToken>,
    /// Each handle with its insertion order.
    handles: InlineTable<(GrantId, Handle), u64>,
    /// An index of `handles`, oldest first.
    handle_order: InlineTable<u64, (GrantId, Handle)>,
    /// The day keys that are not encrypted yet, by grant and day; `None` for an erased key.
    day_keys: InlineTable<(GrantId, u32), Option<DayKey>>,
    sealed_keys: day_keys::SealedKeyTables,
    /// The hash of each server's most recent tool list.
    manifests: InlineTable<ServerId, [u8; 32]>,
    software: StateTable<ServerId, SoftwareHistory>,
    /// Each grant's `gs` at the last census that included the grant.
    counted: InlineTable<GrantId, u64>,
    census: Option<CensusProgress>,
    /// The progress of an unfinished baseline.
    baseline: Option<baseline_cursor::BaselineCursor>,
    pruned: Option<Pruned>,
    evicted: Option<command::Evicted>,
    /// The progress of deleting the day keys of pruned records.
    sweep: Option<DayKeySweep>,
    /// Calls whose server has asked for more input.
    rounds: StateTable<RoundKey, InputRound>,
    /// An index of `rounds` by the time at which the server asked.
    round_order: KeyTable<(Micros, RoundKey)>,
    credentials: CredentialTables,
    vault: Option<VaultRow>,
    oauth: oauth::OAuthTables,
    tools: tools::ToolTables,
    console: console::ConsoleTables,
    /// None until the setting is first changed.
    settings: settings::SettingTables,
    payload_file: Option<PayloadFile>,
    destinations: StateTable<String, Destination>,
    legal_holds: StateTable<String, LegalHold>,
    parts: parts::PartTables,
    shadows: StateTable<String, ShadowPolicy>,
    senders: senders::SenderTables,
    issuers: InlineTable<String, Arc<TrustedIssuer>>,
    annotations: annotations::Annotations,
    directory: directory::UserTables,
    task_calls: StateTable<(GrantId, Handle), calls::tasks::TaskCall>,
    hooks: calls::hooks::HookFacts,
    holders: calls::holders::HolderTable,
    locks: locks::table::LockTable,
    known: known::table::KnownTables,
    scim: scim::table::ScimTables,
    denials: StateTable<GrantId, locks::denials::DenialCounts>,
    log_key_changes: Vec<LogKeyChange>,
    access: access::table::AccessTables,
    recovery: cluster::recovery::RecoveryRow,
    teams: teams::table::TeamTables,
    marks: marks::MarkTable,
    checks: StateTable<String, ExternalCheck>,
    /// An index of `grants` by the end of their requested access.
    access_ends: KeyTable<(Micros, GrantId)>,
    /// A running digest of all writes, from [`command::DIGESTS`] on.
    written: Option<[u8; 32]>,
    tracker: load::changed_rows::RowTracker,
    /// Only in tests.
    lowered_limit: Option<SystemLimit>,
}

impl State {
    /// The state before the first entry.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The last applied Raft entry. After a restart, applying resumes with the next one.
    #[must_use]
    pub fn applied(&self) -> Option<AppliedEntry> {
        self.meta.applied
    }

    /// The replicated time, which is the time of the last applied entry.
    #[must_use]
    pub fn now(&self) -> Micros {
        self.meta.now
    }

    /// The members, as the newest membership entry has them.
    #[must_use]
    pub fn members(&self) -> &Membership {
        &self.cluster.members
    }

    /// The highest node ID ever assigned, which is the number of nodes ever admitted.
    #[must_use]
    pub const fn highest_node(&self) -> u32 {
        self.cluster.highest
    }

    /// Whether this node ID belongs to a former member. IDs are never reused, so a peer that
    /// presents it must not be trusted.
    #[must_use]
    pub fn is_removed(&self, node: u32) -> bool {
        let is_member = self.cluster.members.nodes.iter().any(|m| m.node == node);
        !is_member && (node < self.cluster.removed_below || self.cluster.removed.contains(&node))
    }

    /// The start count and boot ID of a node's latest start; `None` if it has never started, or was
    /// removed.
    #[must_use]
    pub fn starts(&self, node: u32) -> Option<(u64, u64)> {
        self.started(node).map(|start| (start.start, start.boot))
    }

    /// The node's latest start record.
    #[must_use]
    pub fn started(&self, node: u32) -> Option<&NodeBoot> {
        self.starts.get(&node)
    }

    /// The cluster version. Only commands up to this version are applied, and a binary that does
    /// not support it must stop.
    #[must_use]
    pub fn version(&self) -> u16 {
        self.cluster.version
    }

    /// The C2SP verifier key of the audit log's signing key; `None` before genesis.
    #[must_use]
    pub fn log_key(&self) -> Option<&str> {
        self.cluster.log_key.as_deref()
    }

    /// All join tokens, ordered by ID. Used and expired tokens are retained for a while.
    pub fn join_tokens(&self) -> impl Iterator<Item = &JoinToken> {
        self.join_tokens.values()
    }

    /// Counts changes of membership and log key, and recoveries, since genesis.
    #[must_use]
    pub fn config_epoch(&self) -> u32 {
        self.meta.epoch
    }

    /// The audit log's identity, from its first record; `None` before genesis.
    #[must_use]
    pub fn genesis(&self) -> Option<&AuditLogOrigin> {
        self.origin.as_ref()
    }

    /// The end of the audit log; none before genesis.
    #[must_use]
    pub fn head(&self) -> Option<&Head> {
        self.head.as_ref()
    }

    /// How far nodes may have pruned the audit log.
    #[must_use]
    pub fn pruned(&self) -> Option<&Pruned> {
        self.pruned.as_ref()
    }

    /// A grant by its ID, including revoked and expired grants.
    #[must_use]
    pub fn grant(&self, id: &GrantId) -> Option<&Grant> {
        self.grants.get(id)
    }

    /// The one grant of this label that is not revoked.
    #[must_use]
    pub fn grant_by_label(&self, label: &str) -> Option<&Grant> {
        self.grant_labels.get(label).and_then(|id| self.grants.get(id))
    }

    /// All grants, ordered by id.
    pub fn grants(&self) -> impl Iterator<Item = &Grant> {
        self.grants.values()
    }

    /// The grants that are not revoked and expire after the first time, up to the second one.
    pub fn grants_expiring(&self, after: Micros, until: Micros) -> impl Iterator<Item = &Grant> {
        let first = (Micros(after.0.saturating_add(1)), GrantId([0; 12]));
        let ending = self.ended.range(first..);
        let ending = ending.take_while(move |(end, _)| *end <= until);
        let grants = ending.filter_map(|(_, id)| self.grants.get(id));
        grants.filter(|grant| grant.revoked_at.is_none())
    }

    /// A server by id.
    #[must_use]
    pub fn server(&self, id: &ServerId) -> Option<&Server> {
        self.servers.get(id)
    }

    /// A server by name.
    #[must_use]
    pub fn server_by_name(&self, name: &str) -> Option<&Server> {
        self.server_names.get(name).and_then(|id| self.servers.get(id))
    }

    /// All servers, ordered by id.
    pub fn servers(&self) -> impl Iterator<Item = &Server> {
        self.servers.values()
    }

    /// The active revision of a policy.
    #[must_use]
    pub fn policy(&self, name: &str) -> Option<&Policy> {
        self.policies.get(name)
    }

    /// All policies, ordered by name.
    pub fn policies(&self) -> impl Iterator<Item = &Policy> {
        self.policies.values()
    }

    /// A credential by its owner and name. A shared credential has no owner.
    #[must_use]
    pub fn credential(&self, owner: Option<&str>, name: &str) -> Option<&Credential> {
        let exact = self.credentials.find(owner, name);
        exact.or_else(|| {
            let user = owner?;
            let mut similar = self.credentials.of_key(user, name);
            similar.find(|one| self.is_owned_by(one.owner.as_deref(), user))
        })
    }

    /// The credential with this id.
    #[must_use]
    pub fn credential_by_id(&self, id: &command::CredentialId) -> Option<&Credential> {
        self.credentials.get(id)
    }

    /// All credentials, ordered by id.
    pub fn credentials(&self) -> impl Iterator<Item = &Credential> {
        self.credentials.iter()
    }

    /// The keys that encrypt credentials; `None` before the first key is added.
    #[must_use]
    pub fn vault(&self) -> Option<&VaultRow> {
        self.vault.as_ref()
    }

    /// An admitted call without outcome.
    #[must_use]
    pub fn open_call(&self, call: &CallId) -> Option<&OpenCall> {
        self.open.get(call)
    }

    /// All open calls, ordered by ID.
    pub fn open_calls(&self) -> impl Iterator<Item = &OpenCall> {
        self.open.values()
    }

    /// How many calls are open.
    #[must_use]
    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    /// How many calls of one grant are open.
    #[must_use]
    pub fn open_count_of(&self, grant: &GrantId) -> usize {
        self.open_of.get(grant).copied().unwrap_or_default()
    }

    /// The counters of current and recent windows with their used amounts, oldest window first.
    pub fn counters(&self) -> impl Iterator<Item = (&CounterKey, u64)> {
        self.counters.iter().map(|(key, used)| (key, *used))
    }

    /// The used amount of one counter.
    #[must_use]
    pub fn used(&self, key: &CounterKey) -> u64 {
        self.counters.get(key).copied().unwrap_or_default()
    }

    /// The gapless sequence number of the grant's latest audit record; 0 before the first.
    #[must_use]
    pub fn gs(&self, grant: &GrantId) -> u64 {
        self.gs.get(grant).copied().unwrap_or_default()
    }
}
