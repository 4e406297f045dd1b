//! Tests that each message kind round-trips, keeps its encoding, and detects any changed byte.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use bytes::{BufMut, Bytes, BytesMut};
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use proptest::prelude::*;

use super::{
    ChangeError, ForwardResult, MemberChange, PeerAnswer, PeerHeader, PeerRefusal, PeerRequest,
    unreadable,
};
use crate::codec::StoredBytesError;
use crate::types::{
    EntryPayload, LeaderId, LogEntry, LogId, Peer, Proposal, RaftMembership, SnapshotMeta,
    StoredMembership, Vote,
};

const WRITE: &str = "TOLLBOOK_WRITE_GOLDEN";

fn header() -> PeerHeader {
    PeerHeader {
        cluster: *b"0123456789abcdef",
        from: 3,
        start: 7,
        boot: 0x0102_0304_0506_0708,
        wall: 1_700_000_000_000_000,
    }
}

fn log_id(index: u64) -> LogId {
    let leader_id = LeaderId { term: 5, node_id: 2 };
    LogId { leader_id, index }
}

fn vote() -> Vote {
    Vote { leader_id: log_id(0).leader_id, committed: true }
}

fn peer() -> Peer {
    Peer {
        name: "node-b".into(),
        data_address: "10.0.0.2:7300".into(),
        peer_address: "10.0.0.2:7302".into(),
        verifier_key: "node-b.01+02+key".into(),
        certificate: [9; 32],
    }
}

fn membership() -> RaftMembership {
    let nodes = BTreeMap::from([(2, peer()), (3, Peer::default())]);
    RaftMembership::new(vec![BTreeSet::from([2])], nodes).unwrap()
}

fn append() -> AppendEntriesRequest<crate::types::TypeConfig> {
    let entry = |index, payload| LogEntry { log_id: log_id(index), payload };
    let batch = Proposal { stamp: 1_700_000_000_000_001, batch: Bytes::from_static(b"a batch") };
    AppendEntriesRequest {
        vote: vote(),
        prev_log_id: Some(log_id(40)),
        entries: vec![
            entry(41, EntryPayload::Blank),
            entry(42, EntryPayload::Normal(batch)),
            entry(43, EntryPayload::Membership(membership())),
        ],
        leader_commit: Some(log_id(39)),
    }
}

fn requests() -> Vec<(&'static str, PeerRequest)> {
    let heartbeat = AppendEntriesRequest { entries: Vec::new(), prev_log_id: None, ..append() };
    let mut request = VoteRequest::new(vote(), Some(log_id(41)));
    let meta = SnapshotMeta {
        last_log_id: Some(log_id(41)),
        last_membership: StoredMembership::new(Some(log_id(1)), membership()),
    };
    let node = 4;
    let learner = MemberChange::AddLearner { node, peer: peer() };
    let wanted = request.clone();
    request.leadership_transfer_from = Some(vote());
    let snapshot =
        |again| PeerRequest::Snapshot { vote: vote(), meta: meta.clone(), bytes: 1 << 33, again };
    let bytes = Bytes::from_static(b"some bytes");
    vec![
        ("append", PeerRequest::Append(append())),
        ("heartbeat", PeerRequest::Append(heartbeat)),
        ("ask", PeerRequest::Ask(bytes.clone())),
        ("add learner", PeerRequest::Change(learner)),
        ("connect", PeerRequest::Connect),
        ("promote", PeerRequest::Change(MemberChange::Promote { node })),
        ("remove", PeerRequest::Change(MemberChange::Remove { node })),
        ("hand over", PeerRequest::Change(MemberChange::Transfer { node })),
        ("forward", PeerRequest::Forward(bytes.clone())),
        ("pre-vote", PeerRequest::PreVote(wanted.into())),
        ("read index", PeerRequest::ReadIndex),
        ("segments", PeerRequest::Segments(bytes.clone())),
        ("snapshot", snapshot(false)),
        ("snapshot again", snapshot(true)),
        ("snapshot piece", PeerRequest::SnapshotPiece(bytes)),
        (
            "transfer",
            PeerRequest::Transfer(TransferLeaderRequest::new(vote(), 3, Some(log_id(41)))),
        ),
        ("vote", PeerRequest::Vote(request.into())),
    ]
}

