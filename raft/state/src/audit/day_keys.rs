//! Day keys: one for each grant and UTC day, for commitments and payloads.
//!
//! Keys are encrypted with the payload secret and stored on disk. Memory holds only which days have
//! a key, and the keys that calls still use. A key from before `SEALED_DAY_KEYS`, or from before
//! the payload secret exists, is in memory as plaintext until the leader encrypts it.

mod day_set;
mod disk_rows;

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use self::day_set::DaySet;
pub use self::disk_rows::{DISK_ROWS, DiskDayKey};
use super::entry::Entry;
use super::evidence::day_of;
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::command::{DayKey, GrantId, SealedDayKey};
use crate::effects::{Bound, CommandResult};
use crate::rows::Row;
use crate::table::{KeyTable, StateTable};
use crate::{State, codec, limits};

/// How the key of a grant's day is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredDayKey {
    /// Not encrypted yet.
    Plain(DayKey),
    /// Encrypted with the payload secret.
    Sealed(SealedDayKey),
    /// Not in memory: it must be read from the store. See [`DiskDayKey`].
    OnDisk,
}

/// The days for which one grant has, or had, an encrypted key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GrantDays {
    stored: DaySet,
    /// These days get no other key.
    erased: DaySet,
    /// Copies of the keys that were in use when the last one was added.
    recent: Vec<(u32, SealedDayKey)>,
}

impl GrantDays {
    /// Notes that a key exists, without a copy of it.
    pub(crate) fn add(&mut self, day: u32) {
        self.stored.insert(day);
    }

    fn oldest(&self) -> Option<u32> {
        let firsts = [&self.stored, &self.erased].map(|days| days.iter().next());
        firsts.into_iter().flatten().min()
    }

    fn has_had(&self, day: u32) -> bool {
        self.stored.contains(day) || self.erased.contains(day)
    }

    fn delete(&mut self, entry: &mut Entry, grant: GrantId, day: u32) {
        self.stored.remove(day);
        self.recent.retain(|(of, _)| *of != day);
        let row = DiskDayKey::row_key(grant, day);
        entry.disk_writes.push((row, None));
    }
}

/// The in-memory index of encrypted day keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SealedKeyTables {
    pub(crate) grants: StateTable<GrantId, GrantDays>,
    by_oldest_day: KeyTable<(u32, GrantId)>,
    /// Only in the state of a backup, which has no store. Ordered by grant and day.
    pub(crate) backed_up: Vec<DiskDayKey>,
}

impl SealedKeyTables {
    pub(crate) fn insert(&mut self, row: (GrantId, GrantDays)) -> Row {
        let (grant, days) = row;
        if let Some(oldest) = days.oldest() {
            self.by_oldest_day.insert((oldest, grant));
            self.grants.insert(grant, days);
        }
        Row::GrantDays(grant)
    }

    fn take(&mut self, grant: GrantId) -> GrantDays {
        let days = self.grants.remove(&grant).unwrap_or_default();
        if let Some(oldest) = days.oldest() {
            self.by_oldest_day.remove(&(oldest, grant));
        }
        days
    }

    fn get(&self, grant: GrantId, day: u32) -> Option<StoredDayKey> {
        let days = self.grants.get(&grant)?;
        if let Some((_, sealed)) = days.recent.iter().find(|(of, _)| *of == day) {
            return Some(StoredDayKey::Sealed(*sealed));
        }
        let rows = &self.backed_up;
        let at = rows.binary_search_by_key(&(grant, day), |row| (row.grant, row.day));
        let row = at.ok().and_then(|at| rows.get(at));
        let stored = row.map_or(StoredDayKey::OnDisk, |it| StoredDayKey::Sealed(it.sealed));
        days.stored.contains(day).then_some(stored)
    }

    /// Deletes some of the keys of days before `first_kept`. Returns whether more are left.
    pub(crate) fn prune(&mut self, entry: &mut Entry, first_kept: u32) -> bool {
        for _ in 0..limits::FORGET_ROWS {
            let oldest = self.by_oldest_day.first().copied();
            let Some((day, grant)) = oldest.filter(|(day, _)| *day < first_kept) else {
                return false;
            };
            let mut days = self.take(grant);
            days.delete(entry, grant, day);
            days.erased.remove(day);
            entry.touch(self.insert((grant, days)));
        }
        true
    }
}

