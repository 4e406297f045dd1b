//! Compares an unpacked archive's payloads, day keys and states with what its records require.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_audit::Micros;
use tollbook_audit::payload::{PayloadFault, PayloadFiles, first_record_since};
use tollbook_audit::read::{RecordKind, RecordView};
use tollbook_state::State;

use super::Unpacking;
use crate::compression;
use crate::error::{ArchiveError, ObjectFault};
use crate::keys::KeyStore;
use crate::layout::{ArchivedFile, OBJECT_BYTES_MAX, state_key};
use crate::parallel::{at_once, fetch_each};
use crate::required::{DAY_US, RequiredObjects, signed_records};
use crate::state::{ArchivedState, RowSnapshot};
use crate::store::ObjectVersion;

impl Unpacking<'_> {
    /// The first record whose payload must exist. The mark in the erasable place is exact but not
    /// signed, so it counts only as far as the log's retention allows.
    pub(super) fn first_retained(
        &mut self,
        required: &RequiredObjects,
        state: &State,
        keys: &KeyStore,
    ) -> Result<u64, ArchiveError> {
        let until = Micros(required.expired_until_us(state.capture().retention_us));
        let allowed = first_record_since(self.into, until, self.signed);
        let allowed = allowed.map_err(ArchiveError::at(&self.log))?.max(required.pruned_before);
        let claimed = keys.expired_before();
        if keys.is_empty() {
            return Ok(allowed);
        }
        // A mark above all records is no fault if they have all expired.
        if claimed.min(self.signed) > allowed {
            self.problems.push(ObjectFault::ExpiresEarly.of(&keys.expiry_key(claimed)));
            return Ok(allowed);
        }
        Ok(claimed)
    }

    /// Checks that each record from `first` to `settled` has its payload, and the key for it.
    /// `state` has the archive's day keys.
    pub(super) fn compare_payloads(
        &mut self,
        (first, settled): (u64, u64),
        required: &RequiredObjects,
        keys: Option<(&KeyStore, &State)>,
    ) {
        let day_keys = keys.into_iter().flat_map(|(_, state)| state.sealed_days());
        let mut held = BTreeSet::from_iter(required.erased.keys().cloned());
        held.extend(day_keys.map(|(id, day)| (String::from_utf8_lossy(&id.0).into(), day.into())));
        let (mut files, mut faults) = (PayloadFiles::open(self.into), BTreeMap::new());
        let (mut first_day, mut keyless) = (None, BTreeMap::new());
        for (index, record) in signed_records(self.into, first, settled) {
            let Ok(view) = RecordView::parse(&record) else { break };
            let first_day = *first_day.get_or_insert(view.t.0 / DAY_US);
            let Some(payload) = view.payload else { continue };
            match files.read(index, &payload) {
                Ok(_) | Err(PayloadFault::Expired) => {}
                Err(PayloadFault::Changed) => {
                    faults.entry(payload.file).or_insert(ObjectFault::WrongPayloads(index));
                }
                Err(PayloadFault::Cut | PayloadFault::Missing | PayloadFault::Unreadable) => {
                    faults.entry(payload.file).or_insert(ObjectFault::LacksPayloads(index));
                }
            }
            // Pruning deletes the keys of earlier days, which a call around midnight can have.
            if let Some((grant, day)) = day_key_of(&view).filter(|(_, day)| *day >= first_day)
                && !held.contains(&(grant, day))
            {
                keyless.entry(day).or_insert(index);
            }
        }
        for (file, fault) in faults {
            let folder = ArchivedFile::Payloads(file).folder(&self.archive.log);
            if !self.problems.iter().any(|known| known.key.starts_with(&folder)) {
                self.problems.push(fault.of(&folder));
            }
        }
        for (day, index) in keyless {
            let pattern = keys.map(|(keys, _)| keys.day_key_pattern(day));
            self.problems.extend(pattern.map(|key| ObjectFault::LacksDayKey(index).of(&key)));
        }
    }

    /// Checks that the newest state's private rows exist. They are stored before the state.
    pub(super) fn compare_private_rows(
        &mut self,
        state: Option<ArchivedState>,
        settled: u64,
        keys: Option<(&KeyStore, &State)>,
    ) {
        if let Some((state, (keys, stored))) = state.zip(keys)
            && state.recorded_at < settled
            && stored.servers_without_definition().next().is_some()
            && keys.private(state.size).next().is_none()
        {
            self.problems.push(ObjectFault::Missing.of(&keys.private_pattern(state.size)));
        }
    }

    /// Checks that each state has its digest in the log, and that none is gone which a record below
    /// `settled` calls stored. The states of pruned records may be gone, and so may their digests.
    pub(super) fn compare_states(
        &mut self,
        states: &[(u64, ObjectVersion)],
        settled: u64,
        required: &RequiredObjects,
    ) -> Result<(), ArchiveError> {
        let is_retained = |size: u64| size >= required.pruned_before;
        let listed: BTreeSet<u64> = states.iter().map(|(size, _)| *size).collect();
        for (size, record) in required.states.iter().copied() {
            if record < settled && is_retained(size) && !listed.contains(&size) {
                self.problems.push(ObjectFault::Missing.of(&state_key(&self.archive.log, size)));
            }
        }
        let retained: Vec<_> = states.iter().filter(|(size, _)| is_retained(*size)).collect();
        let store = &*self.archive.store;
        let digest = |(size, object): &&(u64, ObjectVersion)| {
            let (bytes, _) = compression::read(store, object, OBJECT_BYTES_MAX)?;
            Ok(RowSnapshot { size: *size, bytes }.record_query())
        };
        for ((_, object), digest) in fetch_each(&retained, at_once(OBJECT_BYTES_MAX), digest) {
            let problem = match digest {
                Ok(digest) if required.digests.contains(&digest) => continue,
                Ok(_) => ObjectFault::NotRecorded.of(&object.key),
                Err(ArchiveError::Object(problem)) => problem,
                Err(error) => return Err(error),
            };
            if !self.problems.contains(&problem) {
                self.problems.push(problem);
            }
        }
        Ok(())
    }
}

/// The grant and the day of an intent's key. A call's ID begins with its time in milliseconds.
fn day_key_of(record: &RecordView<'_>) -> Option<(String, u64)> {
    let call = record.call.filter(|_| record.kind == RecordKind::Intent)?.raw();
    let millis = u64::from_str_radix(&call.get(..13)?.replace('-', ""), 16).ok()?;
    Some((record.grant?.decode().into_owned(), millis / (DAY_US / 1_000)))
}
