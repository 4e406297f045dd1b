//! Replays locks, and places those that stand in for changes which cannot be rebuilt.

use tollbook_evidence::history::RecordedChange;
use tollbook_state::command::{LockCommand, LockId, LockSource, LockTarget, LockTerms, UserId};

use super::{
    ACTOR, ChangeResult, ReplayError, StateReplay, after, grant_id, server_id, time_after,
};

const REPAIR_REASON: &str =
    "the restore could not rebuild a change; repeat the change, then remove this lock";

impl StateReplay<'_> {
    pub(super) fn lock_change(
        &mut self,
        change: &RecordedChange,
    ) -> Result<ChangeResult, ReplayError> {
        let id = LockId::parse(&change.target).ok_or(ReplayError::Refused("a lock"))?;
        let (actor, until) = (ACTOR.to_owned(), time_after(change, "expires"));
        if !matches!(&*change.action, "lock_add" | "lock_set") {
            self.forget_missing(change);
            self.run(LockCommand::Remove { actor, id });
            return Ok(ChangeResult::Done);
        }
        if self.state.lock(id).is_some() && self.run(LockCommand::SetEnd { actor, id, until }) {
            return Ok(ChangeResult::Done);
        }
        let target = self.target_of(change)?;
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
        if target.user.is_some_and(|id| self.state.user(&id).is_none()) {
            target.user = self.user_target(after(change, "user").unwrap_or_default())?.user;
        }
        Ok(target)
    }

    /// All calls of a user.
    pub(super) fn user_target(&mut self, name: &str) -> Result<LockTarget, ReplayError> {
        if self.state.user_named(name).is_none() {
            self.stand_in(name)?;
        }
        let user = self.state.user_named(name).ok_or(ReplayError::Refused("a user"))?;
        Ok(LockTarget { user: Some(user.id), ..LockTarget::default() })
    }

    /// Whether a restored cluster can get calls that match the target.
    fn exists(&self, target: &LockTarget) -> bool {
        let is_active = |id| self.state.grant(&id).is_some_and(|it| it.revoked_at.is_none());
        target.server.is_none_or(|id| self.state.server(&id).is_some())
            && target.grant.is_none_or(is_active)
    }

    /// Locks the target, unless it is gone. Several changes of one object share a lock.
    pub(super) fn lock_for_repair(
        &mut self,
        target: LockTarget,
    ) -> Result<Option<LockId>, ReplayError> {
        if !self.exists(&target) {
            return Ok(None);
        }
        let placed = self.state.locks(self.t).map(|lock| &lock.terms);
        let mut placed = placed.filter(|it| it.target == target && it.reason == REPAIR_REASON);
        if let Some(id) = placed.next().map(|terms| terms.id) {
            return Ok(Some(id));
        }
        drop(placed);
        // The lock on all calls takes the lowest free ID.
        let free = (1..=u32::MAX).map(LockId).find(|id| self.state.lock(*id).is_none());
        let id = free.ok_or(ReplayError::Refused("a lock"))?;
        let terms = LockTerms {
            id,
            target,
            reason: REPAIR_REASON.to_owned(),
            source: LockSource::Recovery,
            author: ACTOR.to_owned(),
            until: None,
        };
        let is_placed = self.run(LockCommand::Add { actor: ACTOR.to_owned(), terms });
        is_placed.then_some(Some(id)).ok_or(ReplayError::Refused("a lock"))
    }
}
