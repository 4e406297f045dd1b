//! Stored credentials, and the recovery key.

use super::rules::ApprovalClass::{Immediate, Routine, WaitsFrom};
use super::rules::{ApprovalClass, BaselinePart, ChangeRules, Consequences, KindRules, NamedUser};
use crate::State;
use crate::command::TwoPersonMode::Everything;
use crate::command::{CredentialPut, TeamObject, generation_of, signing_start};
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

#[derive(Clone, Copy, Debug)]
pub enum CredentialChange<'a> {
    Put(&'a CredentialPut),
    Remove { name: &'a str, owner: Option<&'a str> },
    RecoveryKeyShown,
}

impl<'a> ChangeRules<'a> for CredentialChange<'a> {
    fn approval(&self, state: &State) -> ApprovalClass {
        match *self {
            Self::Put(put) if is_gateway_key(put) => Routine,
            Self::Put(put) => WaitsFrom(Everything).unless(is_by_owner(state, put)),
            // Without its credential, an export or a webhook would stop.
            Self::Remove { name, owner: None } => {
                WaitsFrom(Everything).unless(!state.destinations.use_credential(name))
            }
            Self::Remove { owner: Some(_), .. } => Immediate,
            Self::RecoveryKeyShown => WaitsFrom(Everything),
        }
    }

    fn team_scope(&self, team: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Put(put) if put.owner.is_none() => {
                team.put(&put.actor, TeamObject::Credential(put.name.clone()), &put.name)
            }
            Self::Remove { name, owner: None } => team.own(&TeamObject::Credential(name.into())),
            Self::Put(_) | Self::Remove { owner: Some(_), .. } | Self::RecoveryKeyShown => {
                Err(TeamFault::Central)
            }
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Put(put) => Consequences {
                user: put.owner.as_deref().map(NamedUser::Beneficiary),
                gives: None,
                voids_approvals: true,
                managed: None,
            },
            Self::Remove { owner, .. } => Consequences {
                user: owner.map(NamedUser::Selected),
                gives: None,
                voids_approvals: true,
                managed: None,
            },
            Self::RecoveryKeyShown => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

/// No configuration file has secrets, and each outcome names the credentials that were sent.
pub(super) const CREDENTIAL: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };

/// Whether it is a key that the gateway creates by itself, for payloads or for signing.
fn is_gateway_key(put: &CredentialPut) -> bool {
    put.owner.is_none()
        && (generation_of(&put.name).is_some() || signing_start(&put.name).is_some())
}

/// Whether its actor is its owner, or has the link of one of the owner's grants.
fn is_by_owner(state: &State, put: &CredentialPut) -> bool {
    let linked = state.linked_grant(&put.actor).filter(|grant| grant.revoked_at.is_none());
    put.owner.as_deref().is_some_and(|owner| {
        state.is_same_user(owner, &put.actor)
            || linked.is_some_and(|grant| state.is_owned_by(grant.owner.as_deref(), owner))
    })
}
