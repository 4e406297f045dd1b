//! Reads and writes the write-once objects of one audit log.

use std::sync::Arc;
use std::time::Duration;

use tollbook_audit::next_frame;

use crate::compression;
use crate::error::{ArchiveError, ObjectFault, ObjectProblem};
use crate::layout::{self, ArchivedFile, COMPRESSED, EDGE, FILE_BYTES_MAX, FileKind, INDEX, NOTE};
use crate::layout::{OBJECT_BYTES_MAX, PART_BYTES_MAX, RECORDS};
use crate::parallel::{FETCHED_AT_ONCE, fetch_each};
use crate::store::{ObjectStore, ObjectVersion, originals};

/// One audit log's objects in a folder or bucket.
#[derive(Clone, Debug)]
pub struct Archive {
    pub(crate) store: Arc<dyn ObjectStore>,
    /// The log ID, as keys spell it.
    pub(crate) log: String,
    /// How long new objects are locked, except for payloads.
    lock_period: Duration,
}

/// The bytes of a log file from an offset on.
#[derive(Clone, Debug)]
pub struct Part {
    pub file: ArchivedFile,
    pub offset: u64,
    pub(crate) object: ObjectVersion,
}

/// The place after a frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameEnd {
    /// The index of the next record.
    pub(crate) next: u64,
    /// The frame's hash, unless the log begins here.
    pub(crate) hash: Option<[u8; 32]>,
}

impl FrameEnd {
    /// The end of these bytes, if they are intact frames that continue `from` and each other.
    pub(crate) fn after(mut from: Option<Self>, mut bytes: &[u8]) -> Option<Self> {
        loop {
            let frame = next_frame(bytes).ok()??;
            let header = frame.header;
            if from.is_some_and(|from| {
                from.next != header.first_index
                    || from.hash.is_some_and(|hash| hash != header.prev_frame_hash)
            }) {
                return None;
            }
            from = Some(Self {
                next: header.first_index.checked_add(header.count.into())?,
                hash: Some(frame.hash),
            });
            bytes = bytes.get(frame.bytes.len()..)?;
            if bytes.is_empty() {
                return from;
            }
        }
    }
}

impl Archive {
    /// `lock_period` matters only for writing to a bucket.
    #[must_use]
    pub fn new(store: Arc<dyn ObjectStore>, log_id: &str, lock_period: Duration) -> Self {
        Self { store, log: layout::log_folder(log_id), lock_period }
    }

    /// Opens the log with this ID for reading, or the only log.
    pub fn find(store: Arc<dyn ObjectStore>, log_id: Option<&str>) -> Result<Self, ArchiveError> {
        let mut logs = store.folders(&format!("{RECORDS}/"))?;
        logs.retain(|log| *log == layout::log_folder(log_id.unwrap_or(log)));
        match logs.as_slice() {
            [log] => Ok(Self::new(store, log, Duration::ZERO)),
            [] => Err(ArchiveError::NoLog(log_id.map(str::to_owned))),
            _ => Err(ArchiveError::SeveralLogs(logs)),
        }
    }

    /// The log ID, as keys spell it.
    #[must_use]
    pub fn log(&self) -> &str {
        &self.log
    }

    /// The numbers of the files that have at least one part, ascending.
    pub fn files(&self, kind: FileKind) -> Result<Vec<u64>, ArchiveError> {
        let folder = format!("{}/{}/", kind.folder(), self.log);
        let names = self.store.folders(&folder)?;
        let numbers = names.iter().filter_map(|name| layout::number(name, ""));
        Ok(numbers.collect())
    }

    /// A file's parts, ascending.
    pub fn parts(&self, file: ArchivedFile) -> Result<Vec<Part>, ArchiveError> {
        Ok(parts_among(file, &self.objects(file, &mut Vec::new())?))
    }

    /// All objects in a file's folder. A segment's also has checkpoints and a trust file.
    pub(crate) fn objects(
        &self,
        file: ArchivedFile,
        problems: &mut Vec<ObjectProblem>,
    ) -> Result<Vec<ObjectVersion>, ArchiveError> {
        originals(&*self.store, &file.folder(&self.log), problems)
    }

