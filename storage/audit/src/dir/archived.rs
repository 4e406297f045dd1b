//! A log directory whose oldest records a node has evicted, and reads from its archive.

use core::fmt;
use core::ops::{Deref, Range};
use std::boxed::Box;
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::vec::Vec;

use super::{begins_at, log_dir, open_file, segments, time_at};
use crate::layout::{SEGMENTS, segment_name};
use crate::record::{Micros, PayloadRef};
use crate::tile::TileName;
use crate::tree::Hash;

/// The source of the records that precede a directory's own. Only [`Self::range`] does not block.
pub trait ArchivedRecords: fmt::Debug + Send + Sync {
    /// The records to read from here, or `0..0`. It grows before a local segment is deleted.
    fn range(&self) -> Range<u64>;

    /// The segments of those records, ascending.
    fn segments(&self) -> io::Result<Vec<ArchivedSegment>>;

    /// The block of frames that holds this record, checked.
    fn frames(&self, index: u64) -> io::Result<ArchivedFrames>;

    /// The first record of the last block that begins before `time`, or else of the first block.
    fn index_before(&self, time: Micros) -> io::Result<u64>;

    /// A full tile above level 0. Like any tile, it is not authenticated.
    fn tile(&self, name: TileName) -> io::Result<Option<Vec<Hash>>>;

    /// The unchecked bytes of a payload. `None` if its record was not evicted.
    fn payload(&self, index: u64, payload: &PayloadRef) -> io::Result<Option<Vec<u8>>>;
}

/// A segment in the archive.
#[derive(Clone, Copy, Debug)]
pub struct ArchivedSegment {
    /// The index of its first record.
    pub first: u64,
    /// Its length.
    pub bytes: u64,
    /// The time of its first record.
    pub begun: Micros,
}

/// Consecutive whole frames of one segment.
#[derive(Debug)]
pub struct ArchivedFrames {
    /// The records in them.
    pub records: Range<u64>,
    /// Empty if the source selects kinds of records, and these frames have none of them.
    pub bytes: Vec<u8>,
    /// Whether they are the segment's last frames.
    pub ends_segment: bool,
}

/// A data directory or a log directory, and the archive of its older records if it has one. Any
/// path converts into it. A function that takes a plain path reads only the directory.
#[derive(Clone, Debug)]
pub struct LogFolder {
    path: PathBuf,
    pub(crate) archive: Option<Arc<dyn ArchivedRecords>>,
    /// Set when the result is no longer wanted.
    abandoned: Option<Arc<AtomicBool>>,
}

impl Deref for LogFolder {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.path
    }
}

impl<P: AsRef<Path> + ?Sized> From<&P> for LogFolder {
    fn from(path: &P) -> Self {
        Self { path: path.as_ref().to_path_buf(), archive: None, abandoned: None }
    }
}

impl From<&Self> for LogFolder {
    fn from(log: &Self) -> Self {
        log.clone()
    }
}

impl LogFolder {
    #[must_use]
    pub fn with_archive(path: PathBuf, archive: Arc<dyn ArchivedRecords>) -> Self {
        Self { path, archive: Some(archive), abandoned: None }
    }

    /// Makes every read of records fail once `abandoned` is set.
    #[must_use]
    pub fn until(self, abandoned: Arc<AtomicBool>) -> Self {
        Self { abandoned: Some(abandoned), ..self }
    }

    pub(super) fn check_wanted(&self) -> io::Result<()> {
        if self.abandoned.as_ref().is_some_and(|it| it.load(Ordering::Relaxed)) {
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the reader has gone"));
        }
        Ok(())
    }

    /// The records that are read from the archive, or `0..0`.
    #[must_use]
    pub fn archived(&self) -> Range<u64> {
        self.archive.as_ref().map_or(0..0, |it| it.range())
    }

    /// The archive, if this record is before the directory's own.
    pub(super) fn archive_of(&self, index: u64) -> Option<&Arc<dyn ArchivedRecords>> {
        self.archive.as_ref().filter(|it| index < it.range().end)
    }

    /// The segments that are read from the archive, ascending.
    pub fn archived_segments(&self) -> io::Result<Vec<ArchivedSegment>> {
        self.archive_of(0).map_or(Ok(Vec::new()), |it| it.segments())
    }

    /// The first index of each segment, archived or not, ascending.
    pub fn segments(&self) -> io::Result<Vec<u64>> {
        let own = segments(self)?;
        // Read after the listing, so that a segment that is evicted meanwhile is in one of both.
        let end = self.archived().end;
        let archived = self.archived_segments()?.into_iter().map(|it| it.first);
        let archived = archived.filter(|first| *first < end);
        let own = own.into_iter().filter(|first| *first >= end);
        Ok(archived.chain(own).collect())
    }

    /// As [`begins_at`], with the archived segments.
    pub fn begins_at(&self, time: Micros) -> io::Result<u64> {
        let own = begins_at(self, time)?;
        if self.archive_of(own).is_none() {
            return Ok(own);
        }
        let mut archived = self.archived_segments()?.into_iter();
        Ok(archived.rfind(|it| it.begun <= time).map_or(0, |it| it.first))
    }

    /// As [`time_at`], with the archived segments.
    pub fn time_at(&self, first_index: u64) -> io::Result<Micros> {
        let own = time_at(self, first_index)?;
        if self.archive_of(first_index).is_none() {
            return Ok(own);
        }
        let mut archived = self.archived_segments()?.into_iter();
        let found = archived.find(|it| it.first == first_index);
        Ok(found.map_or(Micros(0), |it| it.begun))
    }

    /// Opens a segment, wherever it is.
    pub fn open_segment(&self, first_index: u64) -> io::Result<Box<dyn Read + Send + Sync>> {
        let own = open_file(&log_dir(self).join(SEGMENTS).join(segment_name(first_index)));
        let Some(archive) = self.archive_of(first_index) else {
            return Ok(Box::new(own?));
        };
        if !archive.segments()?.iter().any(|it| it.first == first_index) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let mut segment = ArchivedSegmentReader {
            archive: Arc::clone(archive),
            block: Cursor::default(),
            next: Some(first_index),
        };
        segment.fetch()?;
        Ok(Box::new(segment))
    }
}

struct ArchivedSegmentReader {
    archive: Arc<dyn ArchivedRecords>,
    block: Cursor<Vec<u8>>,
    /// The first record of the segment's next block.
    next: Option<u64>,
}

impl ArchivedSegmentReader {
    fn fetch(&mut self) -> io::Result<()> {
        if let Some(next) = self.next {
            let frames = self.archive.frames(next)?;
            self.next = (!frames.ends_segment).then_some(frames.records.end);
            self.block = Cursor::new(frames.bytes);
        }
        Ok(())
    }
}

impl Read for ArchivedSegmentReader {
    fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
        if self.block.position() >= self.block.get_ref().len() as u64 {
            self.fetch()?;
        }
        self.block.read(space)
    }
}
