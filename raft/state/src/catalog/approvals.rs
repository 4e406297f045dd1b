//! Proposals, decisions on requests, one-time links and the two-person setting.

use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::actions::ObjectKind;

use super::policies::PolicyChange;
use super::rules::ApprovalClass::{Routine, WaitsFrom};
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules, ManagedName,
};
use crate::State;
use crate::audit::describe::BaselineObject;
use crate::codec::encode;
use crate::command::TwoPersonMode::{Everything, Never};
use crate::command::{ChangeKind, ProposedChange, SealedValues, TicketHolder};
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult, allowed_if};

#[derive(Clone, Copy, Debug)]
pub enum ApprovalChange<'a> {
    Propose {
        id: &'a str,
        change: &'a ProposedChange,
        kind: ChangeKind,
        /// The objects that a plan's basis covers; `None` for the whole configuration.
        read: Option<&'a [String]>,
    },
    /// Approves or rejects a request, and perhaps remembers the values of its call.
    Decide {
        request: &'a str,
        remembered: &'a [SealedValues],
    },
    /// Approves a request with a reason.
    Approve(&'a str),
    BreakGlass,
    Link(&'a TicketHolder),
}

impl<'a> ChangeRules<'a> for ApprovalChange<'a> {
    fn approval(&self, state: &State) -> ApprovalClass {
        match *self {
            // An author can ask for approval in any mode.
            Self::Propose { change, kind, .. } => {
                WaitsFrom(Never).unless(!state.change_waits(change, kind))
            }
            Self::Decide { .. } | Self::Approve(_) | Self::Link(TicketHolder::User(_)) => Routine,
            // The one exception to two-person control. It is always recorded with its reason.
            Self::BreakGlass => Routine,
            Self::Link(TicketHolder::Grant(_) | TicketHolder::Role(..)) => WaitsFrom(Everything),
        }
    }

    fn team_scope(&self, team: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Propose { change: ProposedChange::Policy(put), .. } => {
                PolicyChange::Put(put).team_scope(team)
            }
            Self::Decide { request, remembered } => {
                remembered.iter().try_for_each(|values| team.set(&values.set))?;
                team.request(request)
            }
            Self::Approve(request) => team.request(request),
            // The owner of a grant collects its token through SSO, and never by a link.
            Self::Link(TicketHolder::Grant(id)) => {
                allowed_if(team.new_grants.get(id) == Some(&false))
            }
            Self::Propose { .. } | Self::BreakGlass | Self::Link(_) => Err(TeamFault::Central),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Propose { change: ProposedChange::Policy(put), .. } => {
                PolicyChange::Put(put).consequences()
            }
            Self::Propose { change: ProposedChange::Setting(..), .. } => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Setting(ObjectKind::TwoPerson)),
            },
            Self::Approve(_) => {
                Consequences { user: None, gives: None, voids_approvals: true, managed: None }
            }
            // The commands of a proposed set have consequences of their own.
            Self::Propose { .. } | Self::Decide { .. } | Self::BreakGlass | Self::Link(_) => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

pub(super) const TWO_PERSON: KindRules = KindRules {
    digest: Some(|state| {
        // Pending plans were hashed with these three in one part.
        let rules = state.sso_rules.get().map(|rules| rules.revision);
        Vec::from([encode(&(rules, state.changes.two_person_mode(), state.capture()))])
    }),
    baseline: BaselinePart::Whole(|state, entry| {
        let object = BaselineObject::setting(ObjectKind::TwoPerson, "log");
        state.describe(entry, object, 0, &state.changes.two_person_fields());
    }),
    has_managed: None,
};

/// A proposal changes nothing until it is approved.
pub(super) const PROPOSAL: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };

/// A confirmation belongs to one call.
pub(super) const CONFIRMATION: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };

/// Each change of an `apply` has a kind of its own.
pub(super) const CONFIGURATION: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };
