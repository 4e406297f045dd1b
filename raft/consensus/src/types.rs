//! The type parameters for openraft.

use std::fmt;

use bytes::Bytes;
use openraft::vote;

use crate::runtime::Runtime;

/// A node's ID. At most `u32::MAX`, because records and frames store 32 bits.
pub type NodeId = u64;

/// A member's name, addresses and keys. All of it is public.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// The display name.
    pub name: String,
    /// The address for clients.
    pub data_address: String,
    /// The address for other nodes.
    pub peer_address: String,
    /// C2SP verifier key of its cosigning key.
    pub verifier_key: String,
    /// The public key of its certificates. All zeros if it became a member before it had one.
    pub certificate: [u8; 32],
}

impl Peer {
    /// Whether the holder of `key` may act as this member.
    pub(crate) fn is_known_by(&self, key: &[u8; 32]) -> bool {
        self.certificate == [0; 32] || self.certificate == *key
    }
}

/// The content of a Raft entry. The leader's timestamp is separate from the proposer's bytes, so
/// that a forwarded batch is not encoded again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Proposal {
    /// The leader's clock, in microseconds since the epoch.
    pub(crate) stamp: u64,
    /// A batch, as `tollbook-state` encodes it.
    pub(crate) batch: Bytes,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "batch of {} bytes at {}", self.batch.len(), self.stamp)
    }
}

/// openraft's response for an applied entry. It carries no results: on every node, those come from
/// the receipts that apply produces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryApplied;

impl fmt::Display for EntryApplied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("applied")
    }
}

openraft::declare_raft_types!(
    /// openraft's type parameters.
    pub(crate) TypeConfig:
        D = Proposal,
        R = EntryApplied,
        NodeId = u64,
        Node = Peer,
        Term = u64,
        LeaderId = vote::leader_id_adv::LeaderId<u64, u64>,
        AsyncRuntime = Runtime,
);

pub(crate) type LogEntry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type EntryPayload = openraft::alias::PayloadOf<TypeConfig>;
pub(crate) type LeaderId = openraft::alias::LeaderIdOf<TypeConfig>;
pub(crate) type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub(crate) type RaftMembership = openraft::Membership<u64, Peer>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type Vote = openraft::alias::VoteOf<TypeConfig>;
pub(crate) type MetricsReceiver =
    openraft::alias::WatchReceiverOf<TypeConfig, openraft::RaftMetrics<TypeConfig>>;
