//! The production engine, on `RocksDB` and plain files.
//!
//! The state is a column family that bypasses the write-ahead log. Only explicit flushes happen:
//! memtables are sized so that `RocksDB` never flushes by itself, because a state that became
//! durable before its frames would leave a permanent gap in the audit log. The Raft log is stored
//! in dedicated files. Two more column families are from the time when it was not, and one of them
//! has the format number. A flush is atomic across all families.

mod format_file;
mod migration;
mod options;
mod state;
#[cfg(test)]
mod tests;

use std::fs::{self, File, OpenOptions, TryLockError};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::MutexGuard;
use rocksdb::{
    BoundColumnFamily, ColumnFamilyDescriptor, DB, Direction, ErrorKind, FlushOptions,
    IteratorMode, WriteBatch,
};

use tollbook_audit::layout::PAYLOADS;

use crate::blocking::{DiskMutex, wait_for_disk};
use crate::directory::{Directory, DirectoryParts};
use crate::engine::{
    Applied, Engine, EntryParts, FrameWriteResult, HeadPosition, MetaKey, SegmentFrame,
    SegmentTail, StateView, StateWrite, StateWriter, StoredSegmentInfo,
};
use crate::error::{EngineError, ReceiveSegmentError};
use crate::incoming::{Incoming, SegmentGap};
use crate::limits::{
    FLUSH_POLLS_WARNED, IMMUTABLE_MEMTABLES_LIMIT, UNFLUSHED_BYTES_LIMIT, WAIT_FROM_BYTES,
};
use crate::log_files::LogFiles;
use crate::parts::PartWriters;
use crate::payload_folder::PayloadFolder;
use crate::payloads::PayloadStore;
use crate::segments::Segments;

use self::state::{RocksStateView, StagedFile};

const LOG: &str = "log";
const META: &str = "meta";
const STATE: &str = "state";
const FAMILIES: [&str; 3] = [LOG, META, STATE];

/// Which Raft group a log row belongs to. There is one; the key has room for more.
const GROUP: u32 = 0;

/// Rows of the state family begin with one of these.
const MARK: u8 = 0;
const ROW: u8 = 1;

/// Interval between polls of `RocksDB`'s background flushes.
const FLUSH_CHECK_EVERY: Duration = Duration::from_millis(1);

/// The locations of a node's data.
#[derive(Clone, Debug)]
pub struct Paths {
    /// The database: log and state.
    pub database: PathBuf,
    /// The audit log's segments. The payload folder is beside this one.
    pub segments: PathBuf,
}

/// The production engine.
pub struct Rocks {
    db: DB,
    /// The Raft log.
    files: LogFiles,
    /// Held during a state write, and by a flush while it switches memtables.
    gateway: DiskMutex<FlushState>,
    /// One flush at a time.
    flushing: DiskMutex<()>,
    staged: Arc<DiskMutex<StagedFile>>,
    segments: DiskMutex<Segments<Directory>>,
    /// Lock order: `parts` before `segments`.
    parts: DiskMutex<PartWriters<DirectoryParts>>,
    payloads: PayloadFolder,
    /// The directory's lock, which the operating system releases however this process ends.
    _in_use: File,
}

#[derive(Debug, Default)]
struct FlushState {
    applied: Option<u64>,
    unflushed_bytes: u64,
}

impl std::fmt::Debug for Rocks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rocks").field("path", &self.db.path()).finish_non_exhaustive()
    }
}

impl Rocks {
    /// Opens or creates the directories, and truncates unsynced writes that a power loss has torn.
    /// Fails if another process has them open, or a newer version wrote them.
    pub fn open(paths: &Paths) -> Result<Self, EngineError> {
        Self::check_not_newer(paths)?;
        let path = &paths.database;
        fs::create_dir_all(path)
            .map_err(|source| io_error("create directory", path.clone(), source))?;
        let in_use = lock(path)?;
        let families = FAMILIES.map(|name| ColumnFamilyDescriptor::new(name, options::family()));
        let db = DB::open_cf_descriptors(&options::database()?, path, families)
            .map_err(|source| store("open", source))?;
        let files = migration::open_log(&db)?;
        let segments = Segments::open(Directory::open(paths.segments.clone())?)?;
        let rocks = Self {
            db,
            files,
            gateway: DiskMutex::default(),
            flushing: DiskMutex::new(()),
            staged: Arc::default(),
            segments: DiskMutex::new(segments),
            parts: DiskMutex::new(PartWriters::new(DirectoryParts::new(paths.segments.clone()))),
            payloads: PayloadFolder::new(paths.segments.with_file_name(PAYLOADS)),
            _in_use: in_use,
        };
        rocks.remove_staged_files()?;

        rocks.gateway.lock().applied = rocks.applied()?.map(|applied| applied.index);
        Ok(rocks)
    }

