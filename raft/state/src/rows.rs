//! The stored rows and their keys. Each row is a version byte and postcard. A key is derived from
//! its value alone, so that `load` can check one against the other.
//!
//! | first byte | row | rest of the key |
//! |---|---|---|
//! | `a` | reservation of a call that awaits more input | grant id, hash |
//! | `b` | progress of a baseline | |
//! | `c` | [`Counter`] | end of its window (8 bytes, big endian), postcard of the key |
//! | `d` | key of a grant's day | grant id, day (4 bytes, big endian) |
//! | `e` | progress of the census | |
//! | `f` | a grant's `gs` at the last census | grant id |
//! | `g` | [`AuditLogOrigin`] of the log | |
//! | `h` | handle that a server issued to a grant | grant id, hash |
//! | `i` | [`OpenCall`] | call id |
//! | `j` | [`JoinToken`] | token id |
//! | `k` | cluster: members, removed ids, version, leader, log key | |
//! | `l` | [`NodeBoot`] of a node | node (4 bytes, big endian) |
//! | `m` | meta: position in the Raft log, time, epoch, audit head | |
//! | `n` | a grant's gapless record counter `gs` | grant id |
//! | `o` | sequence numbers seen of one boot | node (4 bytes), boot (8 bytes), big endian |
//! | `p` | [`Policy`] | name |
//! | `q` | hash of a server's tool list | server id |
//! | `r` | [`Pruned`] | |
//! | `s` | [`Server`] | server id |
//! | `t` | [`Grant`] | grant id |
//! | `u` | [`SettledCall`] | call id |
//! | `v` | which day keys are being removed | |
//! | `x` | [`Credential`] | its id |
//! | `y` | [`VaultRow`] | |
//! | `z` | [`PayloadFile`](crate::PayloadFile) that is being filled | |
//! | `Z` | capture setting | |
//! | `w` | running digest of all writes, from [`DIGESTS`] on | |
//! | `A` | request for approval | its id |
//! | `B` | a user's label counters | postcard of the account |
//! | `C` | authorization code | id of its sign-in |
//! | `D` | change pending two-person approval | its id |
//! | `E` | two-person approval setting | |
//! | `F` | former text of a policy | revision, name |
//! | `G` | authors of a policy's revisions | name |
//! | `H` | ticket | its hash |
//! | `I` | a server's tool pinning mode | server id |
//! | `J` | tool and policy of a task | grant id, hash |
//! | `K` | text of a policy that tasks still use | its digest |
//! | `L` | [`RenewalLease`] | credential id |
//! | `M` | user with a role | name |
//! | `N` | connector | server id |
//! | `O` | limits and source of a role | name |
//! | `P` | SSO user | owner |
//! | `Q` | tool hashes that were set in advance | server id |
//! | `R` | [`SignInRules`] | |
//! | `S` | [`SignIn`] | its id |
//! | `T` | tool | server id, name |
//! | `U` | [`Destination`](crate::Destination) | name |
//! | `V` | further definitions of a tool | server id, name |
//! | `W` | legal hold | name |
//! | `X` | retention setting | |
//! | `Y` | the parts of a grant | grant id |
//! | `0` | [`ShadowPolicy`](crate::ShadowPolicy) | name |
//! | `1` | binding of a grant, key of a sign-in, or used proof | `b`, `k` or `p`, and its ID |
//! | `2` | rejected tool definitions, and before version 29 the rows `$` | |
//! | `3` | [`User`](crate::command::User) | user ID (8 bytes, big endian) |
//! | `4` | [`GrantHistory`](crate::command::GrantHistory) | grant id |
//! | `5` | users have yet to be imported from the audit log | |
//! | `6` | the days for which a grant has encrypted keys | grant id |
//! | `7` | [`Lock`](crate::Lock) | its ID (4 bytes, big endian) |
//! | `8` | counts of a grant's denied calls | grant id |
//! | `9` | the call that started a task | grant id, handle |
//! | `+` | the oldest revision of the SSO rules whose tokens may still work | |
//! | `=` | a key, a [`KnownValue`](crate::KnownValue), or supplied values | its holder and name |
//! | `@` | [`SoftwareHistory`](crate::command::SoftwareHistory) | server id |
//! | `&` | [`ScimRecord`](crate::command::ScimRecord) | postcard of its kind and IDs |
//! | `%` | [`TrustedIssuer`](crate::TrustedIssuer) | name |
//! | `!` | the recent [`LogKeyChange`](crate::LogKeyChange)s | |
//! | `<` | [`Evicted`](crate::command::Evicted) | |
//! | `~` | [`DiskDayKey`](crate::DiskDayKey), not loaded | grant id, day (4 bytes, big endian) |
//! | `#` | a team, its object, guardrails or further roles | an encoded `TeamRow` |
//! | `*` | [`Mark`](crate::command::Mark) | call id, hash |
//! | `?` | [`ExternalCheck`](crate::ExternalCheck) | name |
//! | `$` | an object from configuration files, and their source | `KIND/NAME` |
//! | `-` | [`AccessRecord`](crate::command::AccessRecord) | an encoded `ReachRow` |
//! | `:` | [`StateHolder`](crate::command::StateHolder) | grant id, hash of the caller |

