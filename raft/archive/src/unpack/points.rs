//! Finds the newest point that a signed record names and whose chain is whole, and loads its rows.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_state::{HEAD_ROW, codec};

use super::recent::ClaimedHead;
use super::{ArchivedState, UnpackPurpose, Unpacking};
use crate::error::{ArchiveError, ObjectFault, ObjectProblem, note_problem};
use crate::layout::{self, PART_BYTES_MAX};
use crate::parallel::{FETCHED_AT_ONCE, fetch_each};
use crate::points::{ContentId, ListedPoints, PointHeader, PointId, RowList};
use crate::store::ObjectVersion;

/// After this many points whose later records cannot be read, the fault is in the records.
const UNREADABLE_STARTS_MAX: usize = 4;

/// Rows by their keys.
pub(super) type ArchivedRows = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Debug)]
pub(super) struct LoadedRows {
    pub(super) rows: ArchivedRows,
    pub(super) state: ArchivedState,
    /// See [`super::Unpacked::secrets`].
    pub(super) secrets: Option<ArchivedState>,
    pub(super) is_legacy: bool,
}

/// Reads a chain from its newest point back, so the first version of a row is the one that counts.
#[derive(Debug)]
struct ChainReader {
    /// `None` after the whole state.
    next: Option<PointId>,
    rows: ArchivedRows,
    shards: BTreeSet<ContentId>,
    removed_shards: BTreeSet<ContentId>,
}

impl ChainReader {
    fn add(&mut self, id: PointId, content: &RowList, key: &str) -> Result<(), ObjectProblem> {
        let header = content.each_row(|key, value| {
            if !self.rows.contains_key(key) {
                self.rows.insert(key.to_vec(), value.to_vec());
            }
        })?;
        let header: PointHeader =
            codec::decode(header).map_err(|_| ObjectFault::Changed.of(key))?;
        let kept = header.added_shards.iter().filter(|it| !self.removed_shards.contains(it));
        self.shards.extend(kept);
        self.removed_shards.extend(header.removed_shards);
        self.next = header.previous.map(|content| PointId { content, state: id.state });
        Ok(())
    }
}

