//! The wire format of peer messages. It never serializes openraft's types directly.
//!
//! A message is `version ‖ header ‖ kind ‖ body ‖ CRC-32 of all before`; the transport supplies its
//! length. Integers are big endian; strings and lists are length-prefixed. The header identifies
//! the sender, so a node of another cluster, or one whose disk was rolled back, is detected before
//! the body is decoded. See `docs/internals/peer-protocol.md`.

use bytes::{BufMut, Bytes};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteResponse,
};

use crate::candidacy::Candidacy;
use crate::codec::{self, StoredBytes, StoredBytesError, put_bytes, put_membership, put_option};
use crate::types::{LogId, NodeId, Peer, SnapshotMeta, StoredMembership, TypeConfig, Vote};

/// The protocol version. Nodes reject messages of any other version.
pub(crate) const WIRE: u8 = 1;

/// Maximum number of entries in one append.
const ENTRIES_LIMIT: u64 = 65_536;

/// Identifies the sender of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerHeader {
    /// The cluster ID: a truncated hash of the log ID.
    pub(crate) cluster: [u8; 16],
    pub(crate) from: NodeId,
    /// The start count of the sender's data directory.
    pub(crate) start: u64,
    /// Random per start.
    pub(crate) boot: u64,
    /// The node's wall clock, in microseconds since the Unix epoch.
    pub(crate) wall: u64,
}

/// A request to a peer.
#[derive(Clone, Debug)]
pub(crate) enum PeerRequest {
    /// Entries to append. Without entries, a heartbeat.
    Append(AppendEntriesRequest<TypeConfig>),
    /// An application-level request, opaque to this crate.
    Ask(Bytes),
    /// A membership change, for the leader.
    Change(MemberChange),
    /// Opens an application-level stream. Once it is accepted, opaque bytes follow both ways.
    Connect,
    /// A batch for the leader to propose.
    Forward(Bytes),
    /// Asks whether the peer would grant a vote.
    PreVote(Candidacy),
    /// Asks the leader for the index that must be applied for a linearizable read.
    ReadIndex,
    /// A request for audit log segments or payloads, as encoded by `backfill`.
    Segments(Bytes),
    /// Starts a snapshot transfer. The chunks follow.
    Snapshot {
        /// The leader's vote.
        vote: Vote,
        /// The snapshot's log position and membership.
        meta: SnapshotMeta,
        /// Total length of all chunks.
        bytes: u64,
        /// Resumes an interrupted transfer: the peer reports how many bytes it has.
        again: bool,
    },
    /// The next chunk of a snapshot.
    SnapshotPiece(Bytes),
    /// The leader transfers leadership, and asks the peer to start an election.
    Transfer(TransferLeaderRequest<TypeConfig>),
    /// Requests a vote.
    Vote(Candidacy),
}

/// A change of the cluster's membership or leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a node that receives entries but does not vote, or updates a member's details.
    AddLearner {
        /// The node ID, which no other node may ever have had.
        node: NodeId,
        /// Its name, addresses and keys.
        peer: Peer,
    },
    /// Makes a learner a voter.
    Promote { node: NodeId },
    /// Removes a node permanently.
    Remove { node: NodeId },
    /// Transfers leadership to a voter.
    Transfer { node: NodeId },
}

/// The response to a [`PeerRequest`].
#[derive(Clone, Debug)]
pub(crate) enum PeerAnswer {
    /// How far the peer's log is flushed, or why it rejected the append.
    Appended(AppendResult<TypeConfig>),
    /// An application-level response.
    Asked(Bytes),
    /// The change is committed, or the leadership transfer has begun.
    Changed(Result<(), ChangeError>),
    /// The application-level stream is accepted.
    Connected,
    Forwarded(ForwardResult),
    /// How many bytes of the snapshot the peer already has.
    Gathered(u64),
    /// The request was rejected and had no effect.
    Refused(PeerRefusal),
    /// The read index, or `None` if the peer cannot confirm that it is the leader.
    ReadIndex(Option<u64>),
    /// A response from `backfill`.
    Segments(Bytes),
    /// The final response to a snapshot transfer, with the peer's vote.
    Snapshot(Vote),
    /// Acknowledges a snapshot chunk.
    Piece,
    /// Whether the peer starts an election.
    Transfer(TransferLeaderResponse<TypeConfig>),
    /// The response to a vote or pre-vote request.
    Vote(VoteResponse<TypeConfig>),
}

