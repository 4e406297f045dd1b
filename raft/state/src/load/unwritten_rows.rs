//! Decides when changed rows are encoded, hashed and written.
//!
//! Consecutive calls change the same few rows, and each creates a row that its outcome deletes. So
//! the rows of entries that record only calls are collected, and a later entry writes their newest
//! values. The stored state is always that of an entry which has written all rows, and a replay
//! begins there.
//!
//! The audit log has a hash of all writes. So the rules and limits here are part of its format.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::State;
use crate::audit::entry::Entry;
use crate::command::RELEASE_2_0;
use crate::effects::Write;
use crate::rows::{Row, RowMap, StoredVersion, sorted};

/// Writing more rows at once would delay calls.
const UNWRITTEN_ROWS_MAX: usize = 1024;
/// Limits how far the stored state is behind, even if no checkpoint is made.
const UNWRITTEN_ENTRIES_MAX: usize = 256;

/// The rows that have changed since an entry last wrote any.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnwrittenRows {
    /// A row that was created and is deleted again needs no write.
    rows: Arc<RowMap<StoredVersion>>,
    entries: usize,
}

/// States with the same rows are equal, whether or not they have written them.
impl PartialEq for UnwrittenRows {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl State {
    /// Ends an entry, and returns its writes. It has none if a later entry will make them.
    pub(crate) fn take_writes(&mut self, entry: &mut Entry) -> Vec<Write> {
        if self.may_leave_unwritten(entry) {
            self.collect_rows(entry);
            return Vec::new();
        }
        self.tracker.note_entry(entry);
        let earlier = core::mem::take(&mut self.unwritten).rows;
        let mut rows = sorted(earlier.keys().filter(|row| !entry.dirty.contains(row)));
        rows.append(&mut entry.dirty.sorted());
        let mut writes = self.encode_rows(&rows);
        writes.append(&mut entry.disk_writes);
        self.digest_writes(&mut writes);
        let mut all = core::mem::take(&mut entry.writes_before_seal);
        all.append(&mut writes);
        all
    }

    /// Brings the digest up to date with all earlier entries, so that a checkpoint can cover it.
    pub(crate) fn write_earlier_rows(&mut self, entry: &mut Entry) {
        let earlier = core::mem::take(&mut self.unwritten).rows;
        if !earlier.is_empty() {
            let mut writes = self.encode_rows(&sorted(earlier.keys()));
            self.digest_writes(&mut writes);
            entry.writes_before_seal.append(&mut writes);
        }
    }

    /// The records of calls make a seal due, whose entry writes the rows. Backups and pruning
    /// expect any other change to be stored once it is acknowledged.
    fn may_leave_unwritten(&self, entry: &Entry) -> bool {
        self.version() >= RELEASE_2_0
            && entry.records_only_calls()
            && entry.disk_writes.is_empty()
            && entry.writes_before_seal.is_empty()
            && self.unwritten.entries < UNWRITTEN_ENTRIES_MAX
            && self.unwritten.rows.len().saturating_add(entry.dirty.len()) <= UNWRITTEN_ROWS_MAX
    }

    fn collect_rows(&mut self, entry: &Entry) {
        self.unwritten.entries = self.unwritten.entries.saturating_add(1);
        for (row, before_entry) in entry.dirty.with_stored_versions() {
            let known = self.unwritten.rows.get(row).copied();
            self.tracker.note_unwritten(row, known.is_some());
            let stored = known.unwrap_or(before_entry);
            if stored == StoredVersion::Absent && !row.exists(self) {
                Arc::make_mut(&mut self.unwritten.rows).remove(row);
            } else if known.is_none() {
                Arc::make_mut(&mut self.unwritten.rows).insert(row.clone(), stored);
            }
        }
    }

    fn encode_rows(&self, rows: &[&Row]) -> Vec<Write> {
        rows.iter().map(|row| (row.key(), row.value(self))).collect()
    }
}
