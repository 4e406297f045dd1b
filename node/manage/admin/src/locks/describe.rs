//! Describes a change of a lock to its approver.

use tollbook_api::PlanAction::Change;
use tollbook_api::PlanItem;
use tollbook_base::times::time;
use tollbook_state::State;
use tollbook_state::command::{LockCommand, Micros};

use super::operations::shown;
use crate::declarative::items::{field_lines, item, unknown, weakening};

pub(crate) fn change(state: &State, command: &LockCommand) -> PlanItem {
    let terms = |id| {
        let lock = state.locks.get(id).map(|lock| field_lines(&shown(state, lock)));
        lock.unwrap_or_else(|| vec!["the lock has expired or was removed".to_owned()])
    };
    match *command {
        LockCommand::Remove { id, .. } => weakening(
            "lock",
            &id.to_string(),
            "the calls that it stops are evaluated again",
            terms(id),
        ),
        LockCommand::SetEnd { id, until, .. } => {
            let end = |until: Option<Micros>| until.map_or_else(|| "never".to_owned(), time);
            let details = [vec![format!("new expiry: {}", end(until))], terms(id)].concat();
            item(Change, "lock", &id.to_string(), details)
        }
        LockCommand::Add { .. }
        | LockCommand::AddForName { .. }
        | LockCommand::Restore { .. }
        | LockCommand::BreakGlass { .. } => unknown(),
    }
}
