//! Replays the changes of grants. No record has a token, so a new grant is restored only if it
//! is an SSO grant, and a rotated one gets a token that nobody has.

use tollbook_evidence::history::RecordedChange;
use tollbook_state::GATEWAY_ACTOR;
use tollbook_state::command::{
    Command, GrantId, GrantPut, GrantRotate, LockTarget, PartCommand, SenderBinding, SenderCommand,
    ServerId, TokenHash,
};

use super::{
    ACTOR, ChangeResult, ReplayError, StateReplay, after, grant_id, list_after, server_id,
    time_after,
};
use crate::offline::replay::locks::unknown_token;

fn locked(grant: GrantId) -> ChangeResult {
    ChangeResult::Locked(LockTarget { grant: Some(grant), ..LockTarget::default() })
}

impl StateReplay<'_> {
    pub(super) fn grant_change(
        &mut self,
        change: &RecordedChange,
    ) -> Result<ChangeResult, ReplayError> {
        let grant = grant_id(&change.target).ok_or(ReplayError::Refused("a grant"))?;
        // No command can give a grant requested access, or take it away, without its request.
        let is_requested = change.action == "grant_put" && change.value("access_until").is_some();
        if let Some(owner) = change.value("owner")
            && is_requested
        {
            return Ok(ChangeResult::Locked(self.user_target(owner)?));
        }
        if self.state.grants.get(&grant).is_none() {
            return self.new_grant_change(grant, change);
        }
        let actor = ACTOR.to_owned();
        Ok(match &*change.action {
            "grant_put" if self.put_grant(grant, change).is_some() => ChangeResult::Done,
            "grant_revoke" => {
                self.forget_missing(change);
                let revoke = Command::GrantRevoke { actor, grant, expected: None };
                self.run_or(Some(revoke), locked(grant))
            }
            "grant_remove" => ChangeResult::Done,
            "grant_rotate" => {
                let overlap_until = time_after(change, "old_token_until").unwrap_or(self.t);
                let token = unknown_token()?.1;
                let rotate = GrantRotate { actor, grant, token, overlap_until, expected: None };
                match self.run(Command::GrantRotate(rotate)) {
                    true => ChangeResult::Disabled("the grant's token"),
                    false => locked(grant),
                }
            }
            _ => locked(grant),
        })
    }

    fn new_grant_change(
        &mut self,
        grant: GrantId,
        change: &RecordedChange,
    ) -> Result<ChangeResult, ReplayError> {
        if change.action == "grant_revoke" {
            self.forget_missing(change);
            return Ok(ChangeResult::Done);
        }
        if change.actor != GATEWAY_ACTOR {
            return Ok(ChangeResult::Missing);
        }
        let server = after(change, "server").map_or(Some(ServerId::ALL), server_id);
        let server =
            server.filter(|id| *id == ServerId::ALL || self.state.servers.get(id).is_some());
        let is_of_sso = change.action == "grant_put" && change.revision == 1;
        let Some((server, owner)) = server.zip(after(change, "owner")) else {
            return Ok(ChangeResult::Done);
        };
        if !is_of_sso {
            return Ok(ChangeResult::Done);
        }
        // It keeps its ID, and so its quotas, its locks and a later revocation.
        let is_created = self.run(Command::GrantPut(GrantPut {
            actor: ACTOR.to_owned(),
            grant,
            label: after(change, "name").unwrap_or_default().to_owned(),
            owner: Some(owner.to_owned()),
            server,
            policy: after(change, "policy").map(str::to_owned),
            token: TokenHash([0; 32]),
            not_before: None,
            expires: None,
            expected: 0,
        }));
        if !is_created {
            return Ok(ChangeResult::Locked(self.user_target(owner)?));
        }
        self.state.link_sso_grant(grant);
        Ok(ChangeResult::Done)
    }

    /// Gives a grant the recorded fields. `None` if that fails.
    fn put_grant(&mut self, id: GrantId, change: &RecordedChange) -> Option<()> {
        let old = self.state.grants.get(&id)?.clone();
        let actor = || ACTOR.to_owned();
        let server = after(change, "server").map_or(Some(ServerId::ALL), server_id)?;
        if server == ServerId::ALL && old.server != server {
            self.run(PartCommand::Remove { actor: actor(), grant: id, server: old.server });
        }
        let old = self.state.grants.get(&id)?.clone();
        let put = GrantPut {
            actor: actor(),
            grant: id,
            label: after(change, "name")?.to_owned(),
            owner: after(change, "owner").map(str::to_owned),
            server,
            policy: after(change, "policy").map(str::to_owned),
            token: old.token,
            not_before: time_after(change, "not_before"),
            expires: time_after(change, "expires"),
            expected: old.revision,
        };
        let is_same = (&put.label, &put.owner, put.server, &put.policy)
            == (&old.label, &old.owner, old.server, &old.policy)
            && (put.not_before, put.expires) == (old.not_before, old.expires);
        if !is_same && !self.run(Command::GrantPut(put)) {
            return None;
        }
        let binding = SenderBinding {
            certificate: after(change, "certificate").map(str::to_owned),
            networks: list_after(change, "networks")?,
        };
        let is_bound = binding == self.state.senders.binding(&id).cloned().unwrap_or_default();
        let bind = SenderCommand::Bind { actor: actor(), grant: id, binding };
        (is_bound || old.is_part() || self.run(bind)).then_some(())
    }
}
