//! Access reviews.

use super::rules::ApprovalClass::Routine;
use super::rules::{ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules};
use crate::State;
use crate::command::{ReviewDecision, ReviewSummary, ReviewedAccess};
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult, allowed_if};

#[derive(Clone, Copy, Debug)]
pub enum ReviewChange<'a> {
    Decide(&'a ReviewDecision),
    Totals(&'a ReviewSummary),
}

impl<'a> ChangeRules<'a> for ReviewChange<'a> {
    fn approval(&self, _: &State) -> ApprovalClass {
        match *self {
            Self::Decide(_) | Self::Totals(_) => Routine,
        }
    }

    fn team_scope(&self, team: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Decide(decision) => {
                team.may_name(&decision.review)?;
                if let ReviewedAccess::Grant(id) = &decision.access {
                    allowed_if(team.has_part_of(id))
                } else if let ReviewedAccess::SsoRule { policy: Some(name), .. } = &decision.access
                {
                    team.policy(name)
                } else {
                    Err(TeamFault::Central)
                }
            }
            Self::Totals(summary) => team.may_name(&summary.review),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Decide(_) | Self::Totals(_) => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

/// A review is only in the audit log.
pub(super) const REVIEW: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };
