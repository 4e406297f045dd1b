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

/// `None` while no rows are noted.
#[derive(Clone, Debug, Default)]
pub(crate) struct RowTracker(Option<ChangedRows>);

impl PartialEq for RowTracker {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl RowTracker {
    pub(crate) fn note(&mut self, entry: &Entry) {
        let Some(changed) = &mut self.0 else {
            return;
        };
        changed.has_news |= entry.has_admin_record;
        for row in entry.dirty.iter() {
            if *row == Row::Meta(()) || row.archive_place() == ArchivePlace::Elsewhere {
                continue;
            }
            changed.has_news |= !matches!(row, Row::Seen(..));
            if !changed.rows.contains(row) {
                changed.rows.insert(row.clone());
            }
        }
        if changed.rows.len() > CHANGED_ROWS_MAX {
            self.0 = None;
        }
    }
}

impl State {
    /// The rows that have changed since this last returned news. `None` if they are not known: at
    /// the first call, after a snapshot, or if there were too many.
    pub fn take_changed_rows(&mut self) -> Option<ChangedRows> {
        match &self.tracker.0 {
            Some(changed) if !changed.has_news => Some(changed.clone()),
            Some(_) | None => self.tracker.0.replace(ChangedRows::default()),
        }
    }

    /// Ends the work that [`Self::take_changed_rows`] has begun.
    pub fn stop_noting_rows(&mut self) {
        self.tracker.0 = None;
    }
}
