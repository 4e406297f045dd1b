//! Sets of known values, and marks.

use alloc::vec::Vec;

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::{Immediate, WaitsFrom};
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, DigestParts, KindRules, ManagedName,
};
use crate::State;
use crate::audit::baseline_cursor::BaselineCursor;
use crate::codec::encode;
use crate::command::TwoPersonMode::Loosens;
use crate::command::{SealedValues, SetHolder, ValueHash};
use crate::errors::TeamFault;
use crate::known::table::FIRST_VALUE;
use crate::teams::check::{TeamCheck, TeamCheckResult};

#[derive(Clone, Copy, Debug)]
pub enum SetChange<'a> {
    Add(&'a SealedValues),
    Remove { holder: SetHolder, set: &'a str, values: &'a [ValueHash] },
    ResetSupplied(SetHolder),
    RestoreSupplied,
}

impl<'a> ChangeRules<'a> for SetChange<'a> {
    fn approval(&self, _: &State) -> ApprovalClass {
        match *self {
            Self::Add(_) | Self::ResetSupplied(_) | Self::RestoreSupplied => WaitsFrom(Loosens),
            Self::Remove { .. } => Immediate,
        }
    }

    fn team_scope(&self, team: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Add(values) => team.set(&values.set),
            Self::Remove { set, .. } => team.set(set),
            Self::ResetSupplied(_) | Self::RestoreSupplied => Err(TeamFault::Central),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Add(values) => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Named(ObjectKind::Set, &values.set)),
            },
            Self::Remove { set, .. } => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Named(ObjectKind::Set, set)),
            },
            Self::ResetSupplied(_) | Self::RestoreSupplied => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

pub(super) const SET: KindRules = KindRules {
    digest: Some(digest),
    baseline: BaselinePart::Paged(|state| {
        (!state.known.is_empty()).then_some(BaselineCursor::Value(FIRST_VALUE))
    }),
    has_managed: Some(|state, name| !state.known.values_of(SetHolder::Shared, name).is_empty()),
};

/// Marks change with calls.
pub(super) const MARK: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };

fn digest(state: &State) -> DigestParts {
    let sets = state.known.sets_of(SetHolder::Shared).map(|(name, values)| {
        let values = values.iter().map(|(hash, value)| (hash, value.until.map(|time| time.0)));
        encode(&("set", name, Vec::from_iter(values)))
    });
    sets.collect()
}
