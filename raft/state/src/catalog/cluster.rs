//! The cluster's members, and the work of its nodes.

use super::rules::ApprovalClass::{Routine, WaitsFrom};
use super::rules::{ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules};
use crate::State;
use crate::command::JoinTokenPut;
use crate::command::TwoPersonMode::{Everything, Loosens};
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

#[derive(Clone, Copy, Debug)]
pub enum ClusterChange<'a> {
    /// A call, a sign-in, or a node's own work.
    Routine,
    JoinToken(&'a JoinTokenPut),
    /// A step that only a restore or a recovery takes, and that could widen access otherwise.
    Restore,
    /// Accepts the loss of the marks with this name.
    MarkReset(&'a str),
}

impl<'a> ChangeRules<'a> for ClusterChange<'a> {
    fn approval(&self, _: &State) -> ApprovalClass {
        match *self {
            Self::Routine => Routine,
            Self::JoinToken(_) | Self::Restore => WaitsFrom(Everything),
            Self::MarkReset(_) => WaitsFrom(Loosens),
        }
    }

    fn team_scope(&self, _: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Routine | Self::JoinToken(_) | Self::Restore | Self::MarkReset(_) => {
                Err(TeamFault::Central)
            }
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Routine | Self::JoinToken(_) | Self::Restore | Self::MarkReset(_) => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

/// Members and keys have records of other kinds.
pub(super) const CLUSTER: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };
