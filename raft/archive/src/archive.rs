//! Reads the write-once objects of one audit log.

use std::sync::Arc;
use std::time::Duration;

use tollbook_audit::{FrameView, next_frame};

use crate::compression;
use crate::error::{ArchiveError, ObjectFault, ObjectProblem, note_problem};
use crate::layout::{self, ArchivedFile, COMPRESSED, EDGE, FILE_BYTES_MAX, FileKind, INDEX, NOTE};
use crate::layout::{OBJECT_BYTES_MAX, PART_BYTES_MAX, RECORDS};
use crate::parallel::{FETCHED_AT_ONCE, fetch_each};
use crate::store::{ObjectStore, ObjectVersion, originals};

/// Each attempt copies only what is new.
const COPY_ATTEMPTS: u32 = 100;

/// One audit log's objects in a folder or bucket.
#[derive(Clone, Debug)]
pub struct Archive {
    pub(crate) store: Arc<dyn ObjectStore>,
    /// The log ID, as keys spell it.
    pub(crate) log: String,
    /// How long new objects are locked, except for payloads.
    pub(crate) lock_period: Duration,
    /// A reader ignores the records from this one on, and their checkpoints.
    until: u64,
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

/// A place in a log file.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FilePosition {
    pub(crate) offset: u64,
    /// Only in a segment.
    pub(crate) frame: Option<FrameEnd>,
}

impl FrameEnd {
    /// The end of these bytes, if they are intact frames that continue `from` and each other.
    pub(crate) fn after(from: Option<Self>, bytes: &[u8]) -> Option<Self> {
        Self::visiting(from, bytes, |_| {})
    }

