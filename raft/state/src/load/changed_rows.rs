//! Notes which rows have changed since the archive's last point, so that an upload need not read
//! the others. Only the leader does this, and it is no part of the replicated state.

use super::archive::RowId;
use crate::State;
use crate::audit::entry::Entry;
use crate::rows::{ArchivePlace, Row};
use crate::table::KeyTable;

/// Beyond this many rows, the next point is a whole state.
const CHANGED_ROWS_MAX: usize = 1 << 20;

/// The archived rows that were written or deleted.
#[derive(Clone, Debug, Default)]
pub struct ChangedRows {
    rows: KeyTable<Row>,
    has_news: bool,
}

impl ChangedRows {
    /// False if the entries have done nothing but advance the Raft log and the audit log, as the
    /// record of the last point has.
    #[must_use]
    pub const fn has_news(&self) -> bool {
        self.has_news
    }

    pub fn iter(&self) -> impl Iterator<Item = RowId> {
        // Every entry writes these two, so they are not noted.
        [Row::Meta(()), Row::Written(())].into_iter().chain(self.rows.iter().cloned()).map(RowId)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct RowTracker {
    /// `None` while no rows are noted.
    changed: Option<ChangedRows>,
    /// Whether `changed` has all unwritten rows, so that their next change needs no lookup.
    has_unwritten_rows: bool,
}

impl PartialEq for RowTracker {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl RowTracker {
    /// Notes the rows of an entry that leaves none unwritten.
    pub(crate) fn note_entry(&mut self, entry: &Entry) {
        if let Some(changed) = &mut self.changed {
            changed.has_news |= entry.has_admin_record;
        }
        entry.dirty.in_any_order().for_each(|row| self.note(row));
        self.has_unwritten_rows = true;
    }

    /// `is_repeated` if the row has been unwritten since an earlier entry.
    pub(crate) fn note_unwritten(&mut self, row: &Row, is_repeated: bool) {
        if !(is_repeated && self.has_unwritten_rows) {
            self.note(row);
        }
    }

    fn note(&mut self, row: &Row) {
        let Some(changed) = &mut self.changed else {
            return;
        };
        if *row == Row::Meta(()) || row.archive_place() == ArchivePlace::Elsewhere {
            return;
        }
        changed.has_news |= !matches!(row, Row::Seen(..));
        if !changed.rows.contains(row) {
            changed.rows.insert(row.clone());
        }
        if changed.rows.len() > CHANGED_ROWS_MAX {
            self.changed = None;
        }
    }
}

impl State {
    /// The rows that have changed since this last returned news. `None` if they are not known: at
    /// the first call, after a snapshot, or if there were too many.
    pub fn take_changed_rows(&mut self) -> Option<ChangedRows> {
        self.tracker.has_unwritten_rows = false;
        match &self.tracker.changed {
            Some(changed) if !changed.has_news => Some(changed.clone()),
            Some(_) | None => self.tracker.changed.replace(ChangedRows::default()),
        }
    }

    /// Ends the work that [`Self::take_changed_rows`] has begun.
    pub fn stop_noting_rows(&mut self) {
        self.tracker.changed = None;
    }
}