/// Why a membership change failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// Another change is in progress. Nothing was changed.
    #[error("another membership change is in progress; try again")]
    Busy,
    /// The change would be harmful, or names an unknown node.
    #[error("cannot change the cluster membership: {reason}")]
    Impossible { reason: String },
    /// No leader was found. Nothing was changed.
    #[error("the cluster has no reachable leader; try again")]
    NoLeader,
    /// The node that was asked is not the leader. Nothing was changed.
    #[error("the node that received the request is not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The change may have begun. If it has, a leader finishes it.
    #[error(
        "the membership change was not confirmed in time, so its outcome is unknown; if it has \
         begun, the cluster finishes it once a quorum is back. See `tollbook cluster status`"
    )]
    Unknown,
}

/// The result of forwarding a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForwardResult {
    /// Its entry is applied at the leader.
    Done,
    /// Not proposed.
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// Proposed, but it is unknown whether it committed.
    Unknown,
}

/// Why a node rejects a peer's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PeerRefusal {
    /// The message is not valid in this protocol version.
    #[error("cannot decode the message")]
    Malformed,
    /// The sender uses another protocol version.
    #[error("the peer uses protocol version {version}, but this binary uses {WIRE}")]
    Version { version: u8 },
    #[error("the peer belongs to another cluster")]
    OtherCluster,
    /// The header names a different node than the one that the transport authenticated.
    #[error("the message's sender does not match its certificate")]
    OtherNode,
    /// The sender was removed from the cluster.
    #[error("the peer was removed from the cluster")]
    Removed,
    /// A later start of the sender was seen: its disk was rolled back or copied.
    #[error("the peer's data directory was rolled back or copied: a later start of it was seen")]
    RolledBack,
    /// The node is stopping, or failed.
    #[error("the peer is stopping")]
    Stopping,
    /// The sender is not a known member, and its request is only for members.
    #[error("the peer is not a member")]
    Stranger,
}

impl PeerHeader {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_slice(&self.cluster);
        out.put_u64(self.from);
        out.put_u64(self.start);
        out.put_u64(self.boot);
        out.put_u64(self.wall);
    }

    fn take(cursor: &mut StoredBytes<'_>) -> Result<Self, StoredBytesError> {
        Ok(Self {
            cluster: cursor.take()?,
            from: cursor.node_id()?,
            start: cursor.u64()?,
            boot: cursor.u64()?,
            wall: cursor.u64()?,
        })
    }
}

impl PeerRequest {
    /// Whether the sender must be a known member. Replication and election messages are exempt,
    /// because they must reach a lagging node that does not know its newest peers.
    pub(crate) const fn is_for_members(&self) -> bool {
        match self {
            Self::Ask(_)
            | Self::Change(_)
            | Self::Connect
            | Self::Forward(_)
            | Self::ReadIndex
            | Self::Segments(_) => true,
            Self::Append(_)
            | Self::PreVote(_)
            | Self::Snapshot { .. }
            | Self::SnapshotPiece(_)
            | Self::Transfer(_)
            | Self::Vote(_) => false,
        }
    }

