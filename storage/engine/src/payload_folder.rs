//! Stores payloads as files in a folder, which is created with the first of them.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata, OpenOptions};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, IoSlice, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::io::{pwritev, retry_on_intr};

use tollbook_audit::layout::{parse_payload_name, payload_name};
use tollbook_audit::payload::EXPIRED_FILE;

use crate::blocking::{DiskMutex, wait_for_disk};
use crate::directory::{read_at, sync, uncache};
use crate::error::EngineError;
use crate::payloads::{OwnWrites, PayloadNote, PayloadStamps, PayloadStore, unexplained};

const CHECKED_FILE: &str = "checked";
/// Synced payloads leave the page cache in steps of this size. The last step of a file stays,
/// because the next write would have to read it again.
const UNCACHE_BYTES: u64 = 2 << 20;

/// The payload folder of a log directory.
#[derive(Debug)]
pub(crate) struct PayloadFolder {
    path: PathBuf,
    /// Never held during a sync, because applying an entry waits for it.
    writing: Mutex<WrittenFiles>,
    /// Whether a sync has failed. Held during a sync, so that a second caller does not return
    /// before the first has finished.
    sync_failed: DiskMutex<bool>,
    /// Held while a note is replaced.
    noting: DiskMutex<()>,
}

#[derive(Debug, Default)]
struct WrittenFiles {
    /// The newest file, and others until they are synced.
    open: BTreeMap<u64, OpenPayloadFile>,
    own: BTreeMap<u64, OwnWrites>,
    /// The stamps with which files in `own` were closed.
    closed: PayloadStamps,
    /// A file was opened whose name may not be durable.
    has_new_names: bool,
}

#[derive(Debug)]
struct OpenPayloadFile {
    file: Arc<File>,
    inode: u64,
    bytes: u64,
    /// Its stamp when it was opened or last listed; none if it was created then.
    stamp: Option<u64>,
    is_synced: bool,
}

impl OpenPayloadFile {
    /// Whether `found`, the metadata under its name, is this file as this engine left it.
    fn is(&self, found: Option<&Metadata>) -> bool {
        found.is_some_and(|found| (found.ino(), found.len()) == (self.inode, self.bytes))
    }
}

impl PayloadFolder {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self {
            path,
            writing: Mutex::default(),
            sync_failed: DiskMutex::new(false),
            noting: DiskMutex::new(()),
        }
    }

    fn file(&self, number: u64) -> PathBuf {
        self.path.join(payload_name(number))
    }

    fn note_file(&self, note: PayloadNote) -> PathBuf {
        self.path.join(match note {
            PayloadNote::Checked => CHECKED_FILE,
            PayloadNote::Expired => EXPIRED_FILE,
        })
    }

    fn inspect(&self, number: u64) -> Result<Option<Metadata>, EngineError> {
        let path = self.file(number);
        unless_missing(fs::metadata(&path)).map_err(failed("inspect", &path))
    }

    fn open(&self, number: u64, writing: &mut WrittenFiles) -> Result<(), EngineError> {
        let stamp = self.inspect(number)?.as_ref().map(stamp_of);
        fs::create_dir_all(&self.path).map_err(failed("create directory", &self.path))?;
        let path = self.file(number);
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(false).open(&path);
        let file = file.map_err(failed("open", &path))?;
        let found = file.metadata().map_err(failed("inspect", &path))?;
        let closed = writing.closed.remove(&number);
        if closed.is_some() && closed != stamp {
            writing.own.insert(number, OwnWrites::Disturbed);
        }
        // Even if it existed: a process that died may have left the name unsynced.
        writing.has_new_names = true;
        let opened = OpenPayloadFile {
            file: Arc::new(file),
            inode: found.ino(),
            bytes: found.len(),
            stamp,
            is_synced: false,
        };
        writing.open.insert(number, opened);
        Ok(())
    }

    /// Closes the synced files except the newest.
    fn close_old(&self) -> Result<(), EngineError> {
        let writing = &mut *self.writing.lock();
        let newest = writing.open.keys().next_back().copied();
        let is_old =
            |number: &u64, open: &mut OpenPayloadFile| open.is_synced && Some(*number) != newest;
        for (number, open) in writing.open.extract_if(.., is_old) {
            let found = self.inspect(number)?;
            if !open.is(found.as_ref()) {
                writing.own.insert(number, OwnWrites::Disturbed);
            } else if writing.own.contains_key(&number) {
                writing.closed.extend(found.map(|found| (number, stamp_of(&found))));
            }
        }
        Ok(())
    }

    fn list(&self) -> io::Result<PayloadStamps> {
        let mut stamps = PayloadStamps::new();
        for entry in unless_missing(fs::read_dir(&self.path))?.into_iter().flatten() {
            let entry = entry?;
            if let Some(number) = entry.file_name().to_str().and_then(parse_payload_name)
                && let Some(found) = unless_missing(fs::metadata(entry.path()))?
            {
                stamps.insert(number, stamp_of(&found));
            }
        }
        Ok(stamps)
    }

    /// Makes the names in the folder durable, and the folder's own name.
    fn sync_names(&self) -> Result<(), EngineError> {
        let parent = self.path.parent().filter(|path| *path != Path::new(""));
        for folder in [Some(self.path.as_path()), parent].into_iter().flatten() {
            unless_missing(sync(folder)).map_err(failed("sync directory", folder))?;
        }
        Ok(())
    }
}