    /// Rejects a directory that a newer version wrote, without writing anything.
    ///
    /// # Errors
    /// [`EngineError::NewerFormat`], or the directory cannot be read.
    pub fn check_not_newer(paths: &Paths) -> Result<(), EngineError> {
        format_file::check(&paths.database)
    }

    fn family(&self, name: &'static str) -> Arc<BoundColumnFamily<'_>> {
        family(&self.db, name)
    }

    /// Keeps the memtables below the size at which `RocksDB` would flush them itself. The caller
    /// may be the consensus thread, so this waits for the disk only if a memtable would grow too
    /// large.
    fn count_unflushed(&self, bytes: u64) -> Result<(), EngineError> {
        let mut gateway = self.gateway.lock();
        gateway.unflushed_bytes = gateway.unflushed_bytes.saturating_add(bytes);
        let unflushed = gateway.unflushed_bytes;
        drop(gateway);
        if unflushed <= UNFLUSHED_BYTES_LIMIT {
            return Ok(());
        }
        wait_for_disk(|| {
            while !self.set_aside()? && unflushed >= WAIT_FROM_BYTES {
                self.check_background()?;
                thread::sleep(FLUSH_CHECK_EVERY);
            }
            Ok(())
        })
    }

    /// Syncs the segments, then switches to new memtables. `RocksDB` writes the old ones, which
    /// hold everything applied so far, in the background. Returns false if there is no room for
    /// more memtables yet.
    fn set_aside(&self) -> Result<bool, EngineError> {
        // A flush would now block, and all writers with it.
        if self.tables_aside()? >= IMMUTABLE_MEMTABLES_LIMIT {
            return Ok(false);
        }
        // Sync once outside the lock, so that the syncs under it have little left to do.
        self.sync_segments()?;
        self.sync()?;
        let mut options = FlushOptions::default();
        options.set_wait(false);
        let families = FAMILIES.map(|name| self.family(name));
        let families: Vec<_> = families.iter().collect();
        let mut gateway = self.gateway.lock();
        self.payloads.sync()?;
        self.audit_log().sync()?;
        // A node may apply what its peers have committed before its own log is synced.
        self.sync()?;
        match self.db.flush_cfs_opt(&families, &options) {
            Ok(()) => {
                gateway.unflushed_bytes = 0;
                Ok(true)
            }
            Err(error) if error.kind() == ErrorKind::TryAgain => Ok(false),
            Err(error) => Err(store("flush", error)),
        }
    }

    /// The highest number of unwritten immutable memtables in any column family.
    fn tables_aside(&self) -> Result<u64, EngineError> {
        let mut waiting: u64 = 0;
        for name in FAMILIES {
            let count = self
                .db
                .property_int_value_cf(&self.family(name), "rocksdb.num-immutable-mem-table");
            let count = count.map_err(|source| store("flush", source))?;
            waiting = waiting.max(count.unwrap_or_default());
        }
        Ok(waiting)
    }

    /// Polls until all immutable memtables are written, because `RocksDB` gives no notification.
    fn wait_flushed(&self) -> Result<(), EngineError> {
        let mut polls = 0;
        while self.tables_aside()? > 0 {
            self.check_background()?;
            polls += 1;
            if polls % FLUSH_POLLS_WARNED == 0 {
                tracing::warn!(polls, "the disk is slow: the state is still being written");
            }
            thread::sleep(FLUSH_CHECK_EVERY);
        }
        self.check_background()
    }

    fn check_background(&self) -> Result<(), EngineError> {
        // Counted for the database as a whole, which is the default family.
        let errors = self.db.property_int_value("rocksdb.background-errors");
        if errors.map_err(|source| store("flush", source))? > Some(0) {
            return Err(EngineError::Store { op: "flush", source: "a background error".into() });
        }
        Ok(())
    }

    /// See [`Engine::flush`].
    fn flush_all(&self) -> Result<Option<u64>, EngineError> {
        let _one_at_a_time = self.flushing.lock();
        let applied = self.gateway.lock().applied;
        while !self.set_aside()? {
            self.check_background()?;
            thread::sleep(FLUSH_CHECK_EVERY);
        }
        self.wait_flushed()?;
        Ok(applied)
    }

    fn audit_log(&self) -> MutexGuard<'_, Segments<Directory>> {
        self.segments.lock()
    }
}

