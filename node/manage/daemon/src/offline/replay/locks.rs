//! Places the locks that stand in for changes which the restored cluster lacks.

use tollbook_evidence::history::RecordedChange;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::command::{
    Command, GrantId, GrantPut, LockCommand, LockId, LockSource, LockTarget, LockTerms, ServerId,
    TokenHash,
};

use super::{ACTOR, ReplayError, StateReplay};

/// The ID and the hash of a token that is thrown away.
pub(super) fn unknown_token() -> Result<(GrantId, TokenHash), ReplayError> {
    let token = Token::generate(TokenClass::Grant).map_err(|_| ReplayError::Refused("a token"))?;
    Ok((GrantId(token.id()), token.hash()))
}

impl StateReplay<'_> {
    /// All calls of a user.
    pub(super) fn user_target(&mut self, name: &str) -> Result<LockTarget, ReplayError> {
        if self.state.user_named(name).is_none() {
            self.stand_in(name)?;
        }
        let user = self.state.user_named(name).ok_or(ReplayError::Refused("a user"))?;
        Ok(LockTarget { user: Some(user.id), ..LockTarget::default() })
    }

    /// A revoked grant of this user. Commands need one to know a user who is newer than the state.
    pub(super) fn stand_in(&mut self, owner: &str) -> Result<GrantId, ReplayError> {
        if let Some(grant) =
            self.stand_ins.get(owner).filter(|it| self.state.grants.get(it).is_some())
        {
            return Ok(*grant);
        }
        let (grant, token) = unknown_token()?;
        let actor = ACTOR.to_owned();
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
        if !is_made {
            return Err(ReplayError::Refused("a user"));
        }
        self.stand_ins.insert(owner.to_owned(), grant);
        Ok(grant)
    }

    /// Whether a restored cluster can get calls that match the target.
    pub(super) fn exists(&self, target: &LockTarget) -> bool {
        let is_active = |id| self.state.grants.get(&id).is_some_and(|it| it.revoked_at.is_none());
        target.server.is_none_or(|id| self.state.servers.get(&id).is_some())
            && target.grant.is_none_or(is_active)
    }

    /// Gives a change a lock of its own, unless the target is gone.
    pub(super) fn lock_for_repair(
        &mut self,
        target: LockTarget,
        change: &RecordedChange,
    ) -> Result<Option<LockId>, ReplayError> {
        if !self.exists(&target) {
            return Ok(None);
        }
        // The lock on all calls takes the lowest free ID.
        let free = (1..=u32::MAX).map(LockId).find(|id| self.state.locks.get(*id).is_none());
        let id = free.ok_or(ReplayError::Refused("a lock"))?;
        let terms = LockTerms {
            id,
            target,
            reason: format!(
                "the restore could not rebuild record {} (`{}`); repeat that change, then remove \
                 this lock",
                change.index, change.action
            ),
            source: LockSource::Recovery,
            author: ACTOR.to_owned(),
            until: None,
        };
        let is_placed = self.run(LockCommand::Add { actor: ACTOR.to_owned(), terms });
        is_placed.then_some(Some(id)).ok_or(ReplayError::Refused("a lock"))
    }
}