pub(crate) mod console;
mod groups;
pub(crate) mod oauth;
pub(crate) mod tools;

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize, Serializer};

pub(crate) use self::groups::{KnownRow, ReachRow, ScimRow, SenderRow, TeamRow};
use self::oauth::OAuthRow;
pub use self::oauth::{RenewalLease, SignIn, SignInRules};
use crate::codec::{CodecError, decode, encode, encode_after};
use crate::command::GrantOption;
use crate::command::{
    CallId, CallerKey, CounterKey, CredentialId, DayKey, GrantId, Handle, HookKey, JoinTokenId,
    LimitRow, LockId, Micros, PolicyDigest, RuleRow, ServerId, TokenHash, Upstream, UserId,
    ValueHash, VaultId, WrappedDataKey,
};
#[cfg(doc)]
use crate::command::{Counter, DIGESTS, Pruned};
use crate::times::{micros, micros_option};

/// The right of one agent to call one server under one policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub id: GrantId,
    /// The grant's name.
    pub label: String,
    /// The user to whom the grant belongs. Without an owner, the grant has its own counters in the
    /// owner scope.
    pub owner: Option<String>,
    pub server: ServerId,
    /// The name of the grant's policy; `None` denies all calls.
    pub policy: Option<String>,
    pub token: TokenHash,
    /// The previous token, which stays valid for a while after a rotation.
    pub former: Option<FormerToken>,
    #[serde(with = "micros_option")]
    pub not_before: Option<Micros>,
    /// The grant is invalid from this time on.
    #[serde(with = "micros_option")]
    pub expires: Option<Micros>,
    #[serde(with = "micros")]
    pub created: Micros,
    /// Revocation is final.
    #[serde(with = "micros_option")]
    pub revoked_at: Option<Micros>,
    /// Starts at 1, and increases with every change.
    pub revision: u64,
    /// At most one of each kind. In the row they follow all other fields, if there are any.
    #[serde(skip)]
    pub options: Vec<GrantOption>,
}

/// A token that was replaced by a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerToken {
    pub token: TokenHash,
    /// When the token expires.
    #[serde(with = "micros")]
    pub until: Micros,
}

impl Grant {
    pub(crate) fn to_row(&self) -> Vec<u8> {
        if self.options.is_empty() { encode(self) } else { encode(&(self, &self.options)) }
    }

    pub(crate) fn from_row(row: &[u8]) -> Result<Self, CodecError> {
        let with_options = |(grant, options)| Self { options, ..grant };
        decode(row).or_else(|_trailing| decode(row).map(with_options))
    }

    /// The former token's hash, if that token is still valid. Does not check that the grant is
    /// active.
    #[must_use]
    pub fn former_at(&self, now: Micros) -> Option<TokenHash> {
        self.former.filter(|former| now < former.until).map(|former| former.token)
    }
}

/// An upstream MCP server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Also part of the server's endpoint URL.
    pub id: ServerId,
    /// Unique among servers.
    pub name: String,
    pub upstream: Upstream,
    #[serde(with = "micros")]
    pub created: Micros,
    /// Starts at 1, and increases with every change.
    pub revision: u64,
}

