//! The roles of administrators, approvers and auditors.

use alloc::string::String;

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::{Routine, WaitsFrom};
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, DigestParts, KindRules, ManagedName,
    NamedUser,
};
use crate::State;
use crate::audit::baseline_cursor::BaselineCursor;
use crate::codec::encode;
use crate::command::TwoPersonMode::Everything;
use crate::command::{FurtherRole, RoleAssignment, ScopedRole};
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

#[derive(Clone, Copy, Debug)]
pub enum RoleChange<'a> {
    Assign(&'a ScopedRole, &'a [FurtherRole]),
    /// Sets a role and its token, and keeps its servers and the user's further roles.
    Put {
        actor: &'a str,
        role: &'a RoleAssignment,
    },
    Remove(&'a str),
    /// What the SSO rules give or take at a sign-in.
    FromSso,
}

impl<'a> ChangeRules<'a> for RoleChange<'a> {
    fn approval(&self, state: &State) -> ApprovalClass {
        match *self {
            Self::Assign(..) => WaitsFrom(Everything),
            Self::Put { actor, role } => {
                let only_replaces_own_token = state.role_assignment_of(actor).is_some_and(|old| {
                    old.user == role.user && old.role == role.role && role.expires <= old.expires
                });
                WaitsFrom(Everything).unless(only_replaces_own_token)
            }
            // Without an assigned role, a user gets the one that the SSO rules give.
            Self::Remove(user) => {
                WaitsFrom(Everything).unless(!state.has_role_rules() || state.is_sso_role(user))
            }
            Self::FromSso => Routine,
        }
    }

    fn team_scope(&self, _: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Assign(..) | Self::Put { .. } | Self::Remove(_) | Self::FromSso => {
                Err(TeamFault::Central)
            }
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Assign(role, _) => Consequences {
                user: Some(NamedUser::Beneficiary(&role.staff.user)),
                gives: None,
                voids_approvals: true,
                managed: Some(ManagedName::Named(ObjectKind::Role, &role.staff.user)),
            },
            Self::Put { role, .. } => Consequences {
                user: Some(NamedUser::Beneficiary(&role.user)),
                gives: None,
                voids_approvals: true,
                managed: Some(ManagedName::Role(&role.user)),
            },
            Self::Remove(user) => Consequences {
                user: Some(NamedUser::Selected(user)),
                gives: None,
                voids_approvals: true,
                managed: None,
            },
            Self::FromSso => {
                Consequences { user: None, gives: None, voids_approvals: true, managed: None }
            }
        }
    }
}

pub(super) const ROLE: KindRules = KindRules {
    digest: Some(digest),
    baseline: BaselinePart::Paged(|_| Some(BaselineCursor::Role(String::new()))),
    has_managed: Some(|state, user| state.role_assignment_of(user).is_some()),
};

fn digest(state: &State) -> DigestParts {
    let assigned = state.roles.iter().filter(|role| !state.is_sso_role(&role.user));
    let assigned = assigned.map(|role| {
        let servers = state.role_servers(&role.user);
        encode(&("role", &role.user, role.role, role.expires.0, servers))
    });
    assigned.collect()
}