    pub(crate) fn encode(&self, header: &PeerHeader) -> Bytes {
        let mut out = codec::begin_as(WIRE, 96 + self.room());
        header.put(&mut out);
        match self {
            Self::Append(append) => {
                out.put_u8(0);
                put_append(&mut out, append);
            }
            Self::Ask(bytes) => {
                out.put_u8(1);
                out.put_slice(bytes);
            }
            Self::Change(change) => {
                out.put_u8(2);
                put_change(&mut out, change);
            }
            Self::Forward(batch) => {
                out.put_u8(3);
                out.put_slice(batch);
            }
            Self::PreVote(vote) => {
                out.put_u8(4);
                put_vote_request(&mut out, vote);
            }
            Self::ReadIndex => out.put_u8(5),
            Self::Snapshot { vote, meta, bytes, again } => {
                out.put_u8(if *again { 12 } else { 6 });
                put_vote(&mut out, vote);
                put_option(&mut out, meta.last_log_id.as_ref());
                put_option(&mut out, meta.last_membership.log_id().as_ref());
                put_membership(&mut out, meta.last_membership.membership());
                out.put_u64(*bytes);
            }
            Self::SnapshotPiece(piece) => {
                out.put_u8(7);
                out.put_slice(piece);
            }
            Self::Transfer(transfer) => {
                out.put_u8(8);
                put_vote(&mut out, transfer.from_leader());
                out.put_u64(*transfer.to_node_id());
                put_option(&mut out, transfer.last_log_id());
            }
            Self::Vote(vote) => {
                out.put_u8(9);
                put_vote_request(&mut out, vote);
            }
            Self::Segments(bytes) => {
                out.put_u8(10);
                out.put_slice(bytes);
            }
            Self::Connect => out.put_u8(11),
        }
        codec::end(out)
    }

    fn room(&self) -> usize {
        match self {
            Self::Append(append) => {
                append.entries.iter().map(|entry| 64 + codec::payload_bytes(entry)).sum()
            }
            Self::Ask(bytes)
            | Self::Forward(bytes)
            | Self::Segments(bytes)
            | Self::SnapshotPiece(bytes) => bytes.len(),
            Self::Change(_)
            | Self::Connect
            | Self::PreVote(_)
            | Self::ReadIndex
            | Self::Snapshot { .. }
            | Self::Transfer(_)
            | Self::Vote(_) => 256,
        }
    }

    /// Decodes a request. Batches and snapshot chunks share the message's memory.
    pub(crate) fn decode(message: &Bytes) -> Result<(PeerHeader, Self), StoredBytesError> {
        let mut cursor = StoredBytes::open_as(WIRE, message)?;
        let header = PeerHeader::take(&mut cursor)?;
        let kind = cursor.u8()?;
        let request = match kind {
            0 => Self::Append(append(message, &mut cursor)?),
            1 => Self::Ask(message.slice_ref(cursor.rest())),
            2 => Self::Change(change(&mut cursor)?),
            3 => Self::Forward(message.slice_ref(cursor.rest())),
            4 => Self::PreVote(vote_request(&mut cursor)?),
            5 => Self::ReadIndex,
            6 | 12 => Self::Snapshot {
                vote: vote(&mut cursor)?,
                meta: snapshot_meta(&mut cursor)?,
                bytes: cursor.u64()?,
                again: kind == 12,
            },
            7 => Self::SnapshotPiece(message.slice_ref(cursor.rest())),
            8 => {
                let from = vote(&mut cursor)?;
                let to = cursor.node_id()?;
                Self::Transfer(TransferLeaderRequest::new(from, to, cursor.option()?))
            }
            9 => Self::Vote(vote_request(&mut cursor)?),
            10 => Self::Segments(message.slice_ref(cursor.rest())),
            11 => Self::Connect,
            _ => return Err(StoredBytesError::Malformed),
        };
        cursor.close()?;
        Ok((header, request))
    }
}

