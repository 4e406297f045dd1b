//! Grants, with their servers and their bindings.

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::{Immediate, WaitsFrom};
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, DigestParts, GivenPolicies, KindRules,
    ManagedName, NamedUser,
};
use crate::audit::baseline_cursor::BaselineCursor;
use crate::codec::encode;
use crate::command::TwoPersonMode::Everything;
use crate::command::{
    GrantId, GrantOption, GrantPut, GrantRotate, LOCKS, NewPart, SenderBinding, ServerId,
};
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult, allowed_if};
use crate::{Grant, State};

#[derive(Clone, Copy, Debug)]
pub enum GrantChange<'a> {
    /// Without options, the grant keeps those that it has.
    Put(&'a GrantPut, Option<&'a [GrantOption]>),
    Revoke {
        actor: &'a str,
        grant: GrantId,
    },
    Rotate(&'a GrantRotate),
    Bind(GrantId, &'a SenderBinding),
    AddServer {
        grant: GrantId,
        owner: Option<&'a str>,
        part: &'a NewPart,
        prefix: &'a str,
    },
    RemoveServer(GrantId, ServerId),
    EndRequested(GrantId),
    /// Whether the grant stands alone.
    Isolate(GrantId, bool),
}

impl<'a> ChangeRules<'a> for GrantChange<'a> {
    fn approval(&self, state: &State) -> ApprovalClass {
        match *self {
            Self::Put(put, None) => {
                WaitsFrom(Everything).unless(state.version() >= LOCKS && narrows(state, put))
            }
            Self::Rotate(rotate) => {
                let grant = state.grants.get(&rotate.grant);
                let is_own = grant.is_some_and(|grant| state.holds_grant(&rotate.actor, grant));
                WaitsFrom(Everything).unless(is_own)
            }
            Self::Put(_, Some(_)) | Self::Bind(..) | Self::AddServer { .. } | Self::Isolate(..) => {
                WaitsFrom(Everything)
            }
            Self::Revoke { .. } | Self::RemoveServer(..) => Immediate,
            // The user is left with the access that the approved SSO rules give them.
            Self::EndRequested(_) => Immediate,
        }
    }

    fn team_scope(&self, team: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Put(put, None) => check_put(team, put),
            // An option can name an issuer, and issuers are central.
            Self::Put(_, Some(_)) => Err(TeamFault::Central),
            Self::Revoke { grant, .. } | Self::EndRequested(grant) => {
                allowed_if(team.has_part_of(&grant))
            }
            Self::Rotate(rotate) => team.whole_grant(&rotate.grant),
            Self::Bind(grant, _) => team.whole_grant(&grant),
            Self::Isolate(grant, _) => {
                // It decides whether the labels of central guardrails count.
                team.needs_central = true;
                team.whole_grant(&grant)
            }
            Self::AddServer { grant, owner, part, .. } => {
                team.server(part.server)?;
                owner.into_iter().for_each(|owner| team.gives_access_to(owner));
                part.policy.iter().try_for_each(|name| team.policy(name))?;
                team.whole_grant(&grant)
            }
            Self::RemoveServer(_, server) => team.server(server),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Put(put, _) => Consequences {
                user: put.owner.as_deref().map(NamedUser::Beneficiary),
                gives: put.policy.as_deref().map(GivenPolicies::Named),
                voids_approvals: false,
                managed: Some(ManagedName::Named(ObjectKind::Grant, &put.label)),
            },
            Self::AddServer { grant, owner, part, .. } => Consequences {
                user: owner.map(NamedUser::Beneficiary),
                gives: part.policy.as_deref().map(GivenPolicies::Named),
                voids_approvals: false,
                managed: Some(ManagedName::Grant(grant)),
            },
            Self::Bind(grant, _) | Self::RemoveServer(grant, _) | Self::Isolate(grant, _) => {
                Consequences {
                    user: None,
                    gives: None,
                    voids_approvals: false,
                    managed: Some(ManagedName::Grant(grant)),
                }
            }
            Self::Revoke { .. } | Self::Rotate(_) | Self::EndRequested(_) => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

pub(super) const GRANT: KindRules = KindRules {
    digest: Some(digest),
    baseline: BaselinePart::Paged(|_| Some(BaselineCursor::Grant(GrantId([0; 12])))),
    has_managed: Some(|state, name| state.grants.by_label(name).is_some()),
};

/// The servers and the binding of a grant. A baseline describes each part as a grant.
pub(super) const ENDPOINT: KindRules =
    KindRules { digest: Some(endpoint_digest), baseline: BaselinePart::Absent, has_managed: None };

/// Whether `put` changes a grant only by an earlier expiry, or by taking its policy away.
fn narrows(state: &State, put: &GrantPut) -> bool {
    state.grants.get(&put.grant).is_some_and(|old| {
        is_same_grant(old, put)
            && old.not_before == put.not_before
            && (put.policy.is_none() || put.policy == old.policy)
            && old.expires.is_none_or(|old| put.expires.is_some_and(|new| new <= old))
    })
}

/// Whether `put` changes at most the policy and the period.
fn is_same_grant(old: &Grant, put: &GrantPut) -> bool {
    old.label == put.label
        && old.owner == put.owner
        && old.server == put.server
        && old.token == put.token
}

fn check_put(team: &mut TeamCheck<'_>, put: &GrantPut) -> TeamCheckResult {
    let old = team.state.grants.get(&put.grant);
    let new_policy =
        if old.is_none_or(|old| old.policy != put.policy) { put.policy.as_ref() } else { None };
    new_policy.map_or(Ok(()), |name| team.policy(name))?;
    let Some(old) = old else {
        team.may_name(&put.label)?;
        allowed_if(put.token.issuer().is_none())?;
        if put.server != ServerId::ALL {
            team.server(put.server)?;
        }
        // Each grant without an owner counts alone against a guardrail's limits.
        team.needs_central |= put.owner.is_none();
        put.owner.iter().for_each(|owner| team.gives_access_to(owner));
        team.new_grants.insert(put.grant, put.owner.is_some());
        return Ok(());
    };
    allowed_if(is_same_grant(old, put))?;
    if old.not_before == put.not_before && old.expires == put.expires {
        team.server(old.server).or_else(|_| team.whole_grant(&old.id))
    } else {
        team.whole_grant(&old.id)
    }
}

fn digest(state: &State) -> DigestParts {
    let grants = state.grants.after_label("").filter(|grant| !grant.is_of_sign_ins());
    let grants = grants.map(|grant| {
        let expires = grant.expires.map(|time| time.0);
        encode(&("grant", grant.id, &grant.owner, &grant.policy, expires))
    });
    grants.collect()
}

fn endpoint_digest(state: &State) -> DigestParts {
    let parts = state
        .grants
        .after_label("")
        .filter(|grant| grant.has_token() && state.parts.has_parts(&grant.id))
        .flat_map(|grant| state.parts_of(grant))
        .map(|(prefix, part)| encode(&("part", part.id, &*prefix)));
    let bindings = state
        .grants
        .after_label("")
        .filter_map(|grant| Some((grant.id, state.senders.binding(&grant.id)?)))
        .map(|binding| encode(&("binding", binding)));
    parts.chain(bindings).collect()
}