impl Drop for Rocks {
    /// `RocksDB` flushes when it closes, so sync the segments first, as in every flush. This is
    /// best effort: a graceful stop has already flushed, and otherwise the Raft log is replayed.
    fn drop(&mut self) {
        let synced = self.audit_log().sync().and_then(|()| self.payloads.sync());
        if let Err(error) = synced {
            tracing::error!(%error, "cannot save the audit log while closing");
        }
    }
}

impl Engine for Rocks {
    fn append_log(&self, first: u64, entries: &[EntryParts]) -> Result<(), EngineError> {
        self.files.append(first, entries)
    }

    fn read_log(
        &self,
        range: Range<u64>,
        bytes_limit: usize,
    ) -> Result<Vec<(u64, Bytes)>, EngineError> {
        self.files.read(range, bytes_limit)
    }

    fn log_range(&self) -> Option<(u64, u64)> {
        self.files.range()
    }

    fn truncate_log(&self, from: u64) -> Result<(), EngineError> {
        self.files.truncate(from)
    }

    fn purge_log(&self, upto: u64, purged: &[u8]) -> Result<(), EngineError> {
        self.files.purge(upto, purged)
    }

    fn rotate_log(&self) -> Result<(), EngineError> {
        self.files.rotate()
    }

    /// The format is always stored in the database, because it determines where the Raft log is.
    fn put_meta(&self, key: MetaKey, value: &[u8]) -> Result<(), EngineError> {
        if key == MetaKey::Format {
            return wait_for_disk(|| {
                migration::write_format(&self.db, WriteBatch::default(), value)
            });
        }
        self.files.put_meta(key, value)
    }

    fn meta(&self, key: MetaKey) -> Result<Option<Vec<u8>>, EngineError> {
        if key == MetaKey::Format {
            migration::meta_row(&self.db, key)
        } else {
            Ok(self.files.meta(key))
        }
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.files.sync()
    }

    fn apply(&self, index: u64, mark: &[u8], writes: &[StateWrite]) -> Result<(), EngineError> {
        let family = self.family(STATE);
        let mut batch = WriteBatch::default();
        batch.put_cf(&family, [MARK], mark_value(index, mark));
        let mut key = Vec::new();
        for (row, value) in writes {
            row_key(&mut key, row);
            match value {
                Some(value) => batch.put_cf(&family, &key, value),
                None => batch.delete_cf(&family, &key),
            }
        }
        let bytes = batch.size_in_bytes() as u64;
        let mut gateway = self.gateway.lock();
        let written = self.db.write_opt(batch, &options::without_log());
        written.map_err(|source| store("write the state", source))?;
        // A crash here, or any time before a flush, loses whole entries; the log replays them.
        gateway.applied = Some(index);
        drop(gateway);
        self.count_unflushed(bytes)
    }

    fn stage_state(&self, index: u64, mark: &[u8]) -> Result<Box<dyn StateWriter>, EngineError> {
        self.stage(index, mark)
    }

    fn adopt_state(&self, ticket: u64) -> Result<(), EngineError> {
        self.adopt(ticket)
    }

