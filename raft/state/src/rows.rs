//! The stored rows. Each subject declares its tables with [`table!`], and holds them in the types
//! of `marking`. This file and its neighbours have the values that several subjects use.

pub(crate) mod console;
mod declaration;
pub(crate) mod encoding;
mod kinds;
mod list;
mod marking;
pub(crate) mod oauth;
pub(crate) mod tools;

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize, Serializer};

pub use self::declaration::ArchivePlace;
pub(crate) use self::declaration::{
    ArchiveClass, ComputedRow, DeclaredTable, InsertRow, StoredRows, table,
};
pub(crate) use self::encoding::RowCodec;
pub use self::kinds::RowKind;
pub(crate) use self::list::{Row, row};
pub(crate) use self::marking::{
    DefaultRow, GroupedRows, InlineRows, MarkedRows, OptionalRow, RowMap, Rows, StoredVersion,
    mark_computed, sorted,
};
pub use self::oauth::{RenewalLease, SignIn, SignInRules};
use crate::codec::{CodecError, decode, encode};
use crate::command::GrantOption;
use crate::command::{
    CallId, CounterKey, CredentialId, GrantId, Handle, JoinTokenId, LimitRow, Micros, PolicyDigest,
    RuleRow, ServerId, TokenHash, Upstream, VaultId, WrappedDataKey,
};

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

#[cfg(test)]
mod tests;
