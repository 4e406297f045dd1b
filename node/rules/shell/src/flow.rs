//! What is known about the shell at one point of a command line, whichever way led there.

use crate::paths::WorkingDirectories;
use crate::variables::KnownVariables;

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ShellState {
    pub(crate) directories: WorkingDirectories,
    pub(crate) variables: KnownVariables,
}

impl ShellState {
    /// Adds another way to the same point.
    pub(crate) fn add(&mut self, other: &Self) {
        self.directories.extend(other.directories.iter().cloned());
        self.variables.retain(|name, value| other.variables.get(name) == Some(value));
    }

    pub(crate) fn or(mut self, other: &Self) -> Self {
        self.add(other);
        self
    }
}

/// The state after a command, by its exit status.
pub(crate) struct StatesAfter {
    pub(crate) success: ShellState,
    pub(crate) failure: ShellState,
}

impl StatesAfter {
    pub(crate) fn both(state: ShellState) -> Self {
        Self { success: state.clone(), failure: state }
    }

    pub(crate) fn either(self) -> ShellState {
        self.success.or(&self.failure)
    }
}