/// The active revision of a policy. Former revisions are listed only by digest: a call that was
/// evaluated under one of them is stale, so their tables are never needed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// The name by which grants refer to the policy.
    pub name: String,
    /// Starts at 1, and increases with every change.
    pub revision: u64,
    /// The digest of the canonical form.
    pub digest: PolicyDigest,
    /// The document as it was applied.
    pub text: String,
    /// Denials refer to these by index.
    pub rules: Vec<RuleRow>,
    /// Charges refer to these by index.
    pub limits: Vec<LimitRow>,
    /// When this revision was applied.
    #[serde(with = "micros")]
    pub applied: Micros,
    /// Former revisions, oldest first, at most `limits::POLICY_HISTORY`.
    pub past: Vec<PastRevision>,
}

/// A former revision of a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastRevision {
    pub revision: u64,
    /// The digest of the canonical form.
    pub digest: PolicyDigest,
    #[serde(with = "micros")]
    pub applied: Micros,
}

/// A credential for an upstream server. Only the value is encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    /// Random.
    pub id: CredentialId,
    /// The name by which servers refer to the credential.
    pub name: String,
    /// The user to whom the credential belongs; `None` for a shared credential.
    pub owner: Option<String>,
    /// Starts at 1, and increases with every new value.
    pub version: u64,
    /// The encrypted value.
    pub sealed: Vec<u8>,
    /// When the current value was set.
    #[serde(with = "micros")]
    pub set: Micros,
    /// The user or admin token that set the current value.
    pub actor: String,
}

impl Credential {
    /// False in an archived state whose erasable objects lack the value.
    #[must_use]
    pub fn has_value(&self) -> bool {
        !self.sealed.is_empty()
    }

    /// Whether the credential was obtained by OAuth, and not set by hand.
    #[must_use]
    pub fn is_oauth(&self) -> bool {
        oauth::is_oauth(&self.name)
    }

    /// The generation of the payload secret, if this credential holds one.
    #[must_use]
    pub fn payload_generation(&self) -> Option<u32> {
        if self.owner.is_none() { crate::command::generation_of(&self.name) } else { None }
    }

    /// The time from which the key signs requests, if this credential holds a signing key.
    #[must_use]
    pub fn signs_from(&self) -> Option<Micros> {
        if self.owner.is_none() { crate::command::signing_start(&self.name) } else { None }
    }

    /// Whether the gateway created the credential for itself. Lists of credentials leave these out.
    #[must_use]
    pub fn is_internal(&self) -> bool {
        self.is_oauth() || self.payload_generation().is_some() || self.signs_from().is_some()
    }
}

/// The wrapped data keys that encrypt credentials, and the recovery key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VaultRow {
    /// Generated with the first key.
    pub id: VaultId,
    /// Oldest first; the last one encrypts new values. There are two during a rotation, and
    /// otherwise one.
    pub keys: Vec<WrappedDataKey>,
    /// The recovery key, encrypted with the newest data key.
    pub recovery: Vec<u8>,
    /// Whether the recovery key has been shown. It is shown only once.
    pub shown: bool,
}

impl VaultRow {
    /// The number of the data key that encrypts new values.
    #[must_use]
    pub fn newest(&self) -> Option<u32> {
        self.keys.last().map(|key| key.number)
    }
}

/// One call's reservation on one quota counter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaReservation {
    pub key: CounterKey,
    pub amount: u64,
}

/// An admitted call without outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenCall {
    pub call: CallId,
    pub grant: GrantId,
    /// The node that forwards the call.
    pub node: u32,
    /// That node's boot ID.
    pub boot: u64,
    #[serde(with = "micros")]
    pub admitted: Micros,
    /// The index of the call's intent record.
    pub index: u64,
    /// The call's quota reservations.
    pub held: Vec<QuotaReservation>,
}

/// A call closed as `unknown` or `detached`, whose late outcome would still be recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettledCall {
    pub call: CallId,
    pub grant: GrantId,
    /// Increases with each closed call. The lowest is evicted first.
    pub order: u64,
}

