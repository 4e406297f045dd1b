//! The SCIM setting, provisioned users and groups, and suspensions.

use alloc::string::String;

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::{Routine, WaitsFrom};
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules, ManagedName,
};
use crate::State;
use crate::audit::baseline_cursor::BaselineCursor;
use crate::codec::encode;
use crate::command::ScimCommand;
use crate::command::TwoPersonMode::Everything;
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

impl<'a> ChangeRules<'a> for &'a ScimCommand {
    fn approval(&self, _: &State) -> ApprovalClass {
        if self.is_from_provider() { Routine } else { WaitsFrom(Everything) }
    }

    fn team_scope(&self, _: &mut TeamCheck<'_>) -> TeamCheckResult {
        match self {
            ScimCommand::Configure { .. }
            | ScimCommand::TokenPut { .. }
            | ScimCommand::Forget { .. }
            | ScimCommand::Restore(_)
            | ScimCommand::UserPut { .. }
            | ScimCommand::UserDelete(_)
            | ScimCommand::GroupPut { .. }
            | ScimCommand::GroupDelete(_)
            | ScimCommand::Refuse(_) => Err(TeamFault::Central),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match self {
            ScimCommand::Configure { .. } => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Setting(ObjectKind::Scim)),
            },
            ScimCommand::TokenPut { .. }
            | ScimCommand::Forget { .. }
            | ScimCommand::Restore(_)
            | ScimCommand::UserPut { .. }
            | ScimCommand::UserDelete(_)
            | ScimCommand::GroupPut { .. }
            | ScimCommand::GroupDelete(_)
            | ScimCommand::Refuse(_) => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

pub(super) const SCIM: KindRules = KindRules {
    digest: Some(|state| {
        let setting = state.scim.setting().into_iter();
        setting.map(|setting| encode(&("scim", setting.is_enabled, &setting.groups))).collect()
    }),
    baseline: BaselinePart::Whole(State::baseline_scim),
    has_managed: None,
};

pub(super) const SUSPENSION: KindRules = KindRules {
    digest: None,
    baseline: BaselinePart::Paged(|state| {
        state.scim.has_suspensions().then(|| BaselineCursor::Suspension(String::new()))
    }),
    has_managed: None,
};
