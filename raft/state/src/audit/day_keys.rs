//! Day keys: one for each grant and UTC day, for commitments and payloads.
//!
//! Keys are encrypted with the payload secret and stored on disk. Memory holds only which days have
//! a key, and the keys that calls still use. A key from before `SEALED_DAY_KEYS`, or from before
//! the payload secret exists, is in memory as plaintext until the leader encrypts it.

mod day_set;
mod disk_rows;

use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};

use serde::{Deserialize, Serialize};

use self::day_set::DaySet;
pub use self::disk_rows::{DISK_ROWS, DiskDayKey};
use super::entry::Entry;
use super::evidence::day_of;
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::command::{DayKey, GrantId, Micros, SealedDayKey};
use crate::effects::{Bound, CommandResult};
use crate::rows::encoding::raw_key;
use crate::rows::{DayKeySweep, InlineRows, OptionalRow, Rows, row, table};
use crate::table::KeyTable;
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

/// The day keys that are in memory, and the days that have one on disk.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DayKeyTables {
    /// The keys that are not encrypted yet, by grant and day; `None` for an erased key.
    pub(crate) plain: InlineRows<row::DayKey>,
    pub(super) sealed: Rows<row::GrantDays>,
    by_oldest_day: KeyTable<(u32, GrantId)>,
    /// Only in the state of a backup, which has no store. Ordered by grant and day.
    backed_up: Vec<DiskDayKey>,
    /// The progress of deleting the keys of pruned records.
    sweep: OptionalRow<row::Sweep>,
}

table! {
    DayKey: (GrantId, u32) => Option<DayKey>, in day_keys.plain;
    key: b"d" + raw_key;
    codec: pair();
    kind: DayKey;
    archive: Elsewhere;
}

table! {
    GrantDays: GrantId => GrantDays, in day_keys.sealed;
    key: b"6" + raw_key;
    codec: pair();
    kind: DayKey;
    archive: Elsewhere;
    insert: |state, entry, grant, days| state.day_keys.insert_sealed(entry, grant, days);
}

table! {
    Sweep: () => DayKeySweep, in day_keys.sweep;
    key: b"v" + raw_key;
    codec: value(|_| ());
    kind: LogProgress;
    archive: WriteOnce;
}

impl DayKeyTables {
    /// Holds a backup's day keys in memory, where [`Self::get`] finds them.
    pub fn hold_backed_up(&mut self, mut keys: Vec<DiskDayKey>) {
        keys.sort_unstable_by_key(|key| (key.grant, key.day));
        self.backed_up = keys;
    }

    /// A grant without any day has no row.
    fn insert_sealed(&mut self, entry: &mut Entry, grant: GrantId, days: GrantDays) {
        let Some(oldest) = days.oldest() else {
            return self.sealed.write_again(entry, grant);
        };
        self.by_oldest_day.insert((oldest, grant));
        self.sealed.insert(entry, grant, days);
    }

    /// Starts deleting the day keys that no record from `since` on needs.
    pub(crate) fn start_sweep(&mut self, entry: &mut Entry, since: Micros) {
        // A call uses the key of the day on which it began, and writes its last record at most a
        // day later.
        let day = day_of(since).saturating_sub(1);
        self.sweep.set(entry, Some(DayKeySweep { day, upto: None }));
    }

    pub(crate) fn is_sweeping(&self) -> bool {
        self.sweep.is_some()
    }

    /// Deletes the next batch of keys whose records were pruned. If that ends the sweep, returns
    /// the first day whose keys stay.
    pub(crate) fn continue_sweep(&mut self, entry: &mut Entry) -> Option<u32> {
        let DayKeySweep { day, upto } = (*self.sweep)?;
        if self.prune_sealed(entry, day) {
            return None;
        }
        let later = self.plain.range((upto.map_or(Unbounded, Excluded), Unbounded));
        let keys = Vec::from_iter(later.map(|(key, _)| *key).take(limits::FORGET_ROWS));
        for key in keys.iter().filter(|(_, of)| *of < day) {
            self.plain.remove(entry, key);
        }
        let upto = if keys.len() == limits::FORGET_ROWS { keys.last() } else { None };
        self.sweep.set(entry, upto.map(|upto| DayKeySweep { day, upto: Some(*upto) }));
        self.sweep.is_none().then_some(day)
    }

