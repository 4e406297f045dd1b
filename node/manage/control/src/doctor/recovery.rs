//! What is left to do after a restore, a recovery or a rollback.

use tollbook_api::Diagnosis;
use tollbook_base::times::time;
use tollbook_state::command::LockSource;
use tollbook_state::{KnownLoss, Micros, State};

use crate::audit_log::rollback::lost_range;

/// The steps that follow the start of the first node.
#[must_use]
pub fn next_steps(nodes: usize) -> Vec<String> {
    let add_nodes = "add nodes, each with an empty data directory and a token from `tollbook \
                     cluster token`";
    let review = "review `tollbook lock list`, and repeat the changes that were lost, with one \
                  `tollbook apply` of your configuration or by hand";
    let unlock = "remove each lock that the restore or the recovery has placed, with \
                  `tollbook lock remove`";
    let steps = [add_nodes, review, unlock].into_iter().skip(usize::from(nodes != 1));
    steps.map(str::to_owned).collect()
}

pub(super) fn check(state: &State, now: Micros) -> Vec<Diagnosis> {
    let mut found = Vec::from_iter(state.recovery.losses().iter().filter_map(check_loss));
    let is_of_loss = |id| state.recovery.losses().iter().any(|known| known.lock == Some(id));
    let mut locks = state.locks.active(now).map(|lock| &lock.terms);
    if locks.any(|lock| lock.source == LockSource::Recovery && !is_of_loss(lock.id)) {
        let steps = next_steps(state.cluster.members().nodes.len()).join("; then ");
        let message = format!("calls are locked since a restore or a recovery; {steps}");
        found.push(Diagnosis::warning("recovery", message));
    }
    found.extend(state.recovery.lost_marks(now).map(|(name, until)| {
        let message = format!(
            "the marks `{name}` were lost in a restore or a recovery, so the rules that test them \
             deny until {}; to accept that earlier calls can be repeated, run `tollbook policy \
             reset-mark {name}`",
            time(until)
        );
        Diagnosis::warning("marks", message)
    }));
    found
}

fn check_loss(known: &KnownLoss) -> Option<Diagnosis> {
    let message = format!(
        "all calls are locked, because the cluster was rolled back: it lacks {} of its archive, \
         and so their quota usage, marks and revocations. To get them back, restore a new cluster \
         with `tollbook archive restore`. To go on without them, read them with `tollbook archive \
         download FOLDER --config FILE`, repeat their changes, and accept the loss with `tollbook \
         lock remove {}`",
        lost_range(&known.loss),
        known.lock?
    );
    Some(Diagnosis::error("rollback", message))
}
