//! Nodes that must not serve, each with its own reason.

use std::sync::{Arc, Mutex};

use tollbook_raft::{Cluster, ClusterOptions, CommitError, FatalFailure, MaxSigned, StartError};
use tollbook_state::command::{Command, Genesis, Micros};
use tollbook_storage::{Crash, Disk, EngineError, Memory};

use crate::common::{Machine, Outcome};

#[test]
fn a_foreign_audit_log_under_a_flushed_state_is_rejected() {
    let mut machine = Machine::new();
    assert_eq!(machine.live(), Outcome::Orderly);
    let mut other = Machine::at(5);
    assert_eq!(other.live(), Outcome::Orderly);
    machine.take_audit_log_of(&other);
    let refused = machine.start_error(machine.signed());
    assert!(matches!(refused, StartError::AuditLogDiffers { .. }), "{refused:?}");
}

#[test]
fn a_frame_that_differs_from_its_replay_is_rejected() {
    // Crash before the first flush, so that the replay recreates every frame.
    let step = 20;
    let mut machine = Machine::new();
    assert_eq!(machine.live_until(step), Outcome::Died);
    machine.crash(Crash::Process);
    let mut other = Machine::at(5);
    assert_eq!(other.live_until(step), Outcome::Died);
    machine.take_audit_log_of(&other);
    let refused = machine.start_error(None);
    let StartError::Failure(FatalFailure::Engine(EngineError::FrameDiffers {
        segment: 0,
        frame_no: 0,
    })) = refused
    else {
        panic!("{refused:?}");
    };
}

#[test]
fn an_audit_log_ahead_of_the_raft_log_is_rejected() {
    let mut machine = Machine::new();
    let mut longer = Machine::new();
    assert_eq!(machine.live(), Outcome::Orderly);
    assert_eq!(longer.live(), Outcome::Orderly);
    assert_eq!(longer.live(), Outcome::Orderly);
    let before = machine.frames();
    machine.take_audit_log_of(&longer);
    let refused = machine.start_error(machine.signed());
    let StartError::AuditLogAhead { audit_log, log } = refused else { panic!("{refused:?}") };
    // One frame more than before: the next leader's.
    assert_eq!((audit_log, log), (longer.frames(), before + 1));
}

#[test]
fn a_log_that_ends_before_what_was_signed_is_refused() {
    let mut machine = Machine::new();
    assert_eq!(machine.live(), Outcome::Orderly);
    let MaxSigned { size, root } = machine.signed().unwrap();
    let refused = machine.start_error(Some(MaxSigned { size: size + 5, root }));
    let StartError::SignedAhead { signed, records } = refused else { panic!("{refused:?}") };
    // One record more than was signed: the next leader's.
    assert_eq!((signed, records), (size + 5, size + 1));
}

#[test]
fn a_log_of_other_records_than_were_signed_is_refused() {
    let mut machine = Machine::new();
    assert_eq!(machine.live(), Outcome::Orderly);
    let MaxSigned { size, mut root } = machine.signed().unwrap();
    root[0] ^= 1;
    let refused = machine.start_error(Some(MaxSigned { size, root }));
    let StartError::SignedDiffers { size: refused } = refused else { panic!("{refused:?}") };
    assert_eq!(refused, size);
    // The node starts with the root that it really signed.
    assert_eq!(machine.live(), Outcome::Orderly);
}

/// Without its log, a node would start over under its old ID, or vote without its acknowledged
/// entries.
#[test]
fn a_disk_that_lost_its_log_is_refused() {
    let mut machine = Machine::new();
    assert_eq!(machine.live(), Outcome::Orderly);
    let signed = machine.signed().unwrap();
    let refused = Machine::new().start_error(Some(signed));
    let StartError::SignedAhead { signed: size, records: 0 } = refused else {
        panic!("{refused:?}")
    };
    assert_eq!(size, signed.size);
}

/// A panic while applying an entry calls the failure hook, and leaves no caller waiting.
#[test]
fn a_panic_in_apply_stops_the_node_and_fails_all_waiting_commits() {
    let told = Arc::new(Mutex::new(Vec::new()));
    let mut options = ClusterOptions::new(1, 1, Arc::new(|| Micros(1_700_000_000_000_000)));
    let tell = Arc::clone(&told);
    options.on_failure = Arc::new(move |failure| tell.lock().unwrap().push(failure.to_string()));
    options.on_frames = Some(Arc::new(|_, _| panic!("a bug")));
    let genesis = Genesis {
        origin: "test/tollbook/1".into(),
        log_key: "key".into(),
        members: vec![(1, "node-key".into())],
        software: "test".into(),
        prior: None,
    };
    let runtime = crate::common::runtime();
    runtime.block_on(async {
        let memory = Memory::open(&Disk::new()).unwrap();
        let (cluster, node) = Cluster::start_on_current_runtime(options, memory).await.unwrap();
        let node = runtime.spawn(node);
        let genesis = Command::Genesis(genesis);
        let waiting = [cluster.commit(&genesis), cluster.commit(&Command::Seal)];
        for result in futures_util::future::join_all(waiting).await {
            assert_eq!(result, Err(CommitError::Unknown));
        }
        cluster.ended().await;
        node.await.unwrap();
        assert_eq!(cluster.commit(&genesis).await, Err(CommitError::Stopping));
    });
    // Entries 0 and 1 are the membership and a blank, so the genesis is the first with a frame.
    assert_eq!(*told.lock().unwrap(), ["cannot apply Raft entry 2"]);
}