    fn take_sealed(&mut self, entry: &mut Entry, grant: GrantId) -> GrantDays {
        let days = self.sealed.remove(entry, &grant).unwrap_or_default();
        if let Some(oldest) = days.oldest() {
            self.by_oldest_day.remove(&(oldest, grant));
        }
        days
    }

    fn sealed_key(&self, grant: GrantId, day: u32) -> Option<StoredDayKey> {
        let days = self.sealed.get(&grant)?;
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
    fn prune_sealed(&mut self, entry: &mut Entry, first_kept: u32) -> bool {
        for _ in 0..limits::FORGET_ROWS {
            let oldest = self.by_oldest_day.first().copied();
            let Some((day, grant)) = oldest.filter(|(day, _)| *day < first_kept) else {
                return false;
            };
            let mut days = self.take_sealed(entry, grant);
            days.delete(entry, grant, day);
            days.erased.remove(day);
            self.insert_sealed(entry, grant, days);
        }
        true
    }

    /// The key of a grant's day; none before the first call, and after erasure or pruning.
    #[must_use]
    pub fn get(&self, grant: &GrantId, day: u32) -> Option<StoredDayKey> {
        match self.plain.get(&(*grant, day)) {
            Some(key) => key.map(StoredDayKey::Plain),
            None => self.sealed_key(*grant, day),
        }
    }

    /// Whether a grant's day has a key, or had one that was erased. Such a day never gets a new
    /// key.
    #[must_use]
    pub fn has_had(&self, grant: &GrantId, day: u32) -> bool {
        let days = self.sealed.get(grant);
        self.plain.contains_key(&(*grant, day)) || days.is_some_and(|days| days.has_had(day))
    }

    /// The days for which a grant has a key.
    pub fn days_with_keys(&self, grant: GrantId) -> impl Iterator<Item = u32> {
        let plain = self.plain.range((grant, 0)..=(grant, u32::MAX));
        let plain = plain.filter_map(|((_, day), key)| key.map(|_| *day));
        let sealed = self.sealed.get(&grant).into_iter();
        plain.chain(sealed.flat_map(|days| days.stored.iter()))
    }

    /// Each grant and day that has an encrypted key, in this order.
    pub fn sealed_days(&self) -> impl Iterator<Item = (GrantId, u32)> {
        let grants = self.sealed.iter();
        grants.flat_map(|(grant, days)| days.stored.iter().map(|day| (*grant, day)))
    }

    /// The keys that are not encrypted yet, by grant and day. `None` stands for an erased key.
    pub fn iter_plain(&self) -> impl Iterator<Item = (GrantId, u32, Option<DayKey>)> {
        let keys = self.plain.iter();
        keys.map(|((grant, day), key)| (*grant, *day, *key))
    }

    /// Returns whether there was a key.
    pub(crate) fn erase(&mut self, entry: &mut Entry, grant: GrantId, day: u32) -> bool {
        if self.sealed_key(grant, day).is_none() {
            let has_key = self.plain.get(&(grant, day)).is_some_and(Option::is_some);
            if has_key {
                self.plain.insert(entry, (grant, day), None);
            }
            return has_key;
        }
        let mut days = self.take_sealed(entry, grant);
        days.delete(entry, grant, day);
        days.erased.insert(day);
        self.insert_sealed(entry, grant, days);
        true
    }
}

impl State {
    /// Stores a key as plaintext. The first key of a day stays, because calls may have used it.
    pub(crate) fn day_key_put(
        &mut self,
        entry: &mut Entry,
        grant: GrantId,
        day: u32,
        key: DayKey,
    ) -> CommandResult {
        if !self.grants.contains(&grant) {
            return CommandResult::NotFound;
        }
        let changed = !self.day_keys.has_had(&grant, day);
        if changed {
            if self.is_full(Bound::DayKeys) {
                return self.full(Bound::DayKeys);
            }
            self.day_keys.plain.insert(entry, (grant, day), Some(key));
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
        if !replaces && !self.grants.contains(&grant) {
            return Err(CommandResult::NotFound);
        }
        let yesterday = day_of(entry.t).saturating_sub(1);
        let mut days = self.day_keys.take_sealed(entry, grant);
        days.recent.retain(|(day, _)| *day >= yesterday);
        for (day, sealed) in keys {
            if days.has_had(day) || replaces != self.day_keys.plain.contains_key(&(grant, day)) {
                continue;
            }

            if self.day_keys.plain.remove(entry, &(grant, day)) == Some(None) {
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
        self.day_keys.insert_sealed(entry, grant, days);
        Ok(DONE)
    }
}
