//! What is left to do after a restore or a recovery. Their output and `status` say the same.

use tollbook_api::Diagnosis;
use tollbook_state::command::LockSource;
use tollbook_state::{Micros, State};

/// The steps that follow the start of the first node.
#[must_use]
pub fn next_steps(nodes: usize, is_locked: bool) -> Vec<String> {
    let add_nodes = "add nodes, each with an empty data directory and a token from `tollbook \
                     cluster token`";
    let review = "review `tollbook lock list`, and repeat the changes that were lost, with one \
                  `tollbook apply` of your configuration or by hand";
    let unlock = "remove each lock that the restore or the recovery has placed, with \
                  `tollbook lock remove`";
    let steps = [(nodes == 1, add_nodes), (is_locked, review), (is_locked, unlock)];
    steps.into_iter().filter(|(is_due, _)| *is_due).map(|(_, step)| step.to_owned()).collect()
}

pub(super) fn check(state: &State, now: Micros) -> Option<Diagnosis> {
    state.locks(now).find(|lock| lock.terms.source == LockSource::Recovery)?;
    let steps = next_steps(state.members().nodes.len(), true).join("; then ");
    let message = format!("calls are locked since a restore or a recovery; {steps}");
    Some(Diagnosis::warning("recovery", message))
}
