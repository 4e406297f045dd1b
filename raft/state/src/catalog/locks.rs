//! Locks.

use super::rules::ApprovalClass::{Immediate, Routine, WaitsFrom};
use super::rules::{ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules};
use crate::State;
use crate::audit::baseline_cursor::BaselineCursor;
use crate::command::TwoPersonMode::Loosens;
use crate::command::{LockCommand, LockId, TeamObject};
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

impl<'a> ChangeRules<'a> for &'a LockCommand {
    fn approval(&self, state: &State) -> ApprovalClass {
        match self {
            LockCommand::Add { .. }
            | LockCommand::AddForName { .. }
            | LockCommand::Restore { .. } => Immediate,
            LockCommand::SetEnd { id, until, .. } => {
                let old = state.locks.get(*id).and_then(|lock| lock.terms.until);
                let ends_sooner = until.is_some_and(|new| old.is_none_or(|old| new < old));
                WaitsFrom(Loosens).unless(!ends_sooner)
            }
            LockCommand::Remove { .. } => WaitsFrom(Loosens),
            LockCommand::BreakGlass { .. } => Routine,
        }
    }

    fn team_scope(&self, team: &mut TeamCheck<'_>) -> TeamCheckResult {
        match self {
            LockCommand::Add { actor, terms } | LockCommand::AddForName { actor, terms, .. } => {
                team.claim(actor, TeamObject::Lock(terms.id));
                let is_own = terms.target.server.is_some_and(|id| team.server(id).is_ok());
                if is_own { Ok(()) } else { Err(TeamFault::LockServer) }
            }
            LockCommand::SetEnd { id, .. } | LockCommand::Remove { id, .. } => team.lock(*id),
            LockCommand::BreakGlass { .. } | LockCommand::Restore { .. } => Err(TeamFault::Central),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match self {
            LockCommand::Add { .. }
            | LockCommand::AddForName { .. }
            | LockCommand::Restore { .. }
            | LockCommand::SetEnd { .. }
            | LockCommand::Remove { .. }
            | LockCommand::BreakGlass { .. } => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

/// No configuration file has locks, so an incident makes no plan stale.
pub(super) const LOCK: KindRules = KindRules {
    digest: None,
    baseline: BaselinePart::Paged(|state| {
        state.locks.any().then_some(BaselineCursor::Lock(LockId(0)))
    }),
    has_managed: None,
};
