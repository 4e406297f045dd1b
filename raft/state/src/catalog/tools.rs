//! Pinned tool definitions.

use alloc::string::String;

use super::rules::ApprovalClass::WaitsFrom;
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules, ManagedName,
};
use crate::State;
use crate::audit::baseline_cursor::{BaselineCursor, FIRST_SERVER};
use crate::command::TwoPersonMode::Everything;
use crate::command::{ServerId, ToolHashes};
use crate::teams::check::{TeamCheck, TeamCheckResult};

#[derive(Clone, Copy, Debug)]
pub enum ToolChange<'a> {
    /// Accepts the quarantined tools with these names, or all if there are no names.
    Accept(ServerId, &'a [String]),
    AcceptDefinitions(ServerId, &'a [[u8; 32]]),
    Pin(ServerId, &'a ToolHashes),
    Reject(ServerId, &'a [u8; 32]),
}

impl<'a> ChangeRules<'a> for ToolChange<'a> {
    fn approval(&self, _: &State) -> ApprovalClass {
        match *self {
            Self::Accept(..) | Self::AcceptDefinitions(..) | Self::Pin(..) | Self::Reject(..) => {
                WaitsFrom(Everything)
            }
        }
    }

    fn team_scope(&self, team: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Accept(server, _)
            | Self::AcceptDefinitions(server, _)
            | Self::Pin(server, _)
            | Self::Reject(server, _) => team.server(server),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Accept(..) | Self::AcceptDefinitions(..) => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
            Self::Pin(server, _) => Consequences {
                user: None,
                gives: None,
                voids_approvals: true,
                managed: Some(ManagedName::Server(server)),
            },
            Self::Reject(..) => {
                Consequences { user: None, gives: None, voids_approvals: true, managed: None }
            }
        }
    }
}

/// A server's digest counts the decisions on its tools.
pub(super) const TOOL: KindRules = KindRules {
    digest: None,
    baseline: BaselinePart::Paged(|_| Some(BaselineCursor::Tool(FIRST_SERVER, String::new()))),
    has_managed: None,
};
