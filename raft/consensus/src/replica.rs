//! The application's handle to the replicated state machine: proposes commands, reads the locally
//! applied state, and provides the Raft log's time.

use std::time::Duration;

use tokio::sync::watch;

use tollbook_state::Rejection;
use tollbook_state::command::MIN_SERVING_VERSION;
use tollbook_state::command::{Command, Micros};
use tollbook_state::{ChangedRows, State, Topic};

use crate::batch::{CommandQueue, Committing};
use crate::change_feed::{ChangeFeed, ChangePublisher};
use crate::error::CommitError;
use crate::members::Members;
use crate::options::WallClock;
use crate::state::{Progress, SharedState, read_shared_state};
use crate::stored_state::StoredState;

/// Timeout for applying entries up to the leader's read index.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(5);

/// A handle for reading this node's state and committing commands. Clones share the replica.
#[derive(Clone)]
pub struct Replica {
    queue: CommandQueue,
    state: SharedState,
    stored: StoredState,
    progress: watch::Receiver<Progress>,
    changes: ChangePublisher,
    pub(crate) members: Members,
    clock: WallClock,
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica")
            .field("progress", &*self.progress.borrow())
            .finish_non_exhaustive()
    }
}

impl Replica {
    pub(crate) fn new(
        queue: CommandQueue,
        state: SharedState,
        stored: StoredState,
        applied: (watch::Receiver<Progress>, ChangePublisher),
        members: Members,
        clock: WallClock,
    ) -> Self {
        let (progress, changes) = applied;
        Self { queue, state, stored, progress, changes, members, clock }
    }

    /// Commits a command. The future resolves when its entry is on a quorum's disks and applied
    /// locally. See [`CommitError`] for which errors guarantee that it was not committed.
    pub fn commit(&self, command: &Command) -> Committing {
        self.commit_owned(command.clone())
    }

    /// Like [`Self::commit`], without a copy of the command.
    pub fn commit_owned(&self, command: Command) -> Committing {
        // Apply skips the whole batch of a command that is too new, with the calls in it.
        let needed = command.version();
        if needed > MIN_SERVING_VERSION
            && let cluster = self.read(State::version)
            && needed > cluster
        {
            return Committing::rejected(Rejection::Version { command: needed, cluster });
        }
        self.queue.commit(command)
    }

    /// Reads a few rows, as a call does. This blocks apply. For anything else, use [`Self::copy`].
    pub fn read<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        read_shared_state(&self.state, look)
    }

    /// A number that changes with every entry that [changes the
    /// configuration](tollbook_state::Effects::changes_configuration), before the entry is
    /// acknowledged. It takes no lock. Within [`Self::read`], it is that of the state being read.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.state.configuration_changes()
    }

    /// Likewise for the processes and sessions that serve callers.
    #[must_use]
    pub fn holder_generation(&self) -> u64 {
        self.state.holder_changes()
    }

    /// The time of the last applied entry. It takes no lock.
    #[must_use]
    pub fn applied_time(&self) -> Micros {
        self.state.time()
    }

    /// The present state, which can be read for any time without delaying a call. A copy takes
    /// microseconds, and holds on to the rows that change while it exists.
    #[must_use]
    pub fn copy(&self) -> State {
        self.read(State::clone)
    }

    /// A [copy](Self::copy), with the result of [`State::take_changed_rows`] at the same entry.
    #[must_use]
    pub fn copy_with_changes(&self) -> (State, Option<ChangedRows>) {
        // An entry that is being applied to a copy will bring these rows back, which does no harm.
        let mut state = self.state.write();
        let changed = state.take_changed_rows();
        (state.clone(), changed)
    }

    /// Ends the work that [`Self::copy_with_changes`] has begun.
    pub fn stop_noting_rows(&self) {
        self.state.write().stop_noting_rows();
    }

    /// Like [`Self::read`], on a [copy](Self::copy).
    pub fn read_copy<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.copy())
    }

    /// The state on disk, which also has the keys of past days.
    #[must_use]
    pub const fn stored(&self) -> &StoredState {
        &self.stored
    }

    /// Subscribes to the last applied position.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<Progress> {
        self.progress.clone()
    }

    /// Subscribes a background task to the later changes of some topics.
    #[must_use]
    pub fn changes(&self, is_wanted: fn(&Topic) -> bool) -> ChangeFeed {
        self.changes.subscribe(is_wanted)
    }

    /// Subscribes to the later changes of [`Topic::Locks`].
    #[must_use]
    pub fn lock_changes(&self) -> watch::Receiver<()> {
        self.changes.locks()
    }

    /// The time that an entry proposed now would get.
    #[must_use]
    pub fn now(&self) -> Micros {
        (self.clock)()
    }

    /// Waits until this node has applied everything committed before the call, so that a following
    /// [`Replica::read`] is linearizable. Needs a leader with a quorum.
    pub async fn catch_up(&self) -> Result<(), CommitError> {
        let index = self.members.read_index().await?;
        let mut progress = self.progress.clone();
        let applied = progress.wait_for(|progress| progress.index >= index);
        match tokio::time::timeout(CATCH_UP_WITHIN, applied).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(CommitError::Stopping),
            // This node has lost contact since the leader responded.
            Err(_) => Err(CommitError::NoLeader),
        }
    }
}