    /// The same, showing each frame once it is checked.
    pub(crate) fn visiting(
        mut from: Option<Self>,
        mut bytes: &[u8],
        mut visit: impl FnMut(&FrameView<'_>),
    ) -> Option<Self> {
        loop {
            let frame = next_frame(bytes).ok()??;
            let header = frame.header;
            if from.is_some_and(|from| {
                from.next != header.first_index
                    || from.hash.is_some_and(|hash| hash != header.prev_frame_hash)
            }) {
                return None;
            }
            visit(&frame);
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
        Self { store, log: layout::log_folder(log_id), lock_period, until: u64::MAX }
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

    /// The other logs in the store that claim to continue this one, as a restored cluster's does.
    pub fn successors(&self) -> Result<Vec<String>, ArchiveError> {
        let mut successors = Vec::new();
        for log in self.store.folders(&format!("{RECORDS}/"))? {
            if log != self.log {
                let other = Self::new(Arc::clone(&self.store), &log, Duration::ZERO);
                let prior = note_problem(other.prior_log(), &mut Vec::new())?.flatten();
                successors.extend((prior.as_ref() == Some(&self.log)).then_some(log));
            }
        }
        Ok(successors)
    }

    /// The log that the first record names, as keys spell it.
    fn prior_log(&self) -> Result<Option<String>, ArchiveError> {
        let Some(first) = self.parts(ArchivedFile::Segment(0))?.into_iter().next() else {
            return Ok(None);
        };
        let bytes = self.read_part(&first)?;
        let text = String::from_utf8_lossy(&bytes);
        // The log ID is the first line of that note, and has no character that needs an escape.
        let note = text.split_once(r#""prior":""#).and_then(|(_, note)| note.split_once('\\'));
        Ok(note.map(|(log_id, _)| layout::log_folder(log_id)))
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
        Ok(numbers.filter(|first| *first < self.until).collect())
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
        let mut objects = originals(&*self.store, &file.folder(&self.log), problems)?;
        objects.retain(|it| layout::number(it.name(), NOTE).is_none_or(|size| size <= self.until));
        Ok(objects)
    }

    /// The size of the newest checkpoint, going by its name.
    pub(crate) fn signed_size(&self) -> Result<u64, ArchiveError> {
        self.checkpoint_size(0)
    }

    /// The size of the checkpoint before the newest. An upload stores its checkpoint before its
    /// payloads, and the day keys of its last records can wait for the next. So only the records
    /// below this size must have both.
    pub(crate) fn settled_size(&self) -> Result<u64, ArchiveError> {
        self.checkpoint_size(1)
    }

    fn checkpoint_size(&self, skipped: usize) -> Result<u64, ArchiveError> {
        let mut sizes = Vec::new();
        for segment in self.files(FileKind::Segment)?.into_iter().rev() {
            let objects = self.objects(ArchivedFile::Segment(segment), &mut Vec::new())?;
            sizes.extend(objects.iter().rev().filter_map(|it| layout::number(it.name(), NOTE)));
            if let Some(size) = sizes.get(skipped) {
                return Ok(*size);
            }
        }
        Ok(0)
    }

    /// The archive as it was at its checkpoint before the newest, if it has one.
    pub fn before_last_checkpoint(&self) -> Result<Option<Self>, ArchiveError> {
        let until = self.settled_size()?;
        Ok((until > 0).then(|| Self { until, ..self.clone() }))
    }

    /// Repeats `copy` until no checkpoint has arrived meanwhile, and returns the newest's size. A
    /// running cluster deletes a point's shards after a later checkpoint, so the copy has them.
    pub(crate) fn between_checkpoints(
        &self,
        mut copy: impl FnMut() -> Result<(), ArchiveError>,
    ) -> Result<u64, ArchiveError> {
        let mut signed = self.signed_size()?;
        for _ in 0..COPY_ATTEMPTS {
            copy()?;
            if std::mem::replace(&mut signed, self.signed_size()?) == signed {
                return Ok(signed);
            }
        }
        let why =
            "the cluster uploads faster than its keys can be copied; raise `archive.interval`";
        Err(ArchiveError::Store(why.to_owned()))
    }

    /// The bytes are checked only against their zstd checksum.
    pub fn read_part(&self, part: &Part) -> Result<Vec<u8>, ArchiveError> {
        Ok(compression::read(&*self.store, &part.object, PART_BYTES_MAX)?.0)
    }

    /// Passes the file's bytes from `start` on to `take`. Returns the file's length, and a
    /// segment's end.
    pub(crate) fn each_part(
        &self,
        file: ArchivedFile,
        parts: &[Part],
        start: FilePosition,
        mut take: impl FnMut(&[u8]) -> Result<(), ArchiveError>,
    ) -> Result<FilePosition, ArchiveError> {
        let first = parts.partition_point(|part| part.offset <= start.offset).saturating_sub(1);
        let parts = parts.get(first..).unwrap_or_default();
        let mut length = parts.first().map_or(0, |part| part.offset.min(start.offset));
        let mut end = start.frame;
        for (part, bytes) in fetch_each(parts, FETCHED_AT_ONCE, |part| self.read_part(part)) {
            if end.is_some_and(|end| end.next >= self.until) {
                break;
            }
            if part.offset > length {
                return Err(self.missing(file, length).into());
            }
            let changed = || ObjectFault::Changed.of(&part.object.key);
            let bytes = bytes?;
            if part.offset < length || length + bytes.len() as u64 > FILE_BYTES_MAX {
                return Err(changed().into());
            }
            let skipped =
                usize::try_from(start.offset.saturating_sub(length)).unwrap_or(usize::MAX);
            length += bytes.len() as u64;
            let Some(wanted) = bytes.get(skipped..).filter(|it| skipped == 0 || !it.is_empty())
            else {
                continue;
            };
            if end.is_some() {
                end = Some(FrameEnd::after(end, wanted).ok_or_else(changed)?);
            }
            take(wanted)?;
        }
        if length == 0 || length < start.offset {
            return Err(self.missing(file, length).into());
        }
        Ok(FilePosition { offset: length, frame: end })
    }

    pub(crate) fn missing(&self, file: ArchivedFile, offset: u64) -> ObjectProblem {
        ObjectFault::Missing.of(&file.part_key(&self.log, offset))
    }

    /// Reads what [`crate::ArchiveWriter::put_index`] has stored. No signature covers it.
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

    pub(crate) fn index_key(&self, name: &str) -> String {
        format!("{INDEX}/{}/{name}{COMPRESSED}", self.log)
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
