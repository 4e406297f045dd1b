//! Applies commands to a copy of the state, to see what they would touch. Previews and the basis of
//! a request come from this, so neither can leave out a side effect.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::objects::{self, NamedObject};
use crate::State;
use crate::audit::entry::{Entry, EntryMeta};
use crate::command::Command;
use crate::effects::CommandResult;

/// A copy of the state on which commands are tried one after the other.
#[derive(Debug)]
pub struct ChangeTrial<'a> {
    state: State,
    /// The team for which they are applied.
    team: Option<&'a str>,
}

/// What one command has done in a trial.
#[derive(Debug)]
pub struct TrialStep {
    pub before: State,
    pub changed: BTreeSet<NamedObject>,
    pub failures: Vec<CommandResult>,
}

impl<'a> ChangeTrial<'a> {
    #[must_use]
    pub fn new(state: &State, team: Option<&'a str>) -> Self {
        Self { state: state.clone(), team }
    }

    /// The state after the commands so far.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// Applies commands without their approval. One that fails changes nothing, and the others
    /// still run: a plan is tried before the keys that it needs are created.
    pub fn apply(&mut self, commands: &[Command]) -> TrialStep {
        let before = self.state.clone();
        let meta = EntryMeta { term: 0, log_index: 0, node: 0, stamp: None };
        let mut entry = Entry::new(meta, before.now());
        let mut failures = Vec::new();
        for command in commands {
            failures.extend(self.state.apply_step(&mut entry, self.team, command.clone()).err());
        }
        let changed = objects::changed(&before, &self.state, &entry.dirty);
        TrialStep { before, changed, failures }
    }
}
