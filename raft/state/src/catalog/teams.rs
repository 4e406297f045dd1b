//! Teams, their objects, and guardrails.

use alloc::collections::BTreeSet;

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::WaitsFrom;
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules, ManagedName,
};
use crate::State;
use crate::audit::baseline_cursor::{BaselineCursor, TeamRow};
use crate::command::TwoPersonMode::{Always, Everything, Loosens};
use crate::command::{GuardrailScope, TeamObject, TeamReach};
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

#[derive(Clone, Copy, Debug)]
pub enum TeamChange<'a> {
    Put {
        name: &'a str,
        description: &'a str,
    },
    Remove(&'a str),
    Reach(&'a str, TeamReach),
    Move {
        objects: &'a [TeamObject],
        to: Option<&'a str>,
    },
    /// Replaces the places where the policy applies.
    Guardrail {
        policy: &'a str,
        scopes: &'a BTreeSet<GuardrailScope>,
    },
    Attach {
        policy: &'a str,
        scopes: &'a BTreeSet<GuardrailScope>,
    },
}

impl<'a> ChangeRules<'a> for TeamChange<'a> {
    fn approval(&self, state: &State) -> ApprovalClass {
        match *self {
            Self::Put { .. } | Self::Remove(_) | Self::Reach(..) => WaitsFrom(Everything),
            // A server can leave its team's guardrails behind.
            Self::Move { .. } => WaitsFrom(Loosens),
            Self::Guardrail { policy, scopes } => {
                WaitsFrom(if state.teams.detaches(policy, scopes) { Loosens } else { Always })
            }
            Self::Attach { .. } => WaitsFrom(Always),
        }
    }

    fn team_scope(&self, _: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Put { .. }
            | Self::Remove(_)
            | Self::Reach(..)
            | Self::Move { .. }
            | Self::Guardrail { .. }
            | Self::Attach { .. } => Err(TeamFault::Central),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Put { name, .. } | Self::Reach(name, _) => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Named(ObjectKind::Team, name)),
            },
            Self::Guardrail { policy, .. } | Self::Attach { policy, .. } => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Named(ObjectKind::Guardrails, policy)),
            },
            Self::Remove(_) | Self::Move { .. } => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

/// Its digest and its baseline also have the two kinds below, whose rows are in the same table.
pub(super) const TEAM: KindRules = KindRules {
    digest: Some(|state| state.teams.configuration(|user| !state.is_sso_role(user))),
    baseline: BaselinePart::Paged(|state| {
        let has_rows = state.teams.described_from(&TeamRow::FIRST).next().is_some();
        has_rows.then_some(BaselineCursor::Team(TeamRow::FIRST))
    }),
    has_managed: Some(|state, name| state.teams.contains(name)),
};

pub(super) const TEAM_OBJECT: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };

pub(super) const GUARDRAILS: KindRules = KindRules {
    digest: None,
    baseline: BaselinePart::Absent,
    has_managed: Some(|state, name| state.teams.is_guardrail(name)),
};
