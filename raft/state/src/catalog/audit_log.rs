//! Reading, erasing and pruning the audit log, and legal holds.

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::{Routine, WaitsFrom};
use super::rules::{ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules};
use crate::State;
use crate::audit::describe::BaselineObject;
use crate::command::TwoPersonMode::Everything;
use crate::command::{GrantId, LegalHold, Micros, UserId};
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

#[derive(Clone, Copy, Debug)]
pub enum AuditLogChange<'a> {
    Read,
    EraseDay {
        grant: GrantId,
        day: u32,
    },
    EraseUser {
        user: UserId,
        from: u32,
        to: u32,
    },
    Prune {
        before: u64,
        since: Option<Micros>,
        /// The reason for pruning records that an export has not received.
        unexported: Option<&'a str>,
    },
    PutHold(&'a LegalHold),
    RemoveHold(&'a str),
}

impl<'a> ChangeRules<'a> for AuditLogChange<'a> {
    fn approval(&self, _: &State) -> ApprovalClass {
        match *self {
            Self::Read => Routine,
            Self::EraseDay { .. }
            | Self::EraseUser { .. }
            | Self::Prune { .. }
            | Self::PutHold(_)
            | Self::RemoveHold(_) => WaitsFrom(Everything),
        }
    }

    fn team_scope(&self, _: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Read => Ok(()),
            Self::EraseDay { .. }
            | Self::EraseUser { .. }
            | Self::Prune { .. }
            | Self::PutHold(_)
            | Self::RemoveHold(_) => Err(TeamFault::Central),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Read
            | Self::EraseDay { .. }
            | Self::EraseUser { .. }
            | Self::Prune { .. }
            | Self::PutHold(_)
            | Self::RemoveHold(_) => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

pub(super) const HOLD: KindRules = KindRules {
    digest: None,
    baseline: BaselinePart::Whole(|state, entry| {
        for name in state.legal_holds.iter().map(|it| &it.name) {
            state.describe(
                entry,
                BaselineObject::named(ObjectKind::Hold, name),
                0,
                &state.legal_holds.fields(name),
            );
        }
    }),
    has_managed: None,
};
