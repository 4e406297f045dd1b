//! Destinations for audit events, notifications and checkpoints.

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::WaitsFrom;
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules, ManagedName,
};
use crate::State;
use crate::audit::describe::BaselineObject;
use crate::codec::encode;
use crate::command::DestinationSettings;
use crate::command::TwoPersonMode::Everything;
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

#[derive(Clone, Copy, Debug)]
pub enum DestinationChange<'a> {
    Put { name: &'a str, settings: &'a DestinationSettings, skips_existing: bool },
    Remove(&'a str),
}

impl<'a> ChangeRules<'a> for DestinationChange<'a> {
    fn approval(&self, _: &State) -> ApprovalClass {
        match *self {
            // A removal blinds those who watch the gateway.
            Self::Put { .. } | Self::Remove(_) => WaitsFrom(Everything),
        }
    }

    fn team_scope(&self, _: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Put { .. } | Self::Remove(_) => Err(TeamFault::Central),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Put { name, .. } => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Named(ObjectKind::Destination, name)),
            },
            Self::Remove(_) => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

pub(super) const DESTINATION: KindRules = KindRules {
    digest: Some(|state| {
        let all = state.destinations.iter();
        all.map(|destination| encode(&("destination", destination.revision))).collect()
    }),
    baseline: BaselinePart::Whole(|state, entry| {
        for name in state.destinations.iter().map(|it| &it.name) {
            let object = BaselineObject::named(ObjectKind::Destination, name);
            state.describe(entry, object, 0, &state.destinations.fields(name));
        }
    }),
    has_managed: Some(|state, name| state.destinations.get(name).is_some()),
};