/// The audit log's identity, from its genesis record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditLogOrigin {
    /// The log ID: the origin line of C2SP checkpoints.
    pub origin: String,
    /// C2SP verifier key of the log.
    pub log_key: String,
    /// Members at genesis, each with its verifier key.
    pub members: Vec<(u32, String)>,
    /// The version of the binary that created the audit log.
    pub software: String,
    /// The last checkpoint of the audit log that this one continues.
    pub prior: Option<String>,
    #[serde(with = "micros")]
    pub created: Micros,
}

/// A node's role in the Raft membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberRole {
    /// Replicates the state, but does not vote.
    Learner,
    Voter,
}

/// The cluster's members, ordered by node ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// A node that is in both halves of a joint configuration is listed once.
    pub nodes: Vec<Member>,
}

/// One node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub node: u32,
    pub role: MemberRole,
    pub name: String,
    /// The C2SP verifier key of the node's cosigning key.
    pub key: String,
}

/// The newest start of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeBoot {
    pub node: u32,
    /// How often the node's data directory has been started.
    pub start: u64,
    /// The boot ID of this start.
    pub boot: u64,
    /// The binary's version.
    pub software: String,
    /// The highest cluster version that the binary supports.
    pub speaks: u16,
    /// The boot IDs of rejected starts, newest last; at most `limits::BOOTS_PER_NODE`.
    pub refused: Vec<u64>,
}

/// A token that one node may join with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    pub id: JoinTokenId,
    pub hash: TokenHash,
    #[serde(with = "micros")]
    pub expires: Micros,
    /// The node that has used the token.
    pub joined: Option<JoinedNode>,
    /// The number of rejected reuses that were recorded.
    pub refusals: u32,
}

/// A node that joined with a token. Raft says whether it is a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinedNode {
    /// The assigned node ID.
    pub node: u32,
    pub name: String,
    /// The C2SP verifier key of the node's cosigning key.
    pub verifier_key: String,
    /// The public key of the node's certificate.
    pub certificate: [u8; 32],
}

/// The newest entry that was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedEntry {
    pub term: u64,
    /// The entry's index in the Raft log.
    pub log_index: u64,
}

/// The row that every entry writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StateMeta {
    /// None before the first entry.
    pub(crate) applied: Option<AppliedEntry>,
    /// The replicated time, which never goes back.
    #[serde(with = "micros")]
    pub(crate) now: Micros,
    /// The leader's clock is behind, and a `clock` record for that has been written.
    pub(crate) clamped: bool,
    /// Counts changes of membership and log key, and recoveries, since genesis.
    pub(crate) epoch: u32,
    /// The `order` of the next settled call.
    pub(crate) settled: u64,
}

/// Cluster-wide state that changes rarely, unlike the meta row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterRow {
    pub(crate) members: Membership,
    /// The IDs of former members. None is below `removed_below`.
    pub(crate) removed: BTreeSet<u32>,
    /// Every lower ID that is not a member's counts as removed.
    pub(crate) removed_below: u32,
    /// The highest node ID that was ever assigned or in a membership.
    pub(crate) highest: u32,
    /// The cluster version. Only commands up to this version are applied.
    pub(crate) version: u16,
    /// The newest leader whose first entry was applied.
    pub(crate) lead: Option<LeaderTerm>,
    /// C2SP verifier key of the log; none before genesis.
    pub(crate) log_key: Option<String>,
}

impl Default for ClusterRow {
    fn default() -> Self {
        Self {
            members: Membership::default(),
            removed: BTreeSet::new(),
            removed_below: 0,
            highest: 0,
            version: 1,
            lead: None,
            log_key: None,
        }
    }
}

/// A leader and its term. A later leader compares greater, even within one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LeaderTerm {
    pub(crate) term: u64,
    pub(crate) node: u32,
}

/// Meta as it is stored: with the audit head, which has an encoding of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MetaRow {
    pub(crate) meta: StateMeta,
    #[serde(serialize_with = "in_one_piece")]
    pub(crate) head: Option<Vec<u8>>,
}

