//! Replays the changes of grants. No record has a token, so a new grant is restored only if it
//! is an SSO grant, and a rotated one gets a token that nobody has.

use serde::Deserialize;

use tollbook_evidence::history::RecordedChange;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::GATEWAY_ACTOR;
use tollbook_state::command::{
    Command, GrantId, GrantPut, GrantRotate, LockTarget, PartCommand, SenderBinding, SenderCommand,
    ServerId, TokenHash,
};

use super::{
    ACTOR, ChangeResult, ReplayError, StateReplay, after, grant_id, list_after, server_id,
    time_after,
};

const DAY_US: u64 = 86_400_000_000;

#[derive(Debug, Deserialize)]
pub(super) struct ReplayedErasure {
    grant: String,
    day: u64,
}

/// The ID and the hash of a token that is thrown away.
pub(super) fn unknown_token() -> Result<(GrantId, TokenHash), ReplayError> {
    let token = Token::generate(TokenClass::Grant).map_err(|_| ReplayError::Refused("a token"))?;
    Ok((GrantId(token.id()), token.hash()))
}

fn locked(grant: GrantId) -> ChangeResult {
    ChangeResult::Locked(LockTarget { grant: Some(grant), ..LockTarget::default() })
}

impl StateReplay<'_> {
    pub(super) fn grant_change(
        &mut self,
        change: &RecordedChange,
    ) -> Result<ChangeResult, ReplayError> {
        let grant = grant_id(&change.target).ok_or(ReplayError::Refused("a grant"))?;
        if self.state.grant(&grant).is_none() {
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
        let server = server.filter(|id| *id == ServerId::ALL || self.state.server(id).is_some());
        let is_of_sso = change.action == "grant_put" && change.revision == 1;
        let Some((server, owner)) = server.zip(after(change, "owner")).filter(|_| is_of_sso) else {
            return Ok(ChangeResult::Done);
        };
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
        let (old, actor) = (self.state.grant(&id)?.clone(), || ACTOR.to_owned());
        let server = after(change, "server").map_or(Some(ServerId::ALL), server_id)?;
        if server == ServerId::ALL && old.server != server {
            self.run(PartCommand::Remove { actor: actor(), grant: id, server: old.server });
        }
        let old = self.state.grant(&id)?.clone();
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
        (is_same || self.run(Command::GrantPut(put))).then_some(())?;
        let binding = SenderBinding {
            certificate: after(change, "certificate").map(str::to_owned),
            networks: list_after(change, "networks")?,
        };
        let is_bound = binding == self.state.binding(&id).cloned().unwrap_or_default();
        let bind = SenderCommand::Bind { actor: actor(), grant: id, binding };
        (is_bound || old.is_part() || self.run(bind)).then_some(())
    }

    /// A revoked grant of this user. Commands need one to know a user who is newer than the state.
    pub(super) fn stand_in(&mut self, owner: &str) -> Result<GrantId, ReplayError> {
        if let Some(grant) = self.stand_ins.get(owner).filter(|it| self.state.grant(it).is_some()) {
            return Ok(*grant);
        }
        let ((grant, token), actor) = (unknown_token()?, ACTOR.to_owned());
        let put = Command::GrantPut(GrantPut {
            actor: actor.clone(),
            grant,
            label: format!("{ACTOR}-{}", String::from_utf8_lossy(&grant.0)),
            owner: Some(owner.to_owned()),
            server: ServerId::ALL,
            policy: None,
            token,
            not_before: None,
            expires: None,
            expected: 0,
        });
        let is_made =
            self.run(put) && self.run(Command::GrantRevoke { actor, grant, expected: None });
        is_made.then_some(()).ok_or(ReplayError::Refused("a user"))?;
        self.stand_ins.insert(owner.to_owned(), grant);
        Ok(grant)
    }

    /// The archive's keys are usually newer than its records, and then this changes nothing.
    pub(super) fn erase(&mut self, erasure: &ReplayedErasure) {
        let day = u32::try_from(erasure.day / DAY_US).ok();
        if let Some((grant, day)) = grant_id(&erasure.grant).zip(day) {
            self.run(Command::Erase { actor: ACTOR.to_owned(), grant, day });
        }
    }
}
