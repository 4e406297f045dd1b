//! Stores the Raft log as database rows, until the cluster version allows dedicated files.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::path::PathBuf;

use bytes::Bytes;
use parking_lot::MutexGuard;
use rocksdb::{Direction, IteratorMode, ReadOptions, WriteBatch};

use crate::blocking::wait_for_disk;
use crate::engine::{EntryParts, LOG_IN_FILES, MetaKey};
use crate::error::EngineError;
use crate::log_files::LogFiles;

use super::{GROUP, LOG, LogEnds, META, Rocks, malformed, store};

/// The folder of the Raft log files, inside the database's folder.
const FILES: &str = "raft";

/// The meta key for the ID of the Raft log in files.
const FILES_KEY: &[u8] = b"files";

/// Bytes of the Raft log that are migrated at a time.
const CARRIED_BYTES: usize = 1 << 20;

/// Where the Raft log is stored. Holding `Rows` blocks the migration to files.
pub(super) enum LogPlace<'a> {
    Files(&'a LogFiles),
    Rows(MutexGuard<'a, LogEnds>),
}

impl Rocks {
    pub(super) fn log_place(&self) -> LogPlace<'_> {
        if let Some(files) = self.files.get() {
            return LogPlace::Files(files);
        }
        let ends = self.log.lock();
        match self.files.get() {
            Some(files) => LogPlace::Files(files),
            None => LogPlace::Rows(ends),
        }
    }

    fn log_folder(&self) -> PathBuf {
        self.db.path().join(FILES)
    }

    /// Opens the Raft log files if the log has been migrated. Otherwise finds its range of rows.
    pub(super) fn open_log(&self) -> Result<(), EngineError> {
        let stamp = self.meta_row(MetaKey::Format)?;
        if stamp.as_deref().is_some_and(is_in_files) {
            let number = self.db.get_cf(&self.family(META), FILES_KEY);
            let number = number.map_err(|source| store("read meta", source))?;
            let number =
                number.and_then(|number| Some(u64::from_be_bytes(number.try_into().ok()?)));
            let number = number.ok_or_else(|| malformed(META, 0))?;
            let files = LogFiles::open(self.log_folder(), number)?;
            assert!(self.files.set(files).is_ok(), "a log is opened once");
            return self.remove_rows();
        }
        // Remove the files of a migration that a crash interrupted.
        LogFiles::remove(&self.log_folder())?;
        self.log.lock().range = self.find_log_range()?;
        Ok(())
    }

    /// Deletes the rows that were migrated to files.
    fn remove_rows(&self) -> Result<(), EngineError> {
        if self.find_log_range()?.is_none() {
            return Ok(());
        }
        let mut batch = WriteBatch::default();
        batch.delete_range_cf(&self.family(LOG), log_key(0), log_key(u64::MAX));
        self.write_log("clean up the Raft log", batch).map(drop)
    }

    /// Durably writes the format number, which determines where the Raft log is. The first format
    /// that allows files atomically migrates the log.
    pub(super) fn stamp(&self, format: &[u8]) -> Result<(), EngineError> {
        let ends = self.log.lock();
        let mut batch = WriteBatch::default();
        let family = self.family(META);
        let mut carried = None;
        if self.files.get().is_none() && is_in_files(format) {
            // A random ID: `RandomState` is seeded by the operating system.
            let number = RandomState::new().hash_one(ends.range);
            carried = Some(self.carry_over(number, ends.range)?);
            batch.put_cf(&family, FILES_KEY, number.to_be_bytes());
        }
        batch.put_cf(&family, meta_key(MetaKey::Format), format);
        let bytes = self.write_log("write the format", batch)?;
        self.sync_rows()?;
        // A crash before the sync leaves the rows in use; a crash after it leaves the files in use.
        if let Some(files) = carried {
            assert!(self.files.set(files).is_ok(), "the lock lets nobody else");
        }
        drop(ends);
        self.count_unflushed(bytes)
    }

    fn carry_over(&self, number: u64, range: Option<(u64, u64)>) -> Result<LogFiles, EngineError> {
        let mut meta = BTreeMap::new();
        for key in [MetaKey::Committed, MetaKey::Purged, MetaKey::Vote] {
            if let Some(value) = self.meta_row(key)? {
                meta.insert(key, value);
            }
        }
        let files = LogFiles::create(self.log_folder(), number, meta)?;
        let mut next = range.map(|(first, _)| first);
        while let Some(first) = next {
            let rows = self.read_rows(first..u64::MAX, CARRIED_BYTES)?;
            next = rows.last().map(|(last, _)| last + 1);
            let rows: Vec<EntryParts> = rows.into_iter().map(|(_, row)| row.into()).collect();
            files.append(first, &rows)?;
        }
        files.sync()?;
        Ok(files)
    }

    fn find_log_range(&self) -> Result<Option<(u64, u64)>, EngineError> {
        let log = self.family(LOG);
        let end = |mode| -> Result<Option<u64>, EngineError> {
            let Some(row) = self.db.iterator_cf(&log, mode).next() else {
                return Ok(None);
            };
            let (key, _) = row.map_err(|source| store("read the Raft log", source))?;
            log_index(&key).map(Some)
        };
        Ok(end(IteratorMode::Start)?.zip(end(IteratorMode::End)?))
    }

    pub(super) fn append_rows(
        &self,
        mut ends: MutexGuard<'_, LogEnds>,
        first: u64,
        entries: &[EntryParts],
    ) -> Result<(), EngineError> {
        let family = self.family(LOG);
        if let Some((_, last)) = ends.range
            && first != last + 1
        {
            return Err(EngineError::LogGap { last, found: first });
        }
        let mut batch = WriteBatch::default();
        let mut end = first;
        for entry in entries {
            batch.put_cf(&family, log_key(end), entry.joined());
            end += 1;
        }
        if end == first {
            return Ok(());
        }
        let bytes = self.write_log("append to the Raft log", batch)?;
        // A crash here loses only unacknowledged entries.
        let begin = ends.range.map_or(first, |(begin, _)| begin);
        ends.range = Some((begin, end - 1));
        drop(ends);
        self.count_unflushed(bytes)
    }

    pub(super) fn read_rows(
        &self,
        range: Range<u64>,
        bytes_limit: usize,
    ) -> Result<Vec<(u64, Bytes)>, EngineError> {
        let mut found = Vec::new();
        let mut bytes = 0;
        if range.start >= range.end {
            return Ok(found);
        }
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(log_key(range.end));
        let start = log_key(range.start);
        let mode = IteratorMode::From(&start, Direction::Forward);
        for row in self.db.iterator_cf_opt(&self.family(LOG), options, mode) {
            if bytes >= bytes_limit && !found.is_empty() {
                break;
            }
            let (key, entry) = row.map_err(|source| store("read the Raft log", source))?;
            bytes += entry.len();
            found.push((log_index(&key)?, Bytes::from(entry)));
        }
        Ok(found)
    }

    pub(super) fn truncate_rows(&self, ends: &mut LogEnds, from: u64) -> Result<(), EngineError> {
        let Some((first, last)) = ends.range.filter(|&(_, last)| from <= last) else {
            return Ok(());
        };
        let mut batch = WriteBatch::default();
        batch.delete_range_cf(&self.family(LOG), log_key(from), log_key(last + 1));
        self.write_log("truncate the Raft log", batch)?;
        ends.range = (from > first).then(|| (first, from - 1));
        Ok(())
    }

    pub(super) fn purge_rows(
        &self,
        mut ends: MutexGuard<'_, LogEnds>,
        upto: u64,
        purged: &[u8],
    ) -> Result<(), EngineError> {
        let family = self.family(LOG);
        let mut batch = WriteBatch::default();
        batch.put_cf(&self.family(META), meta_key(MetaKey::Purged), purged);
        let end = upto.saturating_add(1);
        batch.delete_range_cf(&family, log_key(0), log_key(end));
        self.write_log("purge the Raft log", batch)?;
        ends.range =
            ends.range.and_then(|(first, last)| (last > upto).then(|| (first.max(end), last)));
        drop(ends);
        // Files are deleted immediately, so the purge mark must be durable first.
        self.sync_rows()?;
        // Delete the files that hold only purged entries; skipping this would only waste space.
        // Unlike the other ranges, this one includes its end, and a file may end with the first
        // retained entry.
        self.db
            .delete_file_in_range_cf(&family, log_key(0), log_key(upto))
            .map_err(|source| store("purge the Raft log", source))
    }

    pub(super) fn put_meta_row(&self, key: MetaKey, value: &[u8]) -> Result<(), EngineError> {
        let mut batch = WriteBatch::default();
        batch.put_cf(&self.family(META), meta_key(key), value);
        self.write_log("write meta", batch).map(drop)
    }

    pub(super) fn meta_row(&self, key: MetaKey) -> Result<Option<Vec<u8>>, EngineError> {
        self.db
            .get_cf(&self.family(META), meta_key(key))
            .map_err(|source| store("read meta", source))
    }

    pub(super) fn sync_rows(&self) -> Result<(), EngineError> {
        let written = self.writes.lock().last();
        wait_for_disk(|| self.db.flush_wal(true))
            .map_err(|source| store("sync the Raft log", source))?;
        self.writes.lock().synced(written);
        Ok(())
    }
}

fn is_in_files(format: &[u8]) -> bool {
    let format = format.try_into().map(u32::from_be_bytes);
    format.is_ok_and(|format| format >= LOG_IN_FILES)
}

fn log_key(index: u64) -> Vec<u8> {
    [&GROUP.to_be_bytes()[..], &index.to_be_bytes()].concat()
}

fn log_index(key: &[u8]) -> Result<u64, EngineError> {
    let index = key.split_first_chunk::<4>().and_then(|(_, index)| index.try_into().ok());
    index.map(u64::from_be_bytes).ok_or_else(|| malformed(LOG, key.len()))
}

const fn meta_key(key: MetaKey) -> &'static [u8] {
    match key {
        MetaKey::Committed => b"committed",
        MetaKey::Format => b"format",
        MetaKey::Purged => b"purged",
        MetaKey::Vote => b"vote",
    }
}