impl PeerAnswer {
    pub(crate) fn encode(&self, header: &PeerHeader) -> Bytes {
        let room = match self {
            Self::Asked(bytes) | Self::Segments(bytes) => bytes.len(),
            Self::Appended(_)
            | Self::Changed(_)
            | Self::Connected
            | Self::Forwarded(_)
            | Self::Gathered(_)
            | Self::Piece
            | Self::ReadIndex(_)
            | Self::Refused(_)
            | Self::Snapshot(_)
            | Self::Transfer(_)
            | Self::Vote(_) => 64,
        };
        let mut out = codec::begin_as(WIRE, 128 + room);
        header.put(&mut out);
        match self {
            Self::Appended(result) => put_appended(&mut out, result),
            Self::Asked(bytes) => {
                out.put_u8(3);
                out.put_slice(bytes);
            }
            Self::Changed(result) => put_changed(&mut out, result),
            Self::Forwarded(forwarded) => put_forwarded(&mut out, *forwarded),
            Self::Gathered(bytes) => {
                out.put_u8(24);
                out.put_u64(*bytes);
            }
            Self::Refused(refused) => put_refused(&mut out, *refused),
            Self::ReadIndex(index) => {
                out.put_u8(15);
                put_node(&mut out, *index);
            }
            Self::Snapshot(vote) => {
                out.put_u8(16);
                put_vote(&mut out, vote);
            }
            Self::Piece => out.put_u8(17),
            Self::Transfer(result) => put_transfer(&mut out, result),
            Self::Vote(response) => {
                out.put_u8(21);
                put_vote(&mut out, &response.vote);
                out.put_u8(u8::from(response.vote_granted));
                put_option(&mut out, response.last_log_id.as_ref());
            }
            Self::Segments(bytes) => {
                out.put_u8(22);
                out.put_slice(bytes);
            }
            Self::Connected => out.put_u8(23),
        }
        codec::end(out)
    }

    /// Decodes a response. Opaque bodies share the message's memory.
    pub(crate) fn decode(message: &Bytes) -> Result<(PeerHeader, Self), StoredBytesError> {
        let mut cursor = StoredBytes::open_as(WIRE, message)?;
        let header = PeerHeader::take(&mut cursor)?;
        let answer = match cursor.u8()? {
            0 => Self::Appended(Ok(cursor.option()?)),
            1 => {
                Self::Appended(Err(AppendError::Conflict { log_id: cursor.log_id()?, hint: None }))
            }
            2 => Self::Appended(Err(AppendError::HigherVote(vote(&mut cursor)?))),
            3 => Self::Asked(message.slice_ref(cursor.rest())),
            4 => Self::Changed(Ok(())),
            5 => Self::Changed(Err(ChangeError::Impossible { reason: cursor.text()? })),
            6 => Self::Changed(Err(ChangeError::NoLeader)),
            7 => Self::Changed(Err(ChangeError::NotLeader { leader: node(&mut cursor)? })),
            11 => Self::Changed(Err(ChangeError::Busy)),
            25 => Self::Changed(Err(ChangeError::Unknown)),
            8 => Self::Forwarded(ForwardResult::Done),
            9 => Self::Forwarded(ForwardResult::NotLeader { leader: node(&mut cursor)? }),
            10 => Self::Forwarded(ForwardResult::Unknown),
            14 => Self::Refused(refused(&mut cursor)?),
            15 => Self::ReadIndex(node(&mut cursor)?),
            16 => Self::Snapshot(vote(&mut cursor)?),
            17 => Self::Piece,
            18 => Self::Transfer(Ok(())),
            19 => Self::Transfer(Err(TransferLeaderError::VoteChanged {
                expected: vote(&mut cursor)?,
                actual: vote(&mut cursor)?,
            })),
            20 => Self::Transfer(Err(TransferLeaderError::LogNotFlushed {
                expected: cursor.option()?,
                actual: cursor.option()?,
            })),
            21 => {
                let vote = vote(&mut cursor)?;
                let granted = cursor.bool()?;
                Self::Vote(VoteResponse::new(vote, cursor.option()?, granted))
            }
            22 => Self::Segments(message.slice_ref(cursor.rest())),
            23 => Self::Connected,
            24 => Self::Gathered(cursor.u64()?),
            _ => return Err(StoredBytesError::Malformed),
        };
        cursor.close()?;
        Ok((header, answer))
    }
}

