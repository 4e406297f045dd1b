//! The rows that say where the Raft log is, and the migration of a log that an early cluster
//! version stored as database rows. They bypass the write-ahead log too, and are durable by a
//! flush.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use rocksdb::{DB, IteratorMode, WriteBatch};

use super::{GROUP, LOG, META, family, format_file, malformed, options, store};
use crate::engine::{EntryParts, LOG_IN_FILES, MetaKey, check_format};
use crate::error::EngineError;
use crate::log_files::LogFiles;

/// The folder of the Raft log files, inside the database's folder.
const FILES: &str = "raft";
/// The meta key for the ID of the Raft log in files.
const FILES_KEY: &[u8] = b"files";

/// Opens the Raft log's files. A directory that has none gets them, with the entries that it has as
/// rows. A new directory is the case without any.
pub(super) fn open_log(db: &DB) -> Result<LogFiles, EngineError> {
    let folder = db.path().join(FILES);
    let format = meta_row(db, MetaKey::Format)?;
    format.as_deref().map(check_format).transpose()?;
    let files = if format.as_deref().is_some_and(is_in_files) {
        let id = db.get_cf(&family(db, META), FILES_KEY).map_err(|it| store("read meta", it))?;
        let id = id.and_then(|id| id.try_into().ok()).ok_or_else(|| malformed(META, 0))?;
        LogFiles::open(folder, u64::from_be_bytes(id))?
    } else {
        // A crash before the format is written leaves the rows in use, and files to remove here.
        LogFiles::remove(&folder)?;
        // A random ID: `RandomState` is seeded by the operating system.
        let id = RandomState::new().hash_one(&folder);
        let files = LogFiles::create(folder, id, raft_meta(db)?)?;
        copy_entries(db, &files)?;
        let mut batch = WriteBatch::default();
        batch.put_cf(&family(db, META), FILES_KEY, id.to_be_bytes());
        write_format(db, batch, &LOG_IN_FILES.to_be_bytes())?;
        files
    };
    remove_entries(db)?;
    Ok(files)
}

/// Durably writes the format number, together with `batch`. A replay may state an earlier format,
/// but the Raft log never returns to rows.
pub(super) fn write_format(
    db: &DB,
    mut batch: WriteBatch,
    format: &[u8],
) -> Result<(), EngineError> {
    let first_with_files = LOG_IN_FILES.to_be_bytes();
    let is_earlier = format.len() == first_with_files.len() && !is_in_files(format);
    let format = if is_earlier { &first_with_files } else { format };
    format_file::write(db.path(), format)?;
    batch.put_cf(&family(db, META), meta_key(MetaKey::Format), format);
    db.write_opt(batch, &options::without_log())
        .and_then(|()| db.flush_cf(&family(db, META)))
        .map_err(|source| store("write the format", source))
}

pub(super) fn meta_row(db: &DB, key: MetaKey) -> Result<Option<Vec<u8>>, EngineError> {
    db.get_cf(&family(db, META), meta_key(key)).map_err(|source| store("read meta", source))
}

fn raft_meta(db: &DB) -> Result<BTreeMap<MetaKey, Vec<u8>>, EngineError> {
    let mut meta = BTreeMap::new();
    for key in [MetaKey::Committed, MetaKey::Purged, MetaKey::Vote] {
        meta.extend(meta_row(db, key)?.map(|value| (key, value)));
    }
    Ok(meta)
}

fn copy_entries(db: &DB, files: &LogFiles) -> Result<(), EngineError> {
    for row in db.iterator_cf(&family(db, LOG), IteratorMode::Start) {
        let (key, entry) = row.map_err(|source| store("read the Raft log", source))?;
        files.append(log_index(&key)?, &[EntryParts::from(Bytes::from(entry))])?;
    }
    files.sync()
}

/// Deletes the rows that were migrated. After a crash, the next start deletes them again.
fn remove_entries(db: &DB) -> Result<(), EngineError> {
    if db.iterator_cf(&family(db, LOG), IteratorMode::Start).next().is_none() {
        return Ok(());
    }
    let mut batch = WriteBatch::default();
    batch.delete_range_cf(&family(db, LOG), log_key(0), log_key(u64::MAX));
    db.write_opt(batch, &options::without_log()).map_err(|it| store("clean up the Raft log", it))
}

fn is_in_files(format: &[u8]) -> bool {
    let format = format.try_into().map(u32::from_be_bytes);
    format.is_ok_and(|format| format >= LOG_IN_FILES)
}

pub(super) fn log_key(index: u64) -> Vec<u8> {
    [&GROUP.to_be_bytes()[..], &index.to_be_bytes()].concat()
}

fn log_index(key: &[u8]) -> Result<u64, EngineError> {
    let index = key.split_first_chunk::<4>().and_then(|(_, index)| index.try_into().ok());
    index.map(u64::from_be_bytes).ok_or_else(|| malformed(LOG, key.len()))
}

pub(super) const fn meta_key(key: MetaKey) -> &'static [u8] {
    match key {
        MetaKey::Committed => b"committed",
        MetaKey::Format => b"format",
        MetaKey::Purged => b"purged",
        MetaKey::Vote => b"vote",
    }
}