/// Gives the same encoding as a sequence of bytes, but faster. Every entry writes this row.
#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn in_one_piece<S: Serializer>(bytes: &Option<Vec<u8>>, serializer: S) -> Result<S::Ok, S::Error> {
    struct OnePiece<'a>(&'a [u8]);
    impl Serialize for OnePiece<'_> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.serialize_bytes(self.0)
        }
    }
    bytes.as_deref().map(OnePiece).serialize(serializer)
}

/// The stored form of a grant's gapless record counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GsRow {
    pub(crate) grant: GrantId,
    /// The sequence number of the grant's latest record.
    pub(crate) gs: u64,
}

/// The stored form of a handle that a server issued to a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HandleRow {
    pub(crate) grant: GrantId,
    pub(crate) handle: Handle,
    /// The insertion order. The lowest is evicted first.
    pub(crate) order: u64,
}

/// The key of a grant's day, as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DayKeyRow {
    pub(crate) grant: GrantId,
    /// Days since the Unix epoch.
    pub(crate) day: u32,
    pub(crate) key: Option<DayKey>,
}

/// A call whose server asked for more input, until the client resumes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InputRound {
    pub(crate) grant: GrantId,
    /// The handle with which the client resumes the call.
    pub(crate) asks: Handle,
    pub(crate) call: CallId,
    #[serde(with = "micros")]
    pub(crate) asked: Micros,
    /// The quota reservations that carry over to the next round.
    pub(crate) held: Vec<QuotaReservation>,
}

/// The progress of deleting the day keys of pruned records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DayKeySweep {
    /// The first day whose keys stay.
    pub(crate) day: u32,
    /// The last key that was examined.
    pub(crate) upto: Option<(GrantId, u32)>,
}

/// The progress of the daily census, which records each grant's record count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CensusProgress {
    /// The day of the last complete census.
    pub(crate) day: u32,
    /// The last grant that an unfinished census has covered.
    pub(crate) upto: Option<GrantId>,
}

/// The stored hash of a server's tool list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ManifestRow {
    pub(crate) server: ServerId,
    pub(crate) hash: [u8; 32],
}

/// Which sequence numbers of one boot were applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AppliedSequences {
    pub(crate) node: u32,
    pub(crate) boot: u64,
    /// Raft index of the first entry of this boot: the order in which boots are forgotten.
    pub(crate) first: u64,
    pub(crate) highest: u64,
    /// Bit `i`: `highest - i` was applied.
    pub(crate) mask: u64,
}

/// Identifies one row. New variants go at the end: an entry's writes are hashed in this order, and
/// the audit log records that hash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Row {
    Baseline,
    Capture,
    Census,
    Cluster,
    Counted(GrantId),
    Counter(CounterKey),
    Credential(CredentialId),
    DayKey(GrantId, u32),
    Grant(GrantId),
    Gs(GrantId),
    Handle(GrantId, Handle),
    JoinToken(JoinTokenId),
    Manifest(ServerId),
    Meta,
    OAuth(OAuthRow),
    Open(CallId),
    Origin,
    PayloadFile,
    Policy(String),
    Pruned,
    Round(GrantId, Handle),
    Seen(u32, u64),
    Server(ServerId),
    Settled(CallId),
    Start(u32),
    Sweep,
    Tools(tools::ToolRow),
    Console(console::ConsoleRow),
    Vault,
    Destination(String),
    LegalHold(String),
    /// Any setting but `Capture`, by the only byte of its key, which `settings` assigns.
    Setting(u8),
    Parts(GrantId),
    Shadow(String),
    Sender(SenderRow),
    Annotations,
    User(UserId),
    GrantHistory(GrantId),
    UserImport,
    GrantDays(GrantId),
    Written,
    Lock(LockId),
    Denials(GrantId),
    TaskCall(GrantId, Handle),
    TokensSince,
    Known(Box<KnownRow>),
    Hook(Box<HookKey>),
    Software(ServerId),
    Scim(Box<ScimRow>),
    Issuer(String),
    LogKeyChanges,
    Evicted,
    Team(Box<TeamRow>),
    Mark(Box<(CallId, ValueHash)>),
    Check(String),
    Managed(String),
    Recovery,
    Access(Box<ReachRow>),
    Holder(CallerKey),
}

