//! State snapshots: a consistent view to read during writes, and a staged state to install.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use rocksdb::{
    BoundColumnFamily, DB, Direction, IngestExternalFileOptions, IteratorMode, ReadOptions,
    SnapshotWithThreadMode, SstFileWriter,
};

use crate::engine::{Applied, StateView, StoredRow, WriteRows};
use crate::error::EngineError;

use super::pending::PendingRows;
use super::{MARK, ROW, Rocks, STATE, io_error, mark_value, options, read_mark, row_key, store};

/// A point-in-time view of the state.
pub(super) struct RocksStateView<'a> {
    snapshot: SnapshotWithThreadMode<'a, DB>,
    family: Arc<BoundColumnFamily<'a>>,
    applied: Option<Applied>,
}

impl<'a> RocksStateView<'a> {
    pub(super) fn new(rocks: &'a Rocks) -> Result<Self, EngineError> {
        let (snapshot, family) = (rocks.db.snapshot(), rocks.family(STATE));
        let mark = snapshot.get_cf(&family, [MARK]);
        let mark = mark.map_err(|source| store("read the state", source))?;
        Ok(Self { snapshot, family, applied: mark.as_deref().map(read_mark).transpose()? })
    }
}

impl StateView for RocksStateView<'_> {
    fn applied(&self) -> Option<&Applied> {
        self.applied.as_ref()
    }

    fn rows(
        &self,
        after: Option<&[u8]>,
        bytes_limit: usize,
    ) -> Result<Vec<StoredRow>, EngineError> {
        let mut from = Vec::new();
        row_key(&mut from, after.unwrap_or_default());
        if after.is_some() {
            // The smallest key above `after`.
            from.push(0);
        }
        let mut options = ReadOptions::default();
        // A one-time scan must not evict hot data from the block cache.
        options.fill_cache(false);
        let mode = IteratorMode::From(&from, Direction::Forward);
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for row in self.snapshot.iterator_cf_opt(&self.family, options, mode) {
            let (key, value) = row.map_err(|source| store("read the state", source))?;
            bytes += key.len() + value.len();
            let key = key.get(1..).unwrap_or_default();
            rows.push((key.to_vec(), value.into_vec()));
            if bytes >= bytes_limit {
                break;
            }
        }
        Ok(rows)
    }
}

/// A complete state that is staged in an SST file.
#[derive(Debug, Default)]
pub(super) struct StagedFile {
    tickets: u64,
    index: u64,
}

impl Rocks {
    fn staged_file(&self) -> PathBuf {
        // Not a name that `RocksDB` would take for one of its own.
        self.db.path().join("state.staged")
    }

    /// Deletes the staged file, if there is one.
    pub(super) fn remove_staged(&self) -> Result<(), EngineError> {
        let path = self.staged_file();
        match fs::remove_file(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(io_error("tidy", path, error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    pub(super) fn stage(
        &self,
        index: u64,
        mark: &[u8],
        write: WriteRows<'_>,
    ) -> Result<u64, EngineError> {
        let failed = |source| store("stage a new state", source);
        let mut staged = self.staged.lock();
        self.remove_staged()?;
        let options = options::family();
        let mut file = SstFileWriter::create(&options);
        file.open(self.staged_file()).map_err(failed)?;
        // This deletes the previous state's rows, but none of the rows in this file.
        file.delete_range([MARK], [ROW + 1]).map_err(failed)?;
        file.put([MARK], mark_value(index, mark)).map_err(failed)?;
        let mut key = Vec::new();
        write(&mut |row, value| {
            row_key(&mut key, row);
            file.put(&key, value).map_err(failed)
        })?;
        file.finish().map_err(failed)?;
        staged.tickets += 1;
        staged.index = index;
        Ok(staged.tickets)
    }

    pub(super) fn adopt(&self, ticket: u64) -> Result<(), EngineError> {
        let staged = self.staged.lock();
        if staged.tickets != ticket {
            return Err(EngineError::Superseded);
        }
        // Otherwise ingestion would flush the old state itself, possibly ahead of its frames.
        self.flush_all()?;
        let mut moved = IngestExternalFileOptions::default();
        moved.set_move_files(true);
        let mut gateway = self.gateway.lock();
        self.db
            .ingest_external_file_cf_opts(&self.family(STATE), &moved, vec![self.staged_file()])
            .map_err(|source| store("replace the state", source))?;
        // A crash before the ingestion leaves the old state and the old Raft log.
        gateway.applied = Some(staged.index);
        gateway.pending = PendingRows::default();
        drop(gateway);
        self.remove_staged()
    }
}
