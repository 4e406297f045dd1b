//! Shared read access to the state and its last applied position.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;

use tollbook_state::{Effects, Micros, State};

pub(crate) type SharedState = Arc<LockedState>;

/// The state, with many readers and the state machine as its only writer. The numbers beside it
/// tell a call without the lock whether what it has read earlier still holds.
#[derive(Debug)]
pub(crate) struct LockedState {
    state: RwLock<State>,
    configuration_changes: AtomicU64,
    holder_changes: AtomicU64,
    time: AtomicU64,
}

impl Deref for LockedState {
    type Target = RwLock<State>;

    fn deref(&self) -> &Self::Target {
        &self.state
    }
}

impl LockedState {
    pub(crate) fn new(state: State) -> Self {
        Self {
            time: AtomicU64::new(state.now().0),
            state: RwLock::new(state),
            configuration_changes: AtomicU64::new(0),
            holder_changes: AtomicU64::new(0),
        }
    }

    /// Call it before the write lock is released, so that a reader gets the numbers of its state.
    pub(crate) fn note_entry(&self, effects: &Effects) {
        self.note(effects.t, effects.changes_configuration, effects.changes_holders);
    }

    /// Likewise, for a state from a snapshot.
    pub(crate) fn note_replaced(&self, time: Micros) {
        self.note(time, true, true);
    }

    fn note(&self, time: Micros, changes_configuration: bool, changes_holders: bool) {
        self.time.store(time.0, Ordering::SeqCst);
        if changes_configuration {
            self.configuration_changes.fetch_add(1, Ordering::SeqCst);
        }
        if changes_holders {
            self.holder_changes.fetch_add(1, Ordering::SeqCst);
        }
    }

    pub(crate) fn configuration_changes(&self) -> u64 {
        self.configuration_changes.load(Ordering::SeqCst)
    }

    pub(crate) fn holder_changes(&self) -> u64 {
        self.holder_changes.load(Ordering::SeqCst)
    }

    pub(crate) fn time(&self) -> Micros {
        Micros(self.time.load(Ordering::SeqCst))
    }
}

/// How far this node has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Index of the newest applied entry.
    pub index: u64,
}

/// Reads the state under its lock, which blocks apply.
pub(crate) fn read_shared_state<T>(state: &SharedState, look: impl FnOnce(&State) -> T) -> T {
    look(&state.read())
}
