//! Replicated settings, except for two-person approval.

use alloc::vec::Vec;

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::WaitsFrom;
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules, ManagedName,
};
use crate::State;
use crate::codec::encode;
use crate::command::CaptureSetting;
use crate::command::TwoPersonMode::Everything;
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

#[derive(Clone, Copy, Debug)]
pub enum SettingChange {
    Capture(CaptureSetting),
    /// In microseconds.
    Retention(Option<u64>),
}

impl<'a> ChangeRules<'a> for SettingChange {
    fn approval(&self, _: &State) -> ApprovalClass {
        match *self {
            Self::Capture(_) | Self::Retention(_) => WaitsFrom(Everything),
        }
    }

    fn team_scope(&self, _: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Capture(_) | Self::Retention(_) => Err(TeamFault::Central),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Capture(_) => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Setting(ObjectKind::Capture)),
            },
            Self::Retention(_) => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Setting(ObjectKind::Retention)),
            },
        }
    }
}

/// It is in the digest of the two-person setting.
pub(super) const CAPTURE: KindRules = KindRules {
    digest: None,
    baseline: BaselinePart::Whole(State::baseline_capture),
    has_managed: None,
};

pub(super) const RETENTION: KindRules = KindRules {
    digest: Some(|state| {
        Vec::from_iter(state.settings.retention_us().map(|micros| encode(&("retention", micros))))
    }),
    baseline: BaselinePart::Whole(State::baseline_retention),
    has_managed: None,
};
