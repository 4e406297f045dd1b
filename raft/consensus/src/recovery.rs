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

/// Between two questions to the leader, while nobody leads.
const LEADER_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Before the replay: the book holds every frame that the durable state counts, but for those below
/// the snapshot that this node began with.
pub(crate) fn check_loaded<E: Engine>(
    engine: &E,
    state: &State,
    signed: Option<MaxSigned>,
) -> Result<(), StartError> {
    let Some(head) = state.head() else {
        return Ok(());
    };
    // Here too: the first entry of the next leader makes a record, so the replay ends behind it.
    if let Some(MaxSigned { size, root }) = signed
        && head.size() == size
        && head.root() != root
    {
        return Err(StartError::SignedDiffers { size });
    }
    let book = frames_in_book(engine);
    if book < head.frames() {
        return Err(StartError::BookBehind {
            book,
            state: head.frames(),
        });
    }
    if is_held(engine, &head_place(head)).map_err(FatalFailure::from)? {
        Ok(())
    } else {
        Err(StartError::BookDiffers {
            frame_no: head.frames().saturating_sub(1),
        })
    }
}

/// After the replay of all that the log holds: the book holds nothing more, and this node has
/// signed nothing else.
pub(crate) fn check_replayed<E: Engine>(
    engine: &E,
    state: &State,
    signed: Option<MaxSigned>,
) -> Result<(), StartError> {
    let log = state.head().map_or(0, Head::frames);
    let book = frames_in_book(engine);
    if book > log {
        return Err(StartError::BookAhead { book, log });
    }
    // A book behind the state is no fault of the past: the state counts a frame before it is
    // written, and a write that fails ends the node with its own reason.
    let Some(MaxSigned { size, root }) = signed else {
        return Ok(());
    };
    let records = state.head().map_or(0, Head::size);
    if records < size {
        return Err(StartError::SignedAhead {
            signed: size,
            records,
        });
    }
    match state.head() {
        Some(head) if records == size && head.root() != root => {
            Err(StartError::SignedDiffers { size })
        }
        Some(_) | None => Ok(()),
    }
}

/// The check after the replay, for whenever that is over.
pub(crate) struct Replayed<E> {
    pub(crate) engine: Arc<E>,
    pub(crate) state: SharedState,
    pub(crate) signed: Option<MaxSigned>,
}

impl<E: Engine> Replayed<E> {
    pub(crate) fn check(&self) -> Result<(), StartError> {
        let state = self.state.read();
        check_replayed(&*self.engine, &state, self.signed)
    }

    /// Once all that the cluster has committed is applied here. A node with peers may have applied
    /// entries before its own log was synced, so a crash may have left its book ahead of its log;
    /// the leader sends those entries again, and the book must hold nothing else.
    pub(crate) async fn when_recovered(
        self,
        raft: ConsensusCore<E>,
        members: Members,
        fatal: Fatal,
    ) {
        if raft.wait_for_recovery(None).await.is_err() {
            return;
        }
        // openraft's word covers what the log still has, not what a crash took from its end. A
        // leader that hears a quorum knows of all that was ever committed.
        let index = loop {
            if let Ok(index) = members.read_index().await {
                break index;
            }
            let ends = |m: &RaftMetrics<TypeConfig>| m.running_state.is_err();
            let ended = raft
                .wait(Some(LEADER_RETRY_PAUSE))
                .metrics(ends, "the node's end")
                .await;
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
            drop(fatal.fail(FatalFailure::Rewound {
                reason: error.to_string(),
            }));
        }
    }
}

fn frames_in_book<E: Engine>(engine: &E) -> u64 {
    engine
        .segment_tail()
        .map_or(0, |tail| tail.frame_no.saturating_add(1))
}
