//! Shared read access to the state and its last applied position.

use std::sync::Arc;

use parking_lot::RwLock;

use tollbook_state::State;

/// The state that all read and one writes.
pub(crate) type SharedState = Arc<RwLock<State>>;

/// How far this node has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Index of the newest applied entry.
    pub index: u64,
}

/// Apply waits while somebody looks.
pub(crate) fn look_at<T>(state: &SharedState, look: impl FnOnce(&State) -> T) -> T {
    look(&state.read())
}
