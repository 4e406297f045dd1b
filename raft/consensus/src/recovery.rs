//! Startup consistency checks. Before a node serves, its Raft log, state and audit log must agree,
//! and must include everything that the node has signed.

use std::sync::Arc;
use std::time::Duration;

use openraft::RaftMetrics;
use openraft::metrics::WaitError;

use tollbook_audit::Head;
use tollbook_state::State;
use tollbook_storage::Engine;

use crate::backfill::{head_place, is_held};
use crate::error::StartError;
use crate::fatal::{Fatal, FatalFailure};
use crate::members::Members;
use crate::options::MaxSigned;
use crate::state::SharedState;
use crate::state_machine::ConsensusCore;
use crate::types::TypeConfig;

/// Delay between read index requests while there is no leader.
const LEADER_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Checks before the replay that the audit log has every frame that the durable state counts,
/// except those before the snapshot from which this node started.
pub(crate) fn check_loaded<E: Engine>(
    engine: &E,
    state: &State,
    signed: Option<MaxSigned>,
) -> Result<(), StartError> {
    let Some(head) = state.head() else {
        return Ok(());
    };
    // Check the root now: the next leader's first entry adds a record, so the replay ends past this
    // size.
    if let Some(MaxSigned { size, root }) = signed
        && head.size() == size
        && head.root() != root
    {
        return Err(StartError::SignedDiffers { size });
    }
    let audit_log = frames_in_audit_log(engine);
    if audit_log < head.frames() {
        return Err(StartError::AuditLogBehind { audit_log, state: head.frames() });
    }
    if is_held(engine, &head_place(head)).map_err(FatalFailure::from)? {
        Ok(())
    } else {
        Err(StartError::AuditLogDiffers { frame_no: head.frames().saturating_sub(1) })
    }
}

/// Checks after the whole Raft log is replayed that the audit log has no extra frames, and that it
/// matches what this node has signed.
pub(crate) fn check_replayed<E: Engine>(
    engine: &E,
    state: &State,
    signed: Option<MaxSigned>,
) -> Result<(), StartError> {
    let log = state.head().map_or(0, Head::frames);
    let audit_log = frames_in_audit_log(engine);
    if audit_log > log {
        return Err(StartError::AuditLogAhead { audit_log, log });
    }
    // The audit log may be behind the state here: the state counts a frame before it is written,
    // and a failed write stops the node with its own error.
    let Some(MaxSigned { size, root }) = signed else {
        return Ok(());
    };
    let records = state.head().map_or(0, Head::size);
    if records < size {
        return Err(StartError::SignedAhead { signed: size, records });
    }
    match state.head() {
        Some(head) if records == size && head.root() != root => {
            Err(StartError::SignedDiffers { size })
        }
        Some(_) | None => Ok(()),
    }
}

/// The deferred check that runs once the replay is complete.
pub(crate) struct PostReplayCheck<E> {
    pub(crate) engine: Arc<E>,
    pub(crate) state: SharedState,
    pub(crate) signed: Option<MaxSigned>,
}

impl<E: Engine> PostReplayCheck<E> {
    pub(crate) fn check(&self) -> Result<(), StartError> {
        let state = self.state.read();
        check_replayed(&*self.engine, &state, self.signed)
    }

    /// Runs the check once everything that the cluster committed is applied locally. A node with
    /// peers may apply entries before its own Raft log is synced, so a crash can leave its audit
    /// log ahead. The leader sends those entries again, and the audit log must contain nothing
    /// else.
    pub(crate) async fn when_recovered(
        self,
        raft: ConsensusCore<E>,
        members: Members,
        fatal: Fatal,
    ) {
        if raft.wait_for_recovery(None).await.is_err() {
            return;
        }
        // openraft's recovery covers only the entries still in the Raft log, not a tail lost in a
        // crash. A leader with a quorum knows everything that was ever committed.
        let index = loop {
            if let Ok(index) = members.read_index().await {
                break index;
            }
            let ends = |m: &RaftMetrics<TypeConfig>| m.running_state.is_err();
            let ended = raft.wait(Some(LEADER_RETRY_PAUSE)).metrics(ends, "the node's end").await;
            if !matches!(ended, Err(WaitError::Timeout(..))) {
                return;
            }
        };
        let applied = raft.wait(None);
        let applied = applied.applied_index_at_least(Some(index), "all that was committed");
        if applied.await.is_err() {
            return;
        }
        if let Err(error) = self.check() {
            drop(fatal.fail(FatalFailure::Rewound { reason: error.to_string() }));
        }
    }
}

fn frames_in_audit_log<E: Engine>(engine: &E) -> u64 {
    engine.segment_tail().map_or(0, |tail| tail.frame_no.saturating_add(1))
}