fn put_append(out: &mut Vec<u8>, append: &AppendEntriesRequest<TypeConfig>) {
    put_vote(out, &append.vote);
    put_option(out, append.prev_log_id.as_ref());
    put_option(out, append.leader_commit.as_ref());
    out.put_u64(append.entries.len() as u64);
    for entry in &append.entries {
        put_bytes(out, &codec::encode_entry(entry));
    }
}

fn append(
    message: &Bytes,
    cursor: &mut StoredBytes<'_>,
) -> Result<AppendEntriesRequest<TypeConfig>, StoredBytesError> {
    let vote = vote(cursor)?;
    let prev_log_id = cursor.option()?;
    let leader_commit = cursor.option()?;
    let count = cursor.u64()?;
    if count > ENTRIES_LIMIT {
        return Err(StoredBytesError::Malformed);
    }
    let mut entries = Vec::new();
    let mut at = prev_log_id;
    for _ in 0..count {
        let index = at.map_or(0, |at: LogId| at.index.saturating_add(1));
        let row = message.slice_ref(cursor.bytes()?);
        let entry = codec::decode_entry(index, &row)?;
        // Raft's terms never go back along a log.
        if at.is_some_and(|at| entry.log_id <= at) {
            return Err(StoredBytesError::Malformed);
        }
        at = Some(entry.log_id);
        entries.push(entry);
    }
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

fn put_appended(out: &mut Vec<u8>, result: &AppendResult<TypeConfig>) {
    match result {
        Ok(flushed) => {
            out.put_u8(0);
            put_option(out, flushed.as_ref());
        }
        // The protocol has no field for the hint. Without it, the leader bisects its log.
        Err(AppendError::Conflict { log_id, hint: _ }) => {
            out.put_u8(1);
            codec::put_log_id(out, log_id);
        }
        Err(AppendError::HigherVote(vote)) => {
            out.put_u8(2);
            put_vote(out, vote);
        }
    }
}

fn put_changed(out: &mut Vec<u8>, result: &Result<(), ChangeError>) {
    match result {
        Ok(()) => out.put_u8(4),
        Err(ChangeError::Impossible { reason }) => {
            out.put_u8(5);
            put_bytes(out, reason.as_bytes());
        }
        Err(ChangeError::Busy) => out.put_u8(11),
        Err(ChangeError::NoLeader) => out.put_u8(6),
        Err(ChangeError::Unknown) => out.put_u8(25),
        Err(ChangeError::NotLeader { leader }) => {
            out.put_u8(7);
            put_node(out, *leader);
        }
    }
}

fn put_forwarded(out: &mut Vec<u8>, forwarded: ForwardResult) {
    match forwarded {
        ForwardResult::Done => out.put_u8(8),
        ForwardResult::NotLeader { leader } => {
            out.put_u8(9);
            put_node(out, leader);
        }
        ForwardResult::Unknown => out.put_u8(10),
    }
}

fn put_refused(out: &mut Vec<u8>, refused: PeerRefusal) {
    out.put_u8(14);
    let (kind, version) = match refused {
        PeerRefusal::Malformed => (0, 0),
        PeerRefusal::Version { version } => (1, version),
        PeerRefusal::OtherCluster => (2, 0),
        PeerRefusal::OtherNode => (3, 0),
        PeerRefusal::Removed => (4, 0),
        PeerRefusal::RolledBack => (5, 0),
        PeerRefusal::Stopping => (6, 0),
        PeerRefusal::Stranger => (7, 0),
    };
    out.put_slice(&[kind, version]);
}

fn refused(cursor: &mut StoredBytes<'_>) -> Result<PeerRefusal, StoredBytesError> {
    Ok(match cursor.take::<2>()? {
        [0, 0] => PeerRefusal::Malformed,
        [1, version] => PeerRefusal::Version { version },
        [2, 0] => PeerRefusal::OtherCluster,
        [3, 0] => PeerRefusal::OtherNode,
        [4, 0] => PeerRefusal::Removed,
        [5, 0] => PeerRefusal::RolledBack,
        [6, 0] => PeerRefusal::Stopping,
        [7, 0] => PeerRefusal::Stranger,
        _ => return Err(StoredBytesError::Malformed),
    })
}

fn put_transfer(out: &mut Vec<u8>, result: &TransferLeaderResponse<TypeConfig>) {
    match result {
        Ok(()) => out.put_u8(18),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            out.put_u8(19);
            put_vote(out, expected);
            put_vote(out, actual);
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            out.put_u8(20);
            put_option(out, expected.as_ref());
            put_option(out, actual.as_ref());
        }
    }
}

