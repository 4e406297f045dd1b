//! Applies commands to a copy of the state, to see what they would touch. Previews and the basis of
//! a request come from this, so neither can leave out a side effect.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use super::objects::{self, NamedObject};
use crate::State;
use crate::audit::entry::Entry;
use crate::catalog::StateChange;
use crate::command::Command;
use crate::effects::CommandResult;
use crate::rows::Row;
use crate::rows::tools::ApprovalStatus;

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
    entry: Entry,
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
        let mut entry = Entry::uncommitted(before.now());
        let mut failures = Vec::new();
        for command in commands {
            let consequences = StateChange::of(command).rules().consequences();
            entry.may_outdate_requests |= consequences.voids_approvals;
            failures.extend(self.state.apply_step(&mut entry, self.team, command.clone()).err());
        }
        let changed = objects::changed(&before, &self.state, &entry.dirty);
        TrialStep { before, changed, failures, entry }
    }

    /// Voids the requests for calls that the last step has outdated, and returns the ID and former
    /// status of each request that the step ends. An expired request has ended already.
    pub fn ended_requests(&mut self, step: &mut TrialStep) -> Vec<(String, ApprovalStatus)> {
        if step.entry.may_outdate_requests {
            self.state.void_requests_of_changed_rows(&mut step.entry);
        }
        let is_void =
            |id| self.state.requests.get(id).is_some_and(|it| it.status == ApprovalStatus::Void);
        let of_calls = step.entry.dirty.sorted().into_iter().filter_map(|row| {
            let Row::Request(id) = row else {
                return None;
            };
            let old = step.before.requests.get(id).filter(|old| step.before.now() < old.until)?;
            (is_void(id) && !old.is_in_use()).then(|| (id.clone(), old.status))
        });
        let keys = Vec::from_iter(step.changed.iter().map(NamedObject::key));
        let crossed = step.before.changes.iter().filter(|request| {
            let mut objects = request.basis.iter().map(|basis| &basis.objects);
            objects.any(|objects| keys.iter().any(|key| objects.contains_key(key)))
        });
        let crossed = crossed.filter(|request| request.status == ApprovalStatus::Waiting);
        let mut ended =
            Vec::from_iter(of_calls.chain(crossed.map(|it| (it.id.clone(), it.status))));
        ended.retain(|(_, it)| matches!(it, ApprovalStatus::Waiting | ApprovalStatus::Approved));
        ended
    }
}