impl PayloadStore for PayloadFolder {
    fn write_parts(
        &self,
        number: u64,
        at: u64,
        parts: &mut [IoSlice<'_>],
    ) -> Result<(), EngineError> {
        let writing = &mut *self.writing.lock();
        if !writing.open.contains_key(&number) {
            self.open(number, writing)?;
        }
        let open = writing.open.get_mut(&number).expect("it was just opened");
        let own = OwnWrites::Since(open.stamp);
        writing.own.entry(number).or_insert(own);
        open.is_synced = false;
        let end = write_all_at(&open.file, parts, at);
        let end = end.map_err(|source| failed("write", &self.file(number))(source))?;
        // A crash here, or before the next sync, may lose these bytes; they are written again.
        open.bytes = open.bytes.max(end);
        Ok(())
    }

    fn read(&self, number: u64, at: u64, length: usize) -> Result<Vec<u8>, EngineError> {
        let path = self.file(number);
        let read = File::open(&path).and_then(|file| {
            let held = file.metadata()?.len().saturating_sub(at);
            read_at(&file, at, length.min(held.try_into().unwrap_or(length)))
        });
        let read = unless_missing(read).map_err(failed("read", &path))?;
        Ok(read.unwrap_or_default())
    }

    fn sync(&self) -> Result<(), EngineError> {
        let mut has_failed = self.sync_failed.lock();
        if std::mem::replace(&mut *has_failed, true) {
            let source = io::Error::other("an earlier sync failed");
            return Err(failed("sync", &self.path)(source));
        }
        let mut writing = self.writing.lock();
        let has_new_names = std::mem::take(&mut writing.has_new_names);
        let mut unsynced = Vec::new();
        for (number, open) in &mut writing.open {
            if !std::mem::replace(&mut open.is_synced, true) {
                unsynced.push((*number, Arc::clone(&open.file), open.bytes));
            }
        }
        drop(writing);
        for (number, file, bytes) in unsynced {
            wait_for_disk(|| file.sync_data())
                .map_err(|source| failed("sync", &self.file(number))(source))?;
            uncache(&file, bytes - bytes % UNCACHE_BYTES);
        }
        if has_new_names {
            self.sync_names()?;
        }
        *has_failed = false;
        self.close_old()
    }

    fn remove(&self, number: u64, bytes_max: u64) -> Result<bool, EngineError> {
        let path = self.file(number);
        // The blocks of an open file are freed when it is closed, which is after the lock.
        let _held = File::open(&path);
        let mut writing = self.writing.lock();
        let found = self.inspect(number)?;
        if found.is_none_or(|found| found.len() > bytes_max) {
            return Ok(false);
        }
        fs::remove_file(&path).map_err(failed("remove", &path))?;
        // A power cut here may bring it back; it is then removed again.
        writing.open.remove(&number);
        writing.closed.remove(&number);
        writing.own.remove(&number);
        Ok(true)
    }

    fn changed(&self, stamps: &mut PayloadStamps) -> Result<Vec<u64>, EngineError> {
        let mut now = self.list().map_err(failed("list", &self.path))?;
        let mut writing = self.writing.lock();
        // Files that this engine writes may have changed since they were listed.
        let active = writing.own.keys().chain(writing.open.keys());
        let active = active.map(|number| Ok((*number, self.inspect(*number)?)));
        let active: BTreeMap<u64, Option<Metadata>> = active.collect::<Result<_, EngineError>>()?;
        let mut own = std::mem::take(&mut writing.own);
        let closed = std::mem::take(&mut writing.closed);
        for (number, found) in active {
            let stamp = found.as_ref().map(stamp_of);
            now.remove(&number);
            now.extend(stamp.map(|stamp| (number, stamp)));
            let Some(open) = writing.open.get_mut(&number) else {
                if closed.get(&number) != stamp.as_ref() {
                    own.insert(number, OwnWrites::Disturbed);
                }
                continue;
            };
            open.stamp = stamp;
            if !open.is(found.as_ref()) {
                own.insert(number, OwnWrites::Disturbed);
            }
            match found.filter(|found| found.ino() == open.inode) {
                Some(found) => open.bytes = found.len(),
                // It was deleted or replaced: further writes must go to the file with this name.
                None => drop(writing.open.remove(&number)),
            }
        }
        drop(writing);
        Ok(unexplained(stamps, now, &own))
    }

    fn note(&self, note: PayloadNote) -> Result<Vec<u8>, EngineError> {
        let path = self.note_file(note);
        let content = unless_missing(fs::read(&path)).map_err(failed("read", &path))?;
        Ok(content.unwrap_or_default())
    }

    fn put_note(&self, note: PayloadNote, content: &[u8]) -> Result<(), EngineError> {
        let _one_at_a_time = self.noting.lock();
        let path = self.note_file(note);
        let unfinished = path.with_extension("new");
        let replace = || {
            fs::create_dir_all(&self.path)?;
            let mut file = File::create(&unfinished)?;
            file.write_all(content)?;
            wait_for_disk(|| file.sync_all())?;
            // A crash here leaves the former note, and a temporary file that is overwritten later.
            fs::rename(&unfinished, &path)
        };
        replace().map_err(failed("write", &path))?;
        self.sync_names()
    }
}

/// Writes the parts one after the other, and returns the offset at which they end.
fn write_all_at(file: &File, mut parts: &mut [IoSlice<'_>], mut at: u64) -> io::Result<u64> {
    // Skips empty parts: writing nothing would look like a full disk.
    IoSlice::advance_slices(&mut parts, 0);
    while !parts.is_empty() {
        let written = retry_on_intr(|| pwritev(file, parts, at))?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        IoSlice::advance_slices(&mut parts, written);
        at = at.saturating_add(written as u64);
    }
    Ok(at)
}

/// The hasher may differ between releases, which only makes a node check its payloads again.
fn stamp_of(found: &Metadata) -> u64 {
    let mut hasher = DefaultHasher::new();
    (found.ino(), found.len(), found.ctime(), found.ctime_nsec()).hash(&mut hasher);
    hasher.finish()
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn failed(op: &'static str, path: &Path) -> impl FnOnce(io::Error) -> EngineError {
    move |source| EngineError::Io { op, path: path.to_owned(), source }
}