fn put_change(out: &mut Vec<u8>, change: &MemberChange) {
    match change {
        MemberChange::AddLearner { node, peer } => {
            out.put_u8(0);
            out.put_u64(*node);
            codec::put_peer(out, peer);
        }
        MemberChange::Promote { node } => {
            out.put_u8(1);
            out.put_u64(*node);
        }
        MemberChange::Remove { node } => {
            out.put_u8(2);
            out.put_u64(*node);
        }
        MemberChange::Transfer { node } => {
            out.put_u8(3);
            out.put_u64(*node);
        }
    }
}

fn change(cursor: &mut StoredBytes<'_>) -> Result<MemberChange, StoredBytesError> {
    let kind = cursor.u8()?;
    let node = cursor.node_id()?;
    Ok(match kind {
        0 => MemberChange::AddLearner { node, peer: cursor.peer()? },
        1 => MemberChange::Promote { node },
        2 => MemberChange::Remove { node },
        3 => MemberChange::Transfer { node },
        _ => return Err(StoredBytesError::Malformed),
    })
}

fn put_vote(out: &mut Vec<u8>, vote: &Vote) {
    out.put_u64(vote.leader_id.term);
    out.put_u64(vote.leader_id.node_id);
    out.put_u8(u8::from(vote.committed));
}

fn vote(cursor: &mut StoredBytes<'_>) -> Result<Vote, StoredBytesError> {
    Ok(Vote { leader_id: cursor.leader_id()?, committed: cursor.bool()? })
}

fn put_vote_request(out: &mut Vec<u8>, request: &Candidacy) {
    put_vote(out, &request.vote);
    put_option(out, request.last_log_id.as_ref());
    out.put_u8(u8::from(request.is_transfer));
}

fn vote_request(cursor: &mut StoredBytes<'_>) -> Result<Candidacy, StoredBytesError> {
    Ok(Candidacy {
        vote: vote(cursor)?,
        last_log_id: cursor.option()?,
        is_transfer: cursor.bool()?,
    })
}

fn snapshot_meta(cursor: &mut StoredBytes<'_>) -> Result<SnapshotMeta, StoredBytesError> {
    let last_log_id = cursor.option()?;
    let membership_log_id = cursor.option()?;
    Ok(SnapshotMeta {
        last_log_id,
        last_membership: StoredMembership::new(membership_log_id, cursor.membership()?),
    })
}

fn put_node(out: &mut Vec<u8>, node: Option<u64>) {
    out.put_u8(u8::from(node.is_some()));
    if let Some(node) = node {
        out.put_u64(node);
    }
}

fn node(cursor: &mut StoredBytes<'_>) -> Result<Option<u64>, StoredBytesError> {
    if cursor.bool()? { cursor.u64().map(Some) } else { Ok(None) }
}

/// The rejection to send for an undecodable message.
pub(crate) const fn unreadable(error: StoredBytesError) -> PeerRefusal {
    match error {
        StoredBytesError::Version { version, known: _ } => PeerRefusal::Version { version },
        StoredBytesError::Damaged
        | StoredBytesError::Malformed
        | StoredBytesError::WrongPlace { .. } => PeerRefusal::Malformed,
    }
}

/// Builds openraft's response to a snapshot.
pub(crate) const fn snapshot_response(vote: Vote) -> SnapshotResponse<TypeConfig> {
    SnapshotResponse { vote }
}

#[cfg(test)]
mod tests;
