//! Erases a user's day keys for a period.

use alloc::collections::BTreeSet;
use alloc::string::ToString as _;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use tollbook_audit::actions::AdminAction;

use super::describe;
use super::entry::Entry;
use super::evidence::{DAY_US, day_of};
use crate::apply_helpers::{CommandStepResult, within};
use crate::audit::admin_records::AdminEvent;
use crate::command::{GrantId, Micros, SetHolder, UserId};
use crate::effects::{CommandResult, Rejection};
use crate::{State, limits};

impl State {
    /// The days of these grants that have a key, or arguments that wait for approval.
    #[must_use]
    pub fn erasable(
        &self,
        grants: impl Iterator<Item = GrantId>,
        period: &RangeInclusive<u32>,
    ) -> BTreeSet<(GrantId, u32)> {
        let all = grants.flat_map(|grant| {
            let waiting = self.requests.of_grant(grant).filter(|it| !it.parts.is_empty());
            let waiting = waiting.map(|request| day_of(request.asked));
            self.day_keys.days_with_keys(grant).chain(waiting).map(move |day| (grant, day))
        });
        all.filter(|(_, day)| period.contains(day)).collect()
    }

    /// The grants with keys whose user neither the state nor the audit log could name at the
    /// upgrade. No erasure by user reaches them.
    pub fn grants_of_unknown_users(&self) -> impl Iterator<Item = GrantId> {
        let plain = self.day_keys.plain.keys().map(|(grant, _)| grant);
        let all: BTreeSet<_> = plain.chain(self.day_keys.sealed.keys()).collect();
        all.into_iter().copied().filter(|grant| self.directory.grant_history(grant).is_none())
    }

    pub(crate) fn user_erase(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        id: UserId,
        period: &RangeInclusive<u32>,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        let keys = self.erasable(self.directory.grants_of_user(id), period);
        let holder = SetHolder::User(id);
        let user = self.directory.get(&id).ok_or(CommandResult::NotFound)?;
        if keys.is_empty() && self.known.holder_key(holder).is_none() {
            return Err(CommandResult::NotFound);
        }
        within("day keys", keys.len(), limits::ERASED_KEYS)?;
        if keys.iter().any(|(grant, day)| self.hold_on(grant, *day).is_some()) {
            return Err(Rejection::Held.into());
        }
        let date = |day: &u32| {
            let start = Micros(u64::from(*day).saturating_mul(DAY_US).min(limits::TIME_US_MAX));
            describe::time(Some(start)).chars().take_while(|it| *it != 'T').collect()
        };
        let fields = Vec::from([
            ("from", date(period.start())),
            ("to", date(period.end())),
            ("keys", keys.len().to_string()),
        ]);
        let event = AdminEvent {
            actor,
            action: AdminAction::UserErase,
            target: &id.to_string(),
            name: user.name(),
        };
        self.described_record(entry, event, &(Vec::new(), fields));
        let first = self.next_index(entry);
        for (grant, day) in keys {
            self.erase(entry, actor, grant, day);
        }
        let erased = self.recorded_since(entry, first);
        self.clear_sets(entry, actor, holder);
        // A recheck of calls that are under a legal hold needs the key.
        let left = self.erasable(self.directory.grants_of_user(id), &(0..=u32::MAX));
        if left.iter().all(|(grant, day)| self.hold_on(grant, *day).is_none()) {
            self.erase_value_key(entry, holder);
        }
        Ok(erased)
    }
}