fn answers() -> Vec<(String, PeerAnswer)> {
    let bytes = Bytes::from_static(b"some bytes");
    let impossible = ChangeError::Impossible { reason: "no".into() };
    let leader = Some(2);
    let changed = TransferLeaderError::VoteChanged { expected: vote(), actual: vote() };
    let flushed = TransferLeaderError::LogNotFlushed { expected: Some(log_id(2)), actual: None };
    let mut answers = vec![
        PeerAnswer::Appended(Ok(Some(log_id(41)))),
        PeerAnswer::Appended(Err(AppendError::Conflict { log_id: log_id(41), hint: None })),
        PeerAnswer::Appended(Err(AppendError::HigherVote(vote()))),
        PeerAnswer::Asked(bytes.clone()),
        PeerAnswer::Changed(Ok(())),
        PeerAnswer::Changed(Err(impossible)),
        PeerAnswer::Changed(Err(ChangeError::Busy)),
        PeerAnswer::Changed(Err(ChangeError::NoLeader)),
        PeerAnswer::Changed(Err(ChangeError::Unknown)),
        PeerAnswer::Changed(Err(ChangeError::NotLeader { leader })),
        PeerAnswer::Forwarded(ForwardResult::Done),
        PeerAnswer::Forwarded(ForwardResult::NotLeader { leader: None }),
        PeerAnswer::Forwarded(ForwardResult::Unknown),
        PeerAnswer::ReadIndex(Some(41)),
        PeerAnswer::Segments(bytes),
        PeerAnswer::Snapshot(vote()),
        PeerAnswer::Piece,
        PeerAnswer::Transfer(Ok(())),
        PeerAnswer::Transfer(Err(changed)),
        PeerAnswer::Transfer(Err(flushed)),
        PeerAnswer::Vote(VoteResponse::new(vote(), Some(log_id(41)), true)),
        PeerAnswer::Connected,
        PeerAnswer::Gathered(1 << 20),
    ];
    let refusals = [
        PeerRefusal::Malformed,
        PeerRefusal::Version { version: 9 },
        PeerRefusal::OtherCluster,
        PeerRefusal::OtherNode,
        PeerRefusal::Removed,
        PeerRefusal::RolledBack,
        PeerRefusal::Stopping,
        PeerRefusal::Stranger,
    ];
    answers.extend(refusals.map(PeerAnswer::Refused));
    let named = answers.into_iter().enumerate();
    named.map(|(at, answer)| (format!("answer {at}"), answer)).collect()
}

fn messages() -> Vec<(String, Bytes)> {
    let header = header();
    let asked =
        requests().into_iter().map(|(name, request)| (name.to_owned(), request.encode(&header)));
    let answered = answers().into_iter().map(|(name, answer)| (name, answer.encode(&header)));
    asked.chain(answered).collect()
}

/// Decodes a message and encodes it again, so that tests can compare bytes.
fn again(name: &str, message: &Bytes) -> Result<Bytes, StoredBytesError> {
    if name.starts_with("answer") {
        PeerAnswer::decode(message).map(|(header, answer)| answer.encode(&header))
    } else {
        PeerRequest::decode(message).map(|(header, request)| request.encode(&header))
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a golden file needs no durability")]
fn messages_match_the_golden_file() {
    let lines: String = messages()
        .iter()
        .map(|(name, message)| format!("{name}: {}\n", tollbook_audit::hex(message)))
        .collect();
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden/wire.txt");
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(&path, &lines).unwrap();
    }
    let stored = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(lines, stored, "the wire changed; set {WRITE}=1 to write it");
}

#[test]
fn messages_read_back() {
    for (name, message) in messages() {
        assert_eq!(again(&name, &message).as_ref(), Ok(&message), "{name}");
    }
}

#[test]
fn changed_bytes_and_truncation_are_detected() {
    for (name, message) in messages() {
        for at in 0..message.len() {
            let mut changed = BytesMut::from(message.as_ref());
            changed[at] ^= 0x41;
            assert!(again(&name, &changed.freeze()).is_err(), "{name} at {at}");
            assert!(again(&name, &message.slice(..at)).is_err(), "{name} to {at}");
        }
    }
}

/// With a recomputed checksum, a changed message may decode as another one, but never panics.
#[test]
fn a_changed_message_with_a_valid_checksum_round_trips_or_is_rejected() {
    for (name, message) in messages() {
        for at in 0..message.len() - 4 {
            for flip in [1, 0x80, 0xff] {
                let mut changed = BytesMut::from(&message[..message.len() - 4]);
                changed[at] ^= flip;
                let check = crc32fast::hash(&changed);
                changed.put_u32(check);
                let changed = changed.freeze();
                if let Ok(read) = again(&name, &changed) {
                    assert_eq!(read, changed, "{name} at {at}");
                }
            }
        }
    }
}

#[test]
fn another_protocol_version_is_reported() {
    let message = PeerRequest::ReadIndex.encode(&header());
    let mut other = BytesMut::from(&message[..message.len() - 4]);
    other[0] = 2;
    let check = crc32fast::hash(&other);
    other.put_u32(check);
    let error = PeerRequest::decode(&other.freeze()).map(drop).unwrap_err();
    assert_eq!(unreadable(error), PeerRefusal::Version { version: 2 });
}

proptest! {
    #[test]
    fn any_bytes_are_refused_or_read(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let mut message = BytesMut::from(bytes.as_slice());
        if let Some(first) = message.first_mut() {
            *first = super::WIRE;
        }
        let check = crc32fast::hash(&message);
        message.put_u32(check);
        let message = message.freeze();
        drop(PeerRequest::decode(&message));
        drop(PeerAnswer::decode(&message));
    }
}
