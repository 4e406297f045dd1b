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

/// The state of one moment.
pub(super) struct Frozen<'a> {
    snapshot: SnapshotWithThreadMode<'a, DB>,
    family: Arc<BoundColumnFamily<'a>>,
    applied: Option<Applied>,
}

impl<'a> Frozen<'a> {
    pub(super) fn new(rocks: &'a Rocks) -> Result<Self, EngineError> {
        let (snapshot, family) = (rocks.db.snapshot(), rocks.family(STATE));
        let mark = snapshot.get_cf(&family, [MARK]);
        let mark = mark.map_err(|source| store("read the state", source))?;
        Ok(Self {
            snapshot,
            family,
            applied: mark.as_deref().map(read_mark).transpose()?,
        })
    }
}

impl StateView for Frozen<'_> {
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
            // The next key that there can be.
            from.push(0);
        }
        let mut options = ReadOptions::default();
        // What is read once for a peer should not push out what is read again.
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

/// A whole state that waits in a file beside the tables.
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

    /// What a crash has left of one.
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
        // It takes out what is there before, and nothing of this file.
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
        // Else the next step would flush the old state by itself, and perhaps ahead of its frames.
        self.flush_all()?;
        let mut moved = IngestExternalFileOptions::default();
        moved.set_move_files(true);
        let mut gate = self.gate.lock();
        self.db
            .ingest_external_file_cf_opts(&self.family(STATE), &moved, vec![self.staged_file()])
            .map_err(|source| store("replace the state", source))?;
        // A crash before leaves the old state and the old log.
        gate.applied = Some(staged.index);
        gate.pending = PendingRows::default();
        drop(gate);
        self.remove_staged()
    }
}