impl Unpacking<'_> {
    /// For [`UnpackPurpose::RestoreRecent`], this also unpacks the records that follow the rows.
    pub(super) fn newest_rows(
        &mut self,
        tell: &mut dyn FnMut(&str),
    ) -> Result<Option<LoadedRows>, ArchiveError> {
        let mut sizes = BTreeSet::from_iter(self.archive.changed_states()?);
        sizes.extend(self.states.iter().filter_map(|object| layout::record_of(&object.key)));
        let mut unreadable = Vec::new();
        for size in sizes.into_iter().rev() {
            let mut rows = self.of_chain(size, &mut unreadable, tell)?;
            if rows.is_none() {
                rows = self.legacy_rows(size, &mut unreadable, tell)?;
            }
            if rows.is_some() {
                return Ok(rows);
            }
        }
        unreadable.into_iter().next().map_or(Ok(None), |newest| Err(newest.into()))
    }

    /// In a recent restore, fetches the records after an object. False if that fails, which may be
    /// the fault of a forged object.
    pub(super) fn begin_after(
        &mut self,
        head: ClaimedHead<'_>,
        unreadable: &mut Vec<ObjectProblem>,
        tell: &mut dyn FnMut(&str),
    ) -> Result<bool, ArchiveError> {
        let key = head.key;
        let is_read = note_problem(self.records_after(head, tell), unreadable)?.is_some();
        if !is_read {
            self.unrecorded.push(key.to_owned());
        }
        match unreadable.first() {
            Some(newest) if unreadable.len() >= UNREADABLE_STARTS_MAX => Err(newest.clone().into()),
            _ => Ok(is_read),
        }
    }

    fn of_chain(
        &mut self,
        state: u64,
        unreadable: &mut Vec<ObjectProblem>,
        tell: &mut dyn FnMut(&str),
    ) -> Result<Option<LoadedRows>, ArchiveError> {
        let listed = self.archive.chain(state, &self.states, &mut self.problems)?;
        // No point from this size on can be loaded.
        let mut broken_from = u64::MAX;
        for (id, object) in listed.iter().rev() {
            if id.content.size >= broken_from {
                continue;
            }
            let Some(recorded_at) = self.record_of(*id, object, unreadable, tell)? else {
                continue;
            };
            tell("loading the rows");
            let mut reader = ChainReader {
                next: Some(*id),
                rows: ArchivedRows::new(),
                shards: BTreeSet::new(),
                removed_shards: BTreeSet::new(),
            };
            if note_problem(self.read_chain(&mut reader, &listed), &mut self.problems)?.is_some() {
                let state = ArchivedState { size: id.content.size, recorded_at };
                return self.with_shards(reader, state).map(Some);
            }
            broken_from = reader.next.map_or(0, |broken| broken.content.size);
        }
        Ok(None)
    }

    /// The index of the point's signed record.
    fn record_of(
        &mut self,
        id: PointId,
        object: &ObjectVersion,
        unreadable: &mut Vec<ObjectProblem>,
        tell: &mut dyn FnMut(&str),
    ) -> Result<Option<u64>, ArchiveError> {
        let size = id.content.size;
        if self.purpose == UnpackPurpose::RestoreRecent && size < self.keys_as_of {
            let mut row = Vec::new();
            let read = id.content.read(&*self.archive.store, object, id.bytes_max());
            let read = read.and_then(|content| {
                let take = |key: &[u8], value: &[u8]| {
                    if key == HEAD_ROW {
                        row.extend(value);
                    }
                };
                Ok(content.each_row(take).map(drop)?)
            });
            if note_problem(read, &mut self.problems)?.is_none()
                || !self.begin_after(
                    ClaimedHead { key: &object.key, size, row },
                    unreadable,
                    tell,
                )?
            {
                return Ok(None);
            }
        }
        let recorded_at = self.required.points.get(&id).copied();
        if recorded_at.is_none() {
            self.unrecorded.push(object.key.clone());
        }
        Ok(recorded_at.filter(|record| *record < self.keys_as_of))
    }

    /// After an error, `reader.next` is the point that cannot be read.
    fn read_chain(
        &self,
        reader: &mut ChainReader,
        listed: &ListedPoints,
    ) -> Result<(), ArchiveError> {
        let store = &*self.archive.store;
        let is_wanted = |id: &PointId| Some(*id) <= reader.next && !id.is_whole();
        let changes = Vec::from_iter(listed.iter().rev().filter(|(id, _)| is_wanted(id)));
        let read = |(id, object): &(&PointId, &ObjectVersion)| {
            id.content.read(store, object, id.bytes_max())
        };
        for ((id, object), content) in fetch_each(&changes, FETCHED_AT_ONCE, read) {
            if reader.next > Some(**id) {
                break;
            }
            // The others are left from interrupted uploads.
            if reader.next == Some(**id) {
                reader.add(**id, &content?, &object.key)?;
            }
        }
        while let Some(id) = reader.next {
            let missing = || ObjectFault::Missing.of(&id.key(&self.archive.log));
            let object = listed.get(&id).ok_or_else(missing)?;
            reader.add(id, &read(&(&id, object))?, &object.key)?;
        }
        Ok(())
    }

    fn with_shards(
        &mut self,
        reader: ChainReader,
        state: ArchivedState,
    ) -> Result<LoadedRows, ArchiveError> {
        let ChainReader { mut rows, shards, .. } = reader;
        rows.retain(|_, value| !value.is_empty());
        let stored = BTreeMap::from_iter(self.keys.shards());
        let mut is_whole = shards.is_empty() || !self.keys.is_empty();
        // An auditor's copy has no erasable objects at all.
        if !self.keys.is_empty() {
            for id in shards.into_iter() {
                let missing = || ObjectFault::Missing.of(&self.keys.shard_key(id));
                let object = stored.get(&id).ok_or_else(|| missing().into());
                let read = object.and_then(|object| {
                    let content = id.read(self.keys.store(), object, PART_BYTES_MAX)?;
                    let take =
                        |key: &[u8], value: &[u8]| drop(rows.insert(key.into(), value.into()));
                    Ok(content.each_row(take).map(drop)?)
                });
                is_whole &= note_problem(read, &mut self.problems)?.is_some();
            }
        }
        Ok(LoadedRows { rows, state, secrets: is_whole.then_some(state), is_legacy: false })
    }

    /// Whether the records name a point after this size. If no problem says why it was not loaded,
    /// its object is missing.
    pub(super) fn name_newer_point(&mut self, size: u64) -> bool {
        let mut recorded = self.required.points.iter().rev();
        let newest = recorded.find(|(_, record)| **record < self.keys_as_of).map(|(id, _)| *id);
        let Some(newest) = newest.filter(|id| id.content.size > size) else {
            return false;
        };
        let is_of_rows = |problem: &ObjectProblem| {
            [layout::STATE, layout::CHANGES].iter().any(|it| problem.key.starts_with(it))
                && matches!(
                    problem.fault,
                    ObjectFault::Missing | ObjectFault::Changed | ObjectFault::TooLarge
                )
        };
        if !self.problems.iter().any(is_of_rows) {
            self.problems.push(ObjectFault::Missing.of(&newest.key(&self.archive.log)));
        }
        true
    }

    /// Checks that every point which the records name is stored, unless its state was pruned.
    pub(super) fn compare_points(&mut self) -> Result<(), ArchiveError> {
        let mut chains: BTreeMap<u64, Vec<PointId>> = BTreeMap::new();
        for id in self.required.points.keys().filter(|id| id.state >= self.required.pruned_before) {
            chains.entry(id.state).or_default().push(*id);
        }
        // A point is stored before its record, so this listing comes after the records.
        let states = self.archive.states(&mut self.problems)?;
        for (state, recorded) in chains {
            let listed = self.archive.chain(state, &states, &mut self.problems)?;
            let archive = self.archive;
            let check = |id: &PointId| {
                let missing = || ObjectFault::Missing.of(&id.key(&archive.log));
                let object = listed.get(id).ok_or_else(missing)?;
                id.content.read(&*archive.store, object, id.bytes_max()).map(drop)
            };
            for (_, checked) in fetch_each(&recorded, FETCHED_AT_ONCE, check) {
                note_problem(checked, &mut self.problems)?;
            }
            let others = listed.iter().filter(|(id, _)| recorded.binary_search(id).is_err());
            self.unrecorded.extend(others.map(|(_, object)| object.key.clone()));
        }
        self.unrecorded.sort_unstable();
        self.unrecorded.dedup();
        Ok(())
    }
}
