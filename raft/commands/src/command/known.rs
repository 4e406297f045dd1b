//! Commands for sets of known values. The state has only keyed hashes and ciphertexts of values.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{
    CallId, GrantHistory, GrantId, Label, Micros, PolicyDigest, SealedDayKey, UserId, id_text,
};
use crate::times::micros_option;

/// A change of known values. Append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KnownCommand {
    /// Stores a holder's key, unless the holder has one.
    KeyPut(SetHolder, HolderKey),
    /// Adds all of these values or none, and replaces those that the set has.
    Add { actor: String, source: ValueSource, values: SealedValues },
    /// Removes values. Their fingerprints keep results from adding them again.
    Remove {
        actor: String,
        holder: SetHolder,
        set: Label,
        values: Vec<ValueHash>,
        fingerprints: Vec<ValueFingerprint>,
    },
    /// Adds the values of a trusted field, except those that an agent has supplied.
    Learn {
        grant: GrantId,
        call: CallId,
        /// The policy that names the field. It must still be the grant's.
        policy: PolicyDigest,
        values: SealedValues,
        /// One for each value.
        fingerprints: Vec<ValueFingerprint>,
    },
    /// Approves or rejects a call.
    Decide(CallReview),
    /// Forgets which values a holder's agents have supplied.
    SuppliedReset { actor: String, holder: SetHolder },
    /// Restores the supplied values from a backup.
    SuppliedRestore(SetHolder, Vec<ValueFingerprint>),
}

/// The user or grant that a set belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum SetHolder {
    Shared,
    User(UserId),
    /// A grant without an owner, with all its parts.
    Grant(GrantId),
    /// Has no sets. Its key hashes all marks.
    Marks,
}

impl GrantHistory {
    pub fn set_holder(&self) -> SetHolder {
        let alone = SetHolder::Grant(self.parent.unwrap_or(self.grant));
        self.user.map_or(alone, SetHolder::User)
    }
}

/// The key that hashes and encrypts one holder's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderKey {
    /// See [`tollbook_audit::commitment::value_key_id`].
    pub id: [u8; 16],
    /// Random bytes, from which the payload secret derives the key.
    pub sealed: SealedDayKey,
}

/// See [`tollbook_audit::commitment::value_hash`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ValueHash(pub [u8; 16]);

/// How a value came into its set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ValueSource {
    Administrator,
    /// The first attempt of the approved call.
    Approval(CallId),
    /// The call whose result had the value.
    Result(CallId),
}

impl ValueSource {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Administrator => "administrator",
            Self::Approval(_) => "approval",
            Self::Result(_) => "result",
        }
    }

    #[must_use]
    pub const fn call(self) -> Option<CallId> {
        match self {
            Self::Administrator => None,
            Self::Approval(call) | Self::Result(call) => Some(call),
        }
    }
}

/// Values for one set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedValues {
    pub holder: SetHolder,
    /// The ID of the key that they were encrypted with.
    pub key: [u8; 16],
    pub set: Label,
    /// The name of their kind in the policy language.
    pub kind: Label,
    #[serde(with = "micros_option")]
    pub until: Option<Micros>,
    /// The set must not grow beyond this size.
    pub max: u32,
    /// Hashes and ciphertexts; at most `limits::VALUES_PUT`.
    pub values: Vec<(ValueHash, Vec<u8>)>,
}

/// Some bits of one word of a holder's Bloom filter of supplied values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValueFingerprint {
    /// Below `limits::SUPPLIED_WORDS`.
    pub word: u16,
    pub bits: u64,
}

impl ValueFingerprint {
    /// The fingerprints that fill a filter, after which every value counts as supplied.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..crate::limits::SUPPLIED_WORDS).map(|word| Self { word, bits: u64::MAX })
    }
}

/// What an intent's calls have to do with known values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValueUse {
    /// The decisions rely on these values. If one is no longer in its set, the intent is stale.
    pub known: Vec<(SetHolder, Label, ValueHash)>,
    /// The ID of the holder's key, and the fingerprints of new values in the calls' parameters.
    pub supplied: Option<([u8; 16], Vec<ValueFingerprint>)>,
}

/// The options of a [`super::DeferredRule`] that requires approval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleOptions {
    /// Row of the policy's rules.
    pub rule: u32,
    /// `None` if only another user may approve.
    pub owner: Option<OwnerProof>,
    pub wait_seconds: u16,
    /// The rule matches only if the call exceeds this row of the policy's limits, which an approved
    /// call may do.
    pub limit: Option<u32>,
}

/// The only approvers whose votes count for a [`super::DeferredRule`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedApprovers {
    pub users: Vec<String>,
    pub groups: Vec<String>,
    /// How many of them must approve.
    pub count: u8,
    /// The destination that is told of the request.
    pub notify: Option<String>,
}

/// How a grant's owner proves their identity to confirm a call. Append variants, never reorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnerProof {
    /// An SSO session.
    Session,
    /// Authentication at the identity provider for the requests that the owner has selected.
    Fresh,
    /// An answer in the client's own dialog. It comes with the agent's token, so it proves least.
    Client,
}

impl OwnerProof {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Session => "session",
            Self::Fresh => "fresh",
            Self::Client => "client",
        }
    }

    /// A proof meets any requirement whose strength is not higher.
    #[must_use]
    pub const fn strength(self) -> u8 {
        match self {
            Self::Client => 0,
            Self::Session => 1,
            Self::Fresh => 2,
        }
    }
}

/// A decision on an approval request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallReview {
    pub user: String,
    pub request: String,
    /// Set if the user decides as the grant's owner, and not with a role.
    pub owner: Option<OwnerProof>,
    pub rejects: bool,
    /// For the audit log.
    pub reason: Option<String>,
    /// Added, as far as there is room, once the request is approved and if all approvers chose so.
    pub remember: Vec<SealedValues>,
}

impl SetHolder {
    /// The holder as the `target` of audit records: `shared`, a user ID or a grant ID.
    #[must_use]
    pub fn target(self) -> String {
        match self {
            Self::Shared => "shared".into(),
            Self::Marks => "marks".into(),
            Self::User(id) => id.to_string(),
            Self::Grant(id) => id_text(&id.0),
        }
    }
}

impl NamedApprovers {
    /// Stands for all central approvers. A policy's list is never empty.
    #[must_use]
    pub const fn central(count: u8) -> Self {
        Self { users: Vec::new(), groups: Vec::new(), count, notify: None }
    }

    #[must_use]
    pub const fn is_central(&self) -> bool {
        self.users.is_empty() && self.groups.is_empty()
    }
}
