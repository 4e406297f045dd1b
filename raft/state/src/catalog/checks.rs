//! External checks.

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::{Immediate, WaitsFrom};
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules, ManagedName,
};
use crate::State;
use crate::audit::describe::BaselineObject;
use crate::codec::encode;
use crate::command::CheckCommand;
use crate::command::TwoPersonMode::Loosens;
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

impl<'a> ChangeRules<'a> for &'a CheckCommand {
    fn approval(&self, state: &State) -> ApprovalClass {
        match self {
            CheckCommand::Put { .. } => {
                WaitsFrom(Loosens).unless(state.checks.is_narrowed_by(self))
            }
            // The calls that need it are then denied.
            CheckCommand::Remove { .. } => Immediate,
        }
    }

    fn team_scope(&self, _: &mut TeamCheck<'_>) -> TeamCheckResult {
        match self {
            CheckCommand::Put { .. } | CheckCommand::Remove { .. } => Err(TeamFault::Central),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match self {
            CheckCommand::Put { name, .. } => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Named(ObjectKind::Check, name)),
            },
            CheckCommand::Remove { .. } => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

pub(super) const CHECK: KindRules = KindRules {
    digest: Some(|state| {
        state.checks.iter().map(|check| encode(&("check", check.revision))).collect()
    }),
    baseline: BaselinePart::Whole(|state, entry| {
        for name in state.checks.iter().map(|it| &it.name) {
            state.describe(
                entry,
                BaselineObject::named(ObjectKind::Check, name),
                0,
                &state.checks.fields(name),
            );
        }
    }),
    has_managed: Some(|state, name| state.checks.get(name).is_some()),
};