    fn view(&self) -> Result<Box<dyn StateView + '_>, EngineError> {
        Ok(Box::new(RocksStateView::new(self)?))
    }

    fn applied(&self) -> Result<Option<Applied>, EngineError> {
        let row = self
            .db
            .get_cf(&self.family(STATE), [MARK])
            .map_err(|source| store("read the state", source))?;
        row.as_deref().map(read_mark).transpose()
    }

    fn each_row(&self, show: &mut dyn FnMut(&[u8], &[u8])) -> Result<(), EngineError> {
        let mode = IteratorMode::From(&[ROW], Direction::Forward);
        for row in self.db.iterator_cf(&self.family(STATE), mode) {
            let (key, value) = row.map_err(|source| store("read the state", source))?;
            let (_, key) = key.split_first().ok_or_else(|| malformed(STATE, 0))?;
            show(key, &value);
        }
        Ok(())
    }

    fn flush(&self) -> Result<Option<u64>, EngineError> {
        self.flush_all()
    }

    fn append_frame(&self, frame: SegmentFrame<'_>) -> Result<FrameWriteResult, EngineError> {
        self.audit_log().append(frame)
    }

    /// Releases the lock during the sync, so that frames can be appended meanwhile.
    fn sync_segments(&self) -> Result<(), EngineError> {
        self.payloads.sync()?;
        let mut audit_log = self.audit_log();
        let Some((segment, end)) = audit_log.unsynced() else {
            return Ok(());
        };
        let file = audit_log.files().open_file(segment)?;
        drop(audit_log);
        let result = wait_for_disk(|| file.sync_data());
        let mut audit_log = self.audit_log();
        result.map_err(|source| audit_log.files().sync_failed(segment, source))?;
        audit_log.synced(segment, end);
        Ok(())
    }

    fn payloads(&self) -> &dyn PayloadStore {
        &self.payloads
    }

    fn segment_tail(&self) -> Option<SegmentTail> {
        self.audit_log().tail()
    }

    fn read_segment(
        &self,
        segment: u64,
        offset: u64,
        length: usize,
    ) -> Result<Vec<u8>, EngineError> {
        self.audit_log().read(segment, offset, length)
    }

    fn segments(&self) -> Vec<StoredSegmentInfo> {
        self.audit_log().segments()
    }

    fn missing(&self) -> Vec<SegmentGap> {
        self.audit_log().missing()
    }

    fn forget(&self, before: u64) -> Result<(), EngineError> {
        let mut audit_log = self.audit_log();
        // Hold the file open, so that its blocks are freed after releasing the lock that commits
        // need.
        let oldest = audit_log.oldest().map(|oldest| audit_log.files().hold(oldest));
        let forgotten = audit_log.forget(before);
        drop(audit_log);
        drop(oldest);
        forgotten
    }

    fn receive_segment_chunk(
        &self,
        incoming: &mut Incoming,
        bytes: &[u8],
    ) -> Result<(), ReceiveSegmentError> {
        self.parts.lock().take(&self.segments, incoming, bytes)
    }

    fn install_received_segment(&self, incoming: Incoming) -> Result<(), ReceiveSegmentError> {
        self.parts.lock().put(&self.segments, &incoming)
    }

    fn staged_head(&self) -> Result<Option<HeadPosition>, EngineError> {
        self.audit_log().staged()
    }

    fn adopt_head(&self) -> Result<(), EngineError> {
        self.audit_log().adopt()
    }

    fn discard_head(&self) -> Result<(), EngineError> {
        self.audit_log().discard()
    }
}

fn family<'d>(db: &'d DB, name: &'static str) -> Arc<BoundColumnFamily<'d>> {
    db.cf_handle(name).expect("all families are opened with the database")
}

const IN_USE: &str = "IN_USE";

/// Locks the `IN_USE` file. `RocksDB` has its own lock file, but reports a conflict only as error
/// text.
fn lock(path: &Path) -> Result<File, EngineError> {
    let file = path.join(IN_USE);
    let in_use = OpenOptions::new().write(true).create(true).truncate(false).open(&file);
    let in_use = in_use.map_err(|source| io_error("make", file.clone(), source))?;
    match in_use.try_lock() {
        Ok(()) => Ok(in_use),
        Err(TryLockError::WouldBlock) => Err(EngineError::InUse { path: path.to_path_buf() }),
        Err(TryLockError::Error(source)) => Err(io_error("lock", file, source)),
    }
}

fn row_key(out: &mut Vec<u8>, row: &[u8]) {
    out.clear();
    out.push(ROW);
    out.extend_from_slice(row);
}

fn mark_value(index: u64, mark: &[u8]) -> Vec<u8> {
    [&index.to_be_bytes()[..], mark].concat()
}

fn read_mark(row: &[u8]) -> Result<Applied, EngineError> {
    let (index, mark) = row.split_first_chunk::<8>().ok_or_else(|| malformed(STATE, row.len()))?;
    Ok(Applied { index: u64::from_be_bytes(*index), mark: mark.to_vec() })
}

fn store(op: &'static str, source: rocksdb::Error) -> EngineError {
    EngineError::Store { op, source: Box::new(source) }
}

const fn malformed(family: &'static str, length: usize) -> EngineError {
    EngineError::Malformed { family, length }
}

const fn io_error(op: &'static str, path: PathBuf, source: std::io::Error) -> EngineError {
    EngineError::Io { op, path, source }
}
