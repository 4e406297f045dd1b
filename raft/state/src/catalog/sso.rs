//! The SSO rules, and sign-ins.

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::WaitsFrom;
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, GivenPolicies, KindRules, ManagedName,
};
use crate::State;
use crate::command::TwoPersonMode::Everything;
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult, allowed_if};

#[derive(Clone, Copy, Debug)]
pub enum SsoChange<'a> {
    Rules(&'a str),
    TeamRules { team: &'a str, rules: &'a str },
}

impl<'a> ChangeRules<'a> for SsoChange<'a> {
    fn approval(&self, _: &State) -> ApprovalClass {
        match *self {
            Self::Rules(_) | Self::TeamRules { .. } => WaitsFrom(Everything),
        }
    }

    fn team_scope(&self, team: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Rules(_) => Err(TeamFault::Central),
            Self::TeamRules { team: owner, .. } => allowed_if(owner == team.name),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Rules(text) => Consequences {
                user: None,
                gives: Some(GivenPolicies::InSsoRules(text)),
                voids_approvals: false,
                managed: Some(ManagedName::CentralSsoRules),
            },
            Self::TeamRules { team, rules } => Consequences {
                user: None,
                gives: Some(GivenPolicies::InTeamRules(rules)),
                voids_approvals: false,
                managed: Some(ManagedName::Named(ObjectKind::SsoRules, team)),
            },
        }
    }
}

/// Their revision is in the digest of the two-person setting.
pub(super) const SSO_RULES: KindRules = KindRules {
    digest: None,
    baseline: BaselinePart::Whole(State::baseline_sso_rules),
    has_managed: Some(|state, name| state.teams.contains(name)),
};

/// Sign-ins are no configuration.
pub(super) const SIGN_IN: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };
