//! Trusted issuers of JWTs.

use alloc::string::String;

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::{Immediate, WaitsFrom};
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules, ManagedName,
};
use crate::State;
use crate::audit::baseline_cursor::BaselineCursor;
use crate::codec::encode;
use crate::command::IssuerCommand;
use crate::command::TwoPersonMode::Everything;
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

impl<'a> ChangeRules<'a> for &'a IssuerCommand {
    fn approval(&self, state: &State) -> ApprovalClass {
        match self {
            IssuerCommand::Put { .. } => {
                WaitsFrom(Everything).unless(state.issuers.is_narrowed_by(self))
            }
            IssuerCommand::Remove { .. } | IssuerCommand::List(..) => Immediate,
        }
    }

    fn team_scope(&self, _: &mut TeamCheck<'_>) -> TeamCheckResult {
        match self {
            IssuerCommand::Put { .. } | IssuerCommand::Remove { .. } | IssuerCommand::List(..) => {
                Err(TeamFault::Central)
            }
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match self {
            IssuerCommand::Put { name, .. } => Consequences {
                user: None,
                gives: None,
                voids_approvals: false,
                managed: Some(ManagedName::Named(ObjectKind::Issuer, name)),
            },
            IssuerCommand::Remove { .. } | IssuerCommand::List(..) => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

pub(super) const ISSUER: KindRules = KindRules {
    digest: Some(|state| {
        state.issuers.iter().map(|issuer| encode(&("issuer", issuer.revision))).collect()
    }),
    baseline: BaselinePart::Paged(|state| {
        state.issuers.iter().next().map(|_| BaselineCursor::Issuer(String::new()))
    }),
    has_managed: Some(|state, name| state.issuers.get(name).is_some()),
};