    /// The size of the checkpoint before the newest. An upload stores its checkpoint before its
    /// payloads, and the day keys of its last records can wait for the next. So only the records
    /// below this size must have both.
    pub(crate) fn settled_size(&self) -> Result<u64, ArchiveError> {
        let mut sizes = Vec::new();
        for segment in self.files(FileKind::Segment)?.into_iter().rev() {
            let objects = self.objects(ArchivedFile::Segment(segment), &mut Vec::new())?;
            sizes.extend(objects.iter().rev().filter_map(|it| layout::number(it.name(), NOTE)));
            if let Some(size) = sizes.get(1) {
                return Ok(*size);
            }
        }
        Ok(0)
    }

    /// The bytes are checked only against their zstd checksum.
    pub fn read_part(&self, part: &Part) -> Result<Vec<u8>, ArchiveError> {
        Ok(compression::read(&*self.store, &part.object, PART_BYTES_MAX)?.0)
    }

    /// Passes each part's bytes to `take`. `before` is the end of the segment before, if it was
    /// read. Returns the file's length, and a segment's end.
    pub(crate) fn each_part(
        &self,
        file: ArchivedFile,
        parts: &[Part],
        before: Option<FrameEnd>,
        mut take: impl FnMut(&[u8]) -> Result<(), ArchiveError>,
    ) -> Result<(u64, Option<FrameEnd>), ArchiveError> {
        let mut end = match file {
            ArchivedFile::Segment(next) => Some(before.unwrap_or(FrameEnd { next, hash: None })),
            ArchivedFile::Payloads(_) => None,
        };
        let mut length = 0;
        for (part, bytes) in fetch_each(parts, FETCHED_AT_ONCE, |part| self.read_part(part)) {
            if part.offset > length {
                return Err(self.missing(file, length).into());
            }
            let changed = || ObjectFault::Changed.of(&part.object.key);
            let bytes = bytes?;
            if part.offset < length || length + bytes.len() as u64 > FILE_BYTES_MAX {
                return Err(changed().into());
            }
            if end.is_some() {
                end = Some(FrameEnd::after(end, &bytes).ok_or_else(changed)?);
            }
            take(&bytes)?;
            length += bytes.len() as u64;
        }
        if length == 0 {
            return Err(self.missing(file, 0).into());
        }
        Ok((length, end))
    }

    pub(crate) fn missing(&self, file: ArchivedFile, offset: u64) -> ObjectProblem {
        ObjectFault::Missing.of(&file.part_key(&self.log, offset))
    }

    /// Stores data that is derived from the log, unless the name exists.
    pub fn put_index(&self, name: &str, bytes: &[u8]) -> Result<(), ArchiveError> {
        let compressed = compression::compress(bytes)?;
        self.create(&self.index_key(name), &compressed).map(drop)
    }

    /// Reads what [`Self::put_index`] has stored. No signature covers it.
    pub fn index(&self, name: &str) -> Result<Option<Vec<u8>>, ArchiveError> {
        let key = self.index_key(name);
        let objects = originals(&*self.store, &key, &mut Vec::new())?;
        let object = objects.iter().find(|object| object.key == key);
        let read = |object| Ok(compression::read(&*self.store, object, OBJECT_BYTES_MAX)?.0);
        object.map(read).transpose()
    }

    /// The first record that was not pruned, going by object names, which nobody has signed.
    pub(crate) fn claimed_beginning(&self) -> Result<u64, ArchiveError> {
        let edges = self.store.versions(&format!("{INDEX}/{}/{EDGE}", self.log))?;
        let first = |it: &ObjectVersion| layout::number(it.name().strip_prefix(EDGE)?, COMPRESSED);
        Ok(edges.iter().filter_map(first).max().unwrap_or(0))
    }

    fn index_key(&self, name: &str) -> String {
        format!("{INDEX}/{}/{name}{COMPRESSED}", self.log)
    }

    /// Stores and locks an object. Returns false if its key exists.
    pub(crate) fn create(&self, key: &str, bytes: &[u8]) -> Result<bool, ArchiveError> {
        self.store.create(key, bytes, Some(self.lock_period))
    }
}

pub(crate) fn parts_among(file: ArchivedFile, objects: &[ObjectVersion]) -> Vec<Part> {
    let part = |object: &ObjectVersion| {
        Some(Part {
            file,
            offset: layout::number(object.name(), COMPRESSED)?,
            object: object.clone(),
        })
    };
    objects.iter().filter_map(part).collect()
}
