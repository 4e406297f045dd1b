//! Collects the state's changed rows, and writes them to `RocksDB` many entries at a time.
//!
//! Consecutive entries change mostly the same few rows, so only their newest values are written.
//! This loses nothing that a crash would keep: the state is durable only after a flush, which
//! writes the pending rows first.

use std::collections::HashMap;

use rocksdb::WriteBatch;

use crate::engine::StateWrite;
use crate::error::EngineError;

use super::{MARK, Rocks, STATE, options, row_key, store};

/// The write of more rows would delay calls.
const ROWS_MAX: usize = 512;
/// Bytes of all changes since the last write, including those that were replaced.
const BYTES_MAX: usize = 1 << 20;

/// The changes of whole entries that `RocksDB` does not have yet.
#[derive(Debug, Default)]
pub(super) struct PendingRows {
    /// `None` deletes the row.
    rows: HashMap<Vec<u8>, Option<Vec<u8>>>,
    /// The mark of the newest entry. `None` if nothing is pending.
    mark: Option<Vec<u8>>,
    bytes: usize,
}

impl PendingRows {
    pub(super) fn add(&mut self, mark: Vec<u8>, writes: &[StateWrite]) {
        for (row, value) in writes {
            self.bytes += row.len() + value.as_ref().map_or(0, Vec::len);
            match self.rows.get_mut(row) {
                Some(pending) => pending.clone_from(value),
                None => drop(self.rows.insert(row.clone(), value.clone())),
            }
        }
        self.mark = Some(mark);
    }

    pub(super) fn is_full(&self) -> bool {
        self.rows.len() >= ROWS_MAX || self.bytes >= BYTES_MAX
    }
}

impl Rocks {
    /// Writes the rows and their mark atomically, and returns the size of the write.
    pub(super) fn write_rows(&self, pending: &mut PendingRows) -> Result<u64, EngineError> {
        let Some(mark) = pending.mark.take() else {
            return Ok(0);
        };
        let family = self.family(STATE);
        let mut batch = WriteBatch::default();
        let mut key = Vec::new();
        batch.put_cf(&family, [MARK], mark);
        // The memtable inserts ascending keys faster.
        let mut rows = Vec::from_iter(pending.rows.drain());
        pending.rows.shrink_to(ROWS_MAX);
        pending.bytes = 0;
        rows.sort_unstable();
        for (row, value) in rows {
            row_key(&mut key, &row);
            match value {
                Some(value) => batch.put_cf(&family, &key, value),
                None => batch.delete_cf(&family, &key),
            }
        }
        let bytes = batch.size_in_bytes() as u64;
        let written = self.db.write_opt(batch, &options::without_log());
        written.map_err(|source| store("write the state", source))?;
        Ok(bytes)
    }

    /// Call this before the state is read from `RocksDB`.
    pub(super) fn write_pending(&self) -> Result<(), EngineError> {
        let mut gateway = self.gateway.lock();
        gateway.unflushed_bytes += self.write_rows(&mut gateway.pending)?;
        Ok(())
    }
}
