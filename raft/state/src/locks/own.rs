//! What a lock means for its own user, beyond calls: their role, and their say in its removal.

use crate::catalog::StateChange;
use crate::command::{LockCommand, LockSource, LockTarget, Micros, ProposedChange, RELEASE_2_0};
use crate::locks::table::LockTable;
use crate::{State, StoredLock};

impl LockTable {
    /// The actor, and the lock that the command removes or shortens. Only `admin.token` can use
    /// break-glass.
    fn lifted_by<'c>(&self, command: &'c LockCommand) -> Option<(&'c str, &StoredLock)> {
        match command {
            LockCommand::Remove { actor, id } => Some((actor, self.get(*id)?)),
            LockCommand::SetEnd { actor, id, until } => {
                let lock = self.get(*id)?;
                let is_sooner = until.is_some_and(|new| lock.terms.until.is_none_or(|it| new < it));
                is_sooner.then_some((actor, lock))
            }
            LockCommand::Add { .. }
            | LockCommand::AddForName { .. }
            | LockCommand::BreakGlass { .. }
            | LockCommand::Restore { .. } => None,
        }
    }
}

impl State {
    /// Whether a central administrator has locked the whole user. A team's lock names a server.
    #[must_use]
    pub fn is_user_locked(&self, user: &str, now: Micros) -> bool {
        if !self.locks.any() || self.version() < RELEASE_2_0 {
            return false;
        }
        self.user_named(user).is_some_and(|user| {
            let whole = LockTarget { user: Some(user.id), ..LockTarget::default() };
            self.locks.of_user(user.id).any(|lock| {
                lock.terms.source == LockSource::Administrator
                    && lock.terms.target == whole
                    && lock.is_active(now)
            })
        })
    }

    /// Whether the user's role, sessions and votes do not count for now.
    #[must_use]
    pub fn is_shut_out(&self, user: &str, now: Micros) -> bool {
        self.scim.is_suspended(user) || self.is_user_locked(user, now)
    }

    /// Whether the command's actor removes or shortens a lock that names them.
    #[must_use]
    pub fn lifts_own_lock(&self, command: &LockCommand) -> bool {
        self.locks.lifted_by(command).is_some_and(|(actor, lock)| self.lock_names_user(lock, actor))
    }

    pub(crate) fn change_lifts_lock_on(&self, user: &str, change: &ProposedChange) -> bool {
        let ProposedChange::Set(set) = change else {
            return false;
        };
        set.commands().iter().flatten().any(|command| {
            let StateChange::Lock(command) = StateChange::of(command) else {
                return false;
            };
            self.locks.lifted_by(command).is_some_and(|(_, lock)| self.lock_names_user(lock, user))
        })
    }

    fn lock_names_user(&self, lock: &StoredLock, user: &str) -> bool {
        self.version() >= RELEASE_2_0
            && self.user_named(user).is_some_and(|user| lock.terms.target.user == Some(user.id))
    }
}