impl State {
    /// The key of a grant's day; none before the first call, and after erasure or pruning.
    #[must_use]
    pub fn day_key(&self, grant: &GrantId, day: u32) -> Option<StoredDayKey> {
        match self.day_keys.get(&(*grant, day)) {
            Some(key) => key.map(StoredDayKey::Plain),
            None => self.sealed_keys.get(*grant, day),
        }
    }

    /// Whether a grant's day has a key, or had one that was erased. Such a day never gets a new
    /// key.
    #[must_use]
    pub fn has_had_day_key(&self, grant: &GrantId, day: u32) -> bool {
        let days = self.sealed_keys.grants.get(grant);
        self.day_keys.contains_key(&(*grant, day)) || days.is_some_and(|days| days.has_had(day))
    }

    /// The days for which a grant has a key.
    pub fn days_with_keys(&self, grant: GrantId) -> impl Iterator<Item = u32> {
        let plain = self.day_keys.range((grant, 0)..=(grant, u32::MAX));
        let plain = plain.filter_map(|((_, day), key)| key.map(|_| *day));
        let sealed = self.sealed_keys.grants.get(&grant).into_iter();
        plain.chain(sealed.flat_map(|days| days.stored.iter()))
    }

    /// Each grant and day that has an encrypted key, in this order.
    pub fn sealed_days(&self) -> impl Iterator<Item = (GrantId, u32)> {
        let grants = self.sealed_keys.grants.iter();
        grants.flat_map(|(grant, days)| days.stored.iter().map(|day| (*grant, day)))
    }

    /// The keys that are not encrypted yet, by grant and day. `None` stands for an erased key.
    pub fn plain_day_keys(&self) -> impl Iterator<Item = (GrantId, u32, Option<DayKey>)> {
        let keys = self.day_keys.iter();
        keys.map(|((grant, day), key)| (*grant, *day, *key))
    }

    /// Stores a key as plaintext. The first key of a day stays, because calls may have used it.
    pub(crate) fn day_key_put(
        &mut self,
        entry: &mut Entry,
        grant: GrantId,
        day: u32,
        key: DayKey,
    ) -> CommandResult {
        if !self.grants.contains_key(&grant) {
            return CommandResult::NotFound;
        }
        let changed = !self.has_had_day_key(&grant, day);
        if changed {
            if self.is_full(Bound::DayKeys) {
                return self.full(Bound::DayKeys);
            }
            self.day_keys.insert((grant, day), Some(key));
            entry.touch(Row::DayKey(grant, day));
        }
        let revision = 1;
        CommandResult::Put { revision, changed }
    }

    /// Stores encrypted keys: new ones or, with `replaces`, ones that are now stored as plaintext.
    pub(crate) fn sealed_keys_put(
        &mut self,
        entry: &mut Entry,
        grant: GrantId,
        keys: Vec<(u32, SealedDayKey)>,
        replaces: bool,
    ) -> CommandStepResult {
        within("day keys", keys.len(), limits::DAY_KEYS_PUT)?;
        if !replaces && !self.grants.contains_key(&grant) {
            return Err(CommandResult::NotFound);
        }
        let yesterday = day_of(entry.t).saturating_sub(1);
        let mut days = self.sealed_keys.take(grant);
        days.recent.retain(|(day, _)| *day >= yesterday);
        for (day, sealed) in keys {
            if days.has_had(day) || replaces != self.day_keys.contains_key(&(grant, day)) {
                continue;
            }
            if replaces {
                entry.touch(Row::DayKey(grant, day));
            }
            if self.day_keys.remove(&(grant, day)) == Some(None) {
                days.erased.insert(day);
                continue;
            }
            days.stored.insert(day);
            if (yesterday..=yesterday.saturating_add(2)).contains(&day) {
                days.recent.push((day, sealed));
            }
            let row = DiskDayKey::row_key(grant, day);
            entry.disk_writes.push((row, Some(codec::encode(&sealed))));
        }
        entry.touch(self.sealed_keys.insert((grant, days)));
        Ok(DONE)
    }

    /// Returns whether there was a key.
    pub(crate) fn erase_day_key(&mut self, entry: &mut Entry, grant: GrantId, day: u32) -> bool {
        if self.sealed_keys.get(grant, day).is_none() {
            let key = self.day_keys.get_mut(&(grant, day));
            return key.and_then(Option::take).is_some();
        }
        let mut days = self.sealed_keys.take(grant);
        days.delete(entry, grant, day);
        days.erased.insert(day);
        entry.touch(self.sealed_keys.insert((grant, days)));
        true
    }
}