pub(crate) const ROUND: u8 = b'a';
pub(crate) const BASELINE: u8 = b'b';
pub(crate) const COUNTER: u8 = b'c';
pub(crate) const DAY_KEY: u8 = b'd';
pub(crate) const CENSUS: u8 = b'e';
pub(crate) const COUNTED: u8 = b'f';
pub(crate) const ORIGIN: u8 = b'g';
pub(crate) const HANDLE: u8 = b'h';
pub(crate) const OPEN: u8 = b'i';
pub(crate) const JOIN_TOKEN: u8 = b'j';
pub(crate) const CLUSTER: u8 = b'k';
pub(crate) const START: u8 = b'l';
pub(crate) const META: u8 = b'm';
pub(crate) const GS: u8 = b'n';
pub(crate) const SEEN: u8 = b'o';
pub(crate) const POLICY: u8 = b'p';
pub(crate) const MANIFEST: u8 = b'q';
pub(crate) const PRUNED: u8 = b'r';
pub(crate) const SERVER: u8 = b's';
pub(crate) const GRANT: u8 = b't';
pub(crate) const SETTLED: u8 = b'u';
pub(crate) const SWEEP: u8 = b'v';
pub(crate) const WRITTEN: u8 = b'w';
pub(crate) const CREDENTIAL: u8 = b'x';
pub(crate) const VAULT: u8 = b'y';
pub(crate) const PAYLOAD_FILE: u8 = b'z';
pub(crate) const DESTINATION: u8 = b'U';
pub(crate) const LEGAL_HOLD: u8 = b'W';
pub(crate) const PARTS: u8 = b'Y';
pub(crate) const CAPTURE: u8 = b'Z';
pub(crate) const SHADOW: u8 = b'0';
pub(crate) const SENDER: u8 = b'1';
pub(crate) const ANNOTATIONS: u8 = b'2';
pub(crate) const USER: u8 = b'3';
pub(crate) const GRANT_HISTORY: u8 = b'4';
pub(crate) const USER_IMPORT: u8 = b'5';
pub(crate) const GRANT_DAYS: u8 = b'6';
pub(crate) const KNOWN: u8 = b'=';
pub(crate) const LOCK: u8 = b'7';
pub(crate) const DENIALS: u8 = b'8';
pub(crate) const TASK_CALL: u8 = b'9';
pub(crate) const TOKENS_SINCE: u8 = b'+';
pub(crate) const HOOK: u8 = b'>';
pub(crate) const SOFTWARE: u8 = b'@';
pub(crate) const SCIM: u8 = b'&';
pub(crate) const ISSUER: u8 = b'%';
pub(crate) const LOG_KEY_CHANGES: u8 = b'!';
pub(crate) const RECOVERY: u8 = b'^';
pub(crate) const EVICTED: u8 = b'<';
pub(crate) const TEAM: u8 = b'#';
pub(crate) const MARK: u8 = b'*';
pub(crate) const CHECK: u8 = b'?';
pub(crate) const MANAGED: u8 = b'$';
pub(crate) const ACCESS: u8 = b'-';
pub(crate) const HOLDER: u8 = b':';

