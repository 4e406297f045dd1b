//! Replays the changes of locks.

use tollbook_evidence::history::RecordedChange;
use tollbook_state::command::{LockCommand, LockId, LockSource, LockTarget, LockTerms, UserId};

use super::{
    ACTOR, ChangeResult, ReplayError, StateReplay, after, grant_id, server_id, time_after,
};

impl StateReplay<'_> {
    pub(super) fn lock_change(
        &mut self,
        change: &RecordedChange,
    ) -> Result<ChangeResult, ReplayError> {
        let id = LockId::parse(&change.target).ok_or(ReplayError::Refused("a lock"))?;
        let actor = ACTOR.to_owned();
        let until = time_after(change, "expires");
        if !matches!(&*change.action, "lock_add" | "lock_set") {
            self.forget_missing(change);
            self.run(LockCommand::Remove { actor, id });
            return Ok(ChangeResult::Done);
        }
        if self.state.locks.get(id).is_some() && self.run(LockCommand::SetEnd { actor, id, until })
        {
            return Ok(ChangeResult::Done);
        }
        let target = self.target_of(change)?;
        // The operator adds the server again, under another ID.
        if target.server.is_some_and(|id| self.state.servers.get(&id).is_none()) {
            return Ok(ChangeResult::Locked(LockTarget::default()));
        }
        if !self.exists(&target) {
            return Ok(ChangeResult::Missing);
        }
        let is_source = |source: &LockSource| Some(source.name()) == after(change, "source");
        let terms = LockTerms {
            id,
            target: target.clone(),
            reason: after(change, "reason").unwrap_or(ACTOR).to_owned(),
            source: LockSource::ALL.into_iter().find(is_source).unwrap_or(LockSource::Recovery),
            author: change.actor.clone(),
            until,
        };
        let add = LockCommand::Add { actor: ACTOR.to_owned(), terms };
        Ok(self.run_or(Some(add), ChangeResult::Locked(target)))
    }

    fn target_of(&mut self, change: &RecordedChange) -> Result<LockTarget, ReplayError> {
        let mut target = LockTarget {
            server: after(change, "server").and_then(server_id),
            tool: after(change, "tool").map(str::to_owned),
            user: after(change, "user_id").and_then(UserId::parse),
            grant: after(change, "grant").and_then(grant_id),
        };
        // A user who is newer than the state gets another ID here.
        if target.user.is_some_and(|id| self.state.directory.get(&id).is_none()) {
            target.user = self.user_target(after(change, "user").unwrap_or_default())?.user;
        }
        Ok(target)
    }
}
