//! State snapshots: a consistent view to read during writes, and a staged state to install.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use rocksdb::{
    BoundColumnFamily, DB, Direction, IngestExternalFileOptions, IteratorMode, Options,
    ReadOptions, SnapshotWithThreadMode, SstFileWriter,
};

use crate::blocking::DiskMutex;
use crate::engine::{Applied, StateView, StateWriter, StoredRow};
use crate::error::EngineError;

use super::{MARK, ROW, Rocks, STATE, io_error, mark_value, options, read_mark, row_key, store};

/// The staged state's file. An unfinished one has a number after this name. `RocksDB` takes neither
/// for one of its own.
const STAGED: &str = "state.staged";

/// A point-in-time view of the state.
pub(super) struct RocksStateView<'a> {
    snapshot: SnapshotWithThreadMode<'a, DB>,
    family: Arc<BoundColumnFamily<'a>>,
    applied: Option<Applied>,
}

impl<'a> RocksStateView<'a> {
    pub(super) fn new(rocks: &'a Rocks) -> Result<Self, EngineError> {
        let snapshot = rocks.db.snapshot();
        let family = rocks.family(STATE);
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
        let mut rows = Vec::new();
        let mut bytes = 0;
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

struct RocksStateWriter {
    file: SstFileWriter<'static>,
    path: PathBuf,
    index: u64,
    /// A buffer for each row's key.
    key: Vec<u8>,
    staged: Arc<DiskMutex<StagedFile>>,
}

impl StateWriter for RocksStateWriter {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        row_key(&mut self.key, key);
        self.file.put(&self.key, value).map_err(staging_failed)
    }

    fn finish(mut self: Box<Self>) -> Result<u64, EngineError> {
        self.file.finish().map_err(staging_failed)?;
        let mut staged = self.staged.lock();
        fs::rename(&self.path, self.path.with_file_name(STAGED))
            .map_err(|source| io_error("rename", self.path.clone(), source))?;
        // A crash here leaves the file under either name, and the next start deletes it.
        staged.tickets += 1;
        staged.index = self.index;
        Ok(staged.tickets)
    }
}

impl Drop for RocksStateWriter {
    fn drop(&mut self) {
        if let Err(error) = remove_if_present(&self.path) {
            tracing::warn!(%error, "cannot delete a partial snapshot; the next start deletes it");
        }
    }
}

fn staging_failed(source: rocksdb::Error) -> EngineError {
    store("stage a new state", source)
}

fn remove_if_present(path: &Path) -> Result<(), EngineError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(io_error("tidy", path.to_owned(), error))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

impl Rocks {
    fn staged_file(&self) -> PathBuf {
        self.db.path().join(STAGED)
    }

    /// Deletes the states that an earlier process has staged, wholly or in part.
    pub(super) fn remove_staged_files(&self) -> Result<(), EngineError> {
        let failed = |source| io_error("list", self.db.path().to_owned(), source);
        for entry in fs::read_dir(self.db.path()).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            if entry.file_name().to_string_lossy().starts_with(STAGED) {
                remove_if_present(&entry.path())?;
            }
        }
        Ok(())
    }

    pub(super) fn stage(
        &self,
        index: u64,
        mark: &[u8],
    ) -> Result<Box<dyn StateWriter>, EngineError> {
        // These are static because a writer may outlive its engine.
        static OPTIONS: LazyLock<Options> = LazyLock::new(options::family);
        static WRITERS: AtomicU64 = AtomicU64::new(0);

        let number = WRITERS.fetch_add(1, Ordering::Relaxed);
        let path = self.db.path().join(format!("{STAGED}.{number}"));
        let mut file = SstFileWriter::create(&OPTIONS);
        file.open(&path).map_err(staging_failed)?;
        // This deletes the previous state's rows, but none of the rows in this file.
        file.delete_range([MARK], [ROW + 1]).map_err(staging_failed)?;
        file.put([MARK], mark_value(index, mark)).map_err(staging_failed)?;
        let staged = Arc::clone(&self.staged);
        Ok(Box::new(RocksStateWriter { file, path, index, key: Vec::new(), staged }))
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
        drop(gateway);
        remove_if_present(&self.staged_file())
    }
}