impl Row {
    /// The row's key in the store's column family for the state.
    pub(crate) fn key(&self) -> Vec<u8> {
        match self {
            Self::Baseline => joined(BASELINE, &[]),
            Self::Capture => joined(CAPTURE, &[]),
            Self::Census => joined(CENSUS, &[]),
            Self::Cluster => joined(CLUSTER, &[]),
            Self::Counted(id) => joined(COUNTED, &id.0),
            Self::Counter(key) => with_names(COUNTER, &key.end.0.to_be_bytes(), key),
            Self::Credential(id) => joined(CREDENTIAL, &id.0),
            Self::DayKey(grant, day) => {
                let mut key = joined(DAY_KEY, &grant.0);
                key.extend_from_slice(&day.to_be_bytes());
                key
            }
            Self::Grant(id) => joined(GRANT, &id.0),
            Self::Gs(id) => joined(GS, &id.0),
            Self::Handle(grant, handle) => {
                let mut key = joined(HANDLE, &grant.0);
                key.extend_from_slice(&handle.0);
                key
            }
            Self::JoinToken(id) => joined(JOIN_TOKEN, &id.0),
            Self::Manifest(id) => joined(MANIFEST, &id.0),
            Self::Meta => joined(META, &[]),
            Self::OAuth(row) => row.key(),
            Self::Open(call) => joined(OPEN, &call.0),
            Self::Origin => joined(ORIGIN, &[]),
            Self::PayloadFile => joined(PAYLOAD_FILE, &[]),
            Self::Policy(name) => joined(POLICY, name.as_bytes()),
            Self::Pruned => joined(PRUNED, &[]),
            Self::Round(grant, asks) => {
                let mut key = joined(ROUND, &grant.0);
                key.extend_from_slice(&asks.0);
                key
            }
            Self::Seen(node, boot) => {
                let mut key = joined(SEEN, &node.to_be_bytes());
                key.extend_from_slice(&boot.to_be_bytes());
                key
            }
            Self::Server(id) => joined(SERVER, &id.0),
            Self::Settled(call) => joined(SETTLED, &call.0),
            Self::Start(node) => joined(START, &node.to_be_bytes()),
            Self::Sweep => joined(SWEEP, &[]),
            Self::Tools(row) => row.key(),
            Self::Console(row) => row.key(),
            Self::Vault => joined(VAULT, &[]),
            Self::Destination(name) => joined(DESTINATION, name.as_bytes()),
            Self::LegalHold(name) => joined(LEGAL_HOLD, name.as_bytes()),
            Self::Setting(key) => joined(*key, &[]),
            Self::Parts(grant) => joined(PARTS, &grant.0),
            Self::Shadow(name) => joined(SHADOW, name.as_bytes()),
            Self::Sender(row) => joined(SENDER, &row.key()),
            Self::Annotations => joined(ANNOTATIONS, &[]),
            Self::User(id) => joined(USER, &id.0.to_be_bytes()),
            Self::GrantHistory(id) => joined(GRANT_HISTORY, &id.0),
            Self::UserImport => joined(USER_IMPORT, &[]),
            Self::GrantDays(id) => joined(GRANT_DAYS, &id.0),
            Self::Written => joined(WRITTEN, &[]),
            Self::Known(row) => joined(KNOWN, &encode(row)),
            Self::Lock(id) => joined(LOCK, &id.0.to_be_bytes()),
            Self::Denials(id) => joined(DENIALS, &id.0),
            Self::TaskCall(grant, handle) => [&[TASK_CALL][..], &grant.0, &handle.0].concat(),
            Self::TokensSince => joined(TOKENS_SINCE, &[]),
            Self::Hook(key) => joined(HOOK, &encode(key)),
            Self::Software(id) => joined(SOFTWARE, &id.0),
            Self::Scim(row) => joined(SCIM, &encode(row)),
            Self::Issuer(name) => joined(ISSUER, name.as_bytes()),
            Self::LogKeyChanges => joined(LOG_KEY_CHANGES, &[]),
            Self::Recovery => joined(RECOVERY, &[]),
            Self::Evicted => joined(EVICTED, &[]),
            Self::Team(row) => joined(TEAM, &encode(row)),
            Self::Mark(id) => [&[MARK][..], &id.0.0, &id.1.0].concat(),
            Self::Check(name) => joined(CHECK, name.as_bytes()),
            Self::Managed(object) => joined(MANAGED, object.as_bytes()),
            Self::Access(row) => joined(ACCESS, &encode(row)),
            Self::Holder(key) => joined(HOLDER, &encode(key)),
        }
    }
}

fn joined(prefix: u8, rest: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(rest.len().saturating_add(1));
    key.push(prefix);
    key.extend_from_slice(rest);
    key
}

/// A key that ends with an encoded value.
fn with_names(prefix: u8, fixed: &[u8], names: &impl Serialize) -> Vec<u8> {
    const USUAL_KEY_BYTES: usize = 128;
    let mut key = Vec::with_capacity(USUAL_KEY_BYTES);
    key.push(prefix);
    key.extend_from_slice(fixed);
    encode_after(key, names)
}

#[cfg(test)]
mod tests;
