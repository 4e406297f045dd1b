//! Access requests: an SSO grant rule offers a policy on a server, and an approver gives it to a
//! user for a while. The access is an option of the user's SSO grant for that server.

use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::entry::Entry;
use crate::command::{
    AccessRequest, GrantId, GrantOption, Micros, RequestedAccess, ServerId, SignInEnd,
};
use crate::errors::TeamFault;
use crate::{CommandResult, GATEWAY_ACTOR, Grant, State, limits};

impl Grant {
    /// The approved request from which the grant has its policy.
    #[must_use]
    pub fn requested(&self) -> Option<&RequestedAccess> {
        self.options.iter().find_map(|option| match option {
            GrantOption::Requested(access) => Some(access),
            GrantOption::Issuer(_) | GrantOption::Isolated(_) => None,
        })
    }

    /// The grant's key in the index of requested access.
    pub(crate) fn access_end(&self) -> Option<(Micros, GrantId)> {
        if self.revoked_at.is_none() {
            self.requested().map(|it| (it.until, self.id))
        } else {
            None
        }
    }
}

impl State {
    /// The user's SSO grant for a server, if it has requested access that the rules still offer.
    #[must_use]
    pub fn requested_grant(&self, user: &str, server: ServerId) -> Option<&Grant> {
        self.grants.first_access_end()?;
        let grant = self.grants.get(self.sso_user(user)?.grants.get(&server)?)?;
        grant.access_end()?;
        self.offers(user, server, grant.policy.as_deref()?).then_some(grant)
    }

    pub(crate) fn check_access_request(
        &self,
        request: &AccessRequest,
    ) -> Result<(), CommandResult> {
        within("reason", request.reason.len(), limits::REASON_BYTES)?;
        within("server", request.server_name.len(), limits::NAME_BYTES)?;
        let user = self.sso_user(&request.user).ok_or(TeamFault::NotOffered)?;
        self.check_not_blocked(user, &request.server)?;
        self.scim.check_not_suspended(&request.user)?;
        let is_offered = (1..=limits::ACCESS_SECONDS).contains(&request.seconds)
            && self.offers(&request.user, request.server, &request.policy);
        if is_offered { Ok(()) } else { Err(TeamFault::NotOffered.into()) }
    }

    /// Gives the access from now on, also to the tokens that the user's clients already have.
    pub(crate) fn give_access(
        &mut self,
        entry: &mut Entry,
        approver: &str,
        request: AccessRequest,
    ) -> CommandStepResult {
        self.check_access_request(&request)?;
        let AccessRequest { user, server, policy, seconds, reason, grant, .. } = request;
        let standing = self.standing_policy(&user, server).map(String::from);
        let id = self.sso_user_grant(entry, &user, server, grant, standing)?;
        let mut grant = self.grants.get(&id).ok_or(CommandResult::NotFound)?.clone();
        let until = Micros(entry.t.0.saturating_add(u64::from(seconds).saturating_mul(1_000_000)));
        let access = RequestedAccess { reason, approver: approver.into(), until };
        (grant.policy, grant.options) = (Some(policy), Vec::from([GrantOption::Requested(access)]));
        grant.revision = grant.revision.saturating_add(1);
        self.grant_change(entry, approver, AdminAction::GrantPut, grant);
        self.set_sso_part(entry, &user, server, true);
        Ok(DONE)
    }

    /// Leaves the grant with what the rules give without a request.
    pub(crate) fn end_access(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        id: GrantId,
    ) -> CommandResult {
        let Some(mut grant) = self.grants.get(&id).cloned() else {
            return CommandResult::NotFound;
        };
        let user = grant.owner.clone().unwrap_or_default();
        let server = grant.server;
        grant.policy = self.standing_policy(&user, server).map(String::from);
        grant.options.retain(|option| !matches!(option, GrantOption::Requested(_)));
        grant.revision = grant.revision.saturating_add(1);
        let is_left_without = grant.policy.is_none();
        let result = self.grant_change(entry, actor, AdminAction::GrantPut, grant);
        if is_left_without {
            self.set_sso_part(entry, &user, server, false);
            // These are the sign-ins for this server alone.
            self.end_sign_ins(entry, actor, id, SignInEnd::Expired);
        }
        result
    }

    /// Whether the grant's user has its server only on request. Revoking it then ends the access,
    /// and does not keep the user from asking again.
    pub(crate) fn is_only_requested(&self, id: &GrantId) -> bool {
        self.grants.get(id).filter(|grant| grant.access_end().is_some()).is_some_and(|grant| {
            self.standing_policy(grant.owner.as_deref().unwrap_or_default(), grant.server).is_none()
        })
    }

    /// Ends all access that is over, before the entry admits any call.
    pub(crate) fn forget_access(&mut self, entry: &mut Entry) {
        while let Some((until, id)) = self.grants.first_access_end()
            && until <= entry.t
        {
            // This takes the grant out of the index, so the loop ends.
            self.end_access(entry, GATEWAY_ACTOR, id);
        }
    }
}
