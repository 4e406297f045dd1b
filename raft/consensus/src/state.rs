//! Shared read access to the state and its last applied position.

use std::sync::Arc;

use parking_lot::RwLock;

use tollbook_state::State;

/// The state, with many readers and the state machine as its only writer.
pub(crate) type SharedState = Arc<RwLock<State>>;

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
