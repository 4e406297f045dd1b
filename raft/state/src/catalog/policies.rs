//! Policies and their shadows.

use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::{Immediate, WaitsFrom};
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules, ManagedName,
};
use crate::State;
use crate::audit::baseline_cursor::BaselineCursor;
use crate::codec::encode;
use crate::command::TwoPersonMode::{Everything, Loosens};
use crate::command::{PolicyPut, STALE_CHANGES, TeamObject};
use crate::teams::check::{TeamCheck, TeamCheckResult};

#[derive(Clone, Copy, Debug)]
pub enum PolicyChange<'a> {
    Put(&'a PolicyPut),
    Remove(&'a str),
    PutShadow { name: &'a str, text: &'a str },
    RemoveShadow(&'a str),
}

impl<'a> ChangeRules<'a> for PolicyChange<'a> {
    fn approval(&self, state: &State) -> ApprovalClass {
        match *self {
            // Only a proposal can say that a revision is stricter.
            Self::Put(put) => WaitsFrom(Loosens).unless(state.policies.is_active(put)),
            Self::Remove(_) => Immediate,
            Self::PutShadow { .. } | Self::RemoveShadow(_) => WaitsFrom(Everything),
        }
    }

    fn team_scope(&self, team: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Put(put) => team.put(&put.actor, TeamObject::Policy(put.name.clone()), &put.name),
            Self::Remove(name) | Self::PutShadow { name, .. } | Self::RemoveShadow(name) => {
                team.policy(name)
            }
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Put(put) => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Named(ObjectKind::Policy, &put.name)),
            },
            Self::PutShadow { name, .. } => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Named(ObjectKind::Shadow, name)),
            },
            Self::Remove(_) | Self::RemoveShadow(_) => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

pub(super) const POLICY: KindRules = KindRules {
    digest: Some(|state| {
        state
            .policies
            .iter()
            .map(|policy| encode(&("policy", &policy.name, policy.digest)))
            .collect()
    }),
    baseline: BaselinePart::Paged(|_| Some(BaselineCursor::Policy(String::new(), 0))),
    has_managed: Some(|state, name| state.policies.get(name).is_some()),
};

/// A baseline describes it with its policy.
pub(super) const SHADOW: KindRules = KindRules {
    digest: Some(|state| {
        if state.version() < STALE_CHANGES {
            return Vec::new();
        }
        state
            .shadows
            .iter()
            .map(|shadow| encode(&("shadow", &shadow.name, shadow.digest)))
            .collect()
    }),
    baseline: BaselinePart::Absent,
    has_managed: Some(|state, name| state.shadows.get(name).is_some()),
};
