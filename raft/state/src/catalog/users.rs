//! Users, and their label counters.

use super::rules::ApprovalClass::{Immediate, WaitsFrom};
use super::rules::{ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules, NamedUser};
use crate::State;
use crate::audit::baseline_cursor::BaselineCursor;
use crate::command::TwoPersonMode::Everything;
use crate::command::{Account, USER_IDS, UserId};
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

#[derive(Clone, Copy, Debug)]
pub enum UserChange<'a> {
    Rename { from: &'a str, to: &'a str },
    Remove(&'a str),
    Allow(&'a str),
    ResetLabel { account: &'a Account, label: &'a str, reason: &'a str },
}

impl<'a> ChangeRules<'a> for UserChange<'a> {
    fn approval(&self, _: &State) -> ApprovalClass {
        match *self {
            Self::Rename { .. } | Self::Allow(_) | Self::ResetLabel { .. } => WaitsFrom(Everything),
            Self::Remove(_) => Immediate,
        }
    }

    fn team_scope(&self, _: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Rename { .. } | Self::Remove(_) | Self::Allow(_) | Self::ResetLabel { .. } => {
                Err(TeamFault::Central)
            }
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Rename { from: user, .. } | Self::Remove(user) => Consequences {
                user: Some(NamedUser::Selected(user)),
                gives: None,
                voids_approvals: true,
                managed: None,
            },
            Self::Allow(user) => Consequences {
                user: Some(NamedUser::Selected(user)),
                gives: None,
                voids_approvals: false,
                managed: None,
            },
            Self::ResetLabel { account: Account::Owner(user), .. } => Consequences {
                user: Some(NamedUser::Selected(user)),
                gives: None,
                voids_approvals: false,
                managed: None,
            },
            Self::ResetLabel { .. } => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

pub(super) const USER: KindRules = KindRules {
    digest: None,
    baseline: BaselinePart::Paged(|state| {
        (state.version() >= USER_IDS).then_some(BaselineCursor::User(UserId(0)))
    }),
    has_managed: None,
};

/// Label counters change with calls.
pub(super) const LABEL: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };
