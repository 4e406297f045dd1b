//! Reads the snapshots that versions 1.0.0 and 1.1.0 stored in place of points: an hourly state,
//! its private rows, and the newest secrets. Each counts only if a signed record has its digest.

use std::collections::BTreeSet;

use tollbook_audit::{hex, sha256};
use tollbook_state::{HEAD_ROW, State, codec};

use super::points::{ArchivedRows, LoadedRows};
use super::recent::ClaimedHead;
use super::{ArchivedState, UnpackPurpose, Unpacking};
use crate::compression;
use crate::error::{ArchiveError, ObjectFault, ObjectProblem, note_problem};
use crate::keys::{PRIVATE, SECRETS};
use crate::layout::{self, COMPRESSED, OBJECT_BYTES_MAX, STATE};
use crate::parallel::{at_once, fetch_each};
use crate::store::{ObjectStore, ObjectVersion};

/// The content of one object.
struct RowSnapshot {
    /// The `query` of its record.
    query: String,
    rows: ArchivedRows,
}

impl RowSnapshot {
    fn read(store: &dyn ObjectStore, object: &ObjectVersion) -> Result<Self, ArchiveError> {
        let (bytes, _) = compression::read(store, object, OBJECT_BYTES_MAX)?;
        let rows = codec::decode(&bytes).map_err(|_| ObjectFault::NotRecorded.of(&object.key))?;
        Ok(Self { query: query_of(&bytes), rows })
    }
}

fn query_of(bytes: &[u8]) -> String {
    format!("sha256={}", hex(&sha256(&[bytes])))
}

fn size_of_state(object: &ObjectVersion) -> Option<u64> {
    layout::number(object.name(), COMPRESSED)
}

impl Unpacking<'_> {
    /// The state of this size, if there is one, with its private rows and the newest secrets.
    pub(super) fn legacy_rows(
        &mut self,
        size: u64,
        unreadable: &mut Vec<ObjectProblem>,
        tell: &mut dyn FnMut(&str),
    ) -> Result<Option<LoadedRows>, ArchiveError> {
        let Some(object) = self.states.iter().find(|it| size_of_state(it) == Some(size)).cloned()
        else {
            return Ok(None);
        };
        let read = RowSnapshot::read(&*self.archive.store, &object);
        let Some(RowSnapshot { query, mut rows }) = note_problem(read, &mut self.problems)? else {
            return Ok(None);
        };
        let row = rows.get(&HEAD_ROW[..]).cloned().unwrap_or_default();
        if self.purpose == UnpackPurpose::RestoreRecent
            && !self.begin_after(ClaimedHead { key: &object.key, size, row }, unreadable, tell)?
        {
            return Ok(None);
        }
        let Some(recorded_at) = self.required.digests.get(&query).copied() else {
            self.problems.push(ObjectFault::NotRecorded.of(&object.key));
            return Ok(None);
        };
        let private = self.add_newest(PRIVATE, Some(size), &mut rows)?;
        let recorded_at = private.map_or(0, |it| it.recorded_at).max(recorded_at);
        let secrets = self.add_newest(SECRETS, None, &mut rows)?;
        let state = ArchivedState { size, recorded_at };
        Ok(Some(LoadedRows { rows, state, secrets, is_legacy: true }))
    }

    /// Adds the newest erasable snapshot of this kind, and perhaps size, that has a record.
    fn add_newest(
        &mut self,
        kind: &str,
        size: Option<u64>,
        rows: &mut ArchivedRows,
    ) -> Result<Option<ArchivedState>, ArchiveError> {
        let objects = self.keys.contents(kind).rev();
        for (id, object) in objects.filter(|(id, _)| size.is_none_or(|size| size == id.size)) {
            let read = RowSnapshot::read(self.keys.store(), object);
            let Some(mut snapshot) = note_problem(read, &mut self.problems)? else {
                continue;
            };
            if let Some(recorded_at) = self.required.digests.get(&snapshot.query).copied() {
                rows.append(&mut snapshot.rows);
                return Ok(Some(ArchivedState { size: id.size, recorded_at }));
            }
            self.problems.push(ObjectFault::NotRecorded.of(&object.key));
        }
        Ok(None)
    }

    /// Checks that the loaded state's private rows exist. They were stored before the state.
    pub(super) fn compare_private_rows(&mut self, at: ArchivedState, state: &State) {
        if at.recorded_at < self.settled
            && state.servers.without_definition().next().is_some()
            && self.keys.contents(PRIVATE).all(|(id, _)| id.size != at.size)
        {
            self.problems.push(ObjectFault::Missing.of(&self.keys.private_pattern(at.size)));
        }
    }

    /// Checks that each state has its digest in the log, and that none is gone which a settled
    /// record calls stored. The states of pruned records may be gone, and so may their digests.
    pub(super) fn compare_legacy_states(&mut self) -> Result<(), ArchiveError> {
        let is_retained = |size: u64| size >= self.required.pruned_before;
        let listed: BTreeSet<u64> = self.states.iter().filter_map(size_of_state).collect();
        for (size, record) in self.required.states.iter().copied() {
            if record < self.settled && is_retained(size) && !listed.contains(&size) {
                let key = format!("{STATE}/{}/{size:020}{COMPRESSED}", self.archive.log);
                self.problems.push(ObjectFault::Missing.of(&key));
            }
        }
        let retained = self.states.iter().filter(|it| size_of_state(it).is_some_and(is_retained));
        let retained = Vec::from_iter(retained);
        let store = &*self.archive.store;
        let digests = &self.required.digests;
        let check = |object: &&ObjectVersion| {
            let (bytes, _) = compression::read(store, object, OBJECT_BYTES_MAX)?;
            let recorded = digests.get(&query_of(&bytes));
            recorded.ok_or_else(|| ObjectFault::NotRecorded.of(&object.key).into())
        };
        for (_, checked) in fetch_each(&retained, at_once(OBJECT_BYTES_MAX), check) {
            note_problem(checked, &mut self.problems)?;
        }
        Ok(())
    }
}
