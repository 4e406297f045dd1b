//! Reads segments for the verifier, on as many threads as requested. Each thread checks the frames
//! of its own chunk; checks across frames then run in order.

use std::borrow::ToOwned;
use std::boxed::Box;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::vec::{self, Vec};
use std::{format, thread};

use super::{LogFolder, LogRecord, READ_BYTES, RecordVisitor, log_dir, open_file, unreadable};
use crate::check::Check;
use crate::examine::ExaminedPiece;
use crate::frame::whole_frames;
use crate::layout::{SEGMENTS, segment_name};
use crate::report::VerificationResult;
use crate::verify::{Depth, NoteFile, Verifier, VerifyFailure};

/// The bytes of the log that have been checked, and the size of all that are to be checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckedBytes {
    pub now: u64,
    pub total: u64,
}

/// The segments, read one piece at a time.
pub(super) struct SegmentSource {
    log: LogFolder,
    folder: PathBuf,
    /// The archive's folder, and the first segment that is not read from it.
    archive: Option<(PathBuf, u64)>,
    segments: vec::IntoIter<u64>,
    open: Option<Box<dyn Read + Send + Sync>>,
    /// The start of an incomplete frame, carried over to the next piece.
    kept: Vec<u8>,
    turn: u64,
}

/// The metadata of a piece.
#[derive(Debug)]
struct PieceHeader {
    turn: u64,
    /// The segment's first index, if this is the segment's first piece.
    begins: Option<u64>,
    /// Whether this is the segment's last piece.
    ends: bool,
    /// No other segment follows.
    is_last: bool,
    /// The length of the complete frames. Any further bytes are the segment's tail.
    whole: usize,
    failed: Option<VerifyFailure>,
}

impl SegmentSource {
    pub(super) fn new(
        log: &LogFolder,
        archive: Option<(PathBuf, u64)>,
        segments: Vec<u64>,
    ) -> Self {
        Self {
            log: log.clone(),
            folder: log_dir(log).join(SEGMENTS),
            archive,
            segments: segments.into_iter(),
            open: None,
            kept: Vec::new(),
            turn: 0,
        }
    }

    /// The size of the segments that are still to be read.
    pub(super) fn bytes(&self) -> u64 {
        let segments = self.segments.as_slice().iter();
        let files = segments.filter_map(|segment| self.path(*segment).metadata().ok());
        files.map(|file| file.len()).sum()
    }

    fn path(&self, segment: u64) -> PathBuf {
        let archive = self.archive.as_ref().filter(|(_, end)| segment < *end);
        let folder = archive.map_or(&self.folder, |(folder, _)| folder);
        folder.join(segment_name(segment))
    }

    fn open(&self, segment: u64) -> io::Result<Box<dyn Read + Send + Sync>> {
        match self.archive {
            Some((_, end)) if segment < end => Ok(Box::new(open_file(&self.path(segment))?)),
            Some(_) | None => self.log.open_segment(segment),
        }
    }

    fn next(&mut self, buffer: &mut Vec<u8>) -> Option<PieceHeader> {
        let mut piece = PieceHeader {
            turn: self.turn,
            begins: None,
            ends: false,
            is_last: false,
            whole: 0,
            failed: None,
        };
        self.turn += 1;
        buffer.clear();
        if self.open.is_none() {
            piece.begins = Some(self.segments.next()?);
        }
        piece.is_last = self.segments.len() == 0;
        match self.read(piece.begins, buffer) {
            Ok(ended) => piece.ends = ended,
            Err(stop) => piece.failed = Some(stop),
        }
        piece.whole = whole_frames(buffer);
        if !piece.ends {
            self.kept.extend(buffer.drain(piece.whole..));
        }
        Some(piece)
    }

    /// Reads the next piece. Returns whether the segment has ended.
    fn read(&mut self, begins: Option<u64>, buffer: &mut Vec<u8>) -> Result<bool, VerifyFailure> {
        let path = begins.map(|first_index| self.path(first_index));
        let failed = |error: io::Error| {
            unreadable(&path.clone().unwrap_or_else(|| self.folder.clone()), &error)
        };
        self.log.check_wanted().map_err(failed)?;
        let mut file = match (self.open.take(), begins) {
            (None, Some(first_index)) => self.open(first_index).map_err(failed)?,
            (Some(file), _) => file,
            (None, None) => return Ok(true),
        };
        buffer.append(&mut self.kept);
        let space = (READ_BYTES - buffer.len()) as u64;
        let read = (&mut file).take(space).read_to_end(buffer).map_err(failed)?;
        let ended = (read as u64) < space;
        self.open = (!ended).then_some(file);
        Ok(ended)
    }
}

/// The verifier, and the number of the piece that it takes next.
struct VerifierTurn<'v, 't, N> {
    turn: u64,
    verifier: &'v mut Verifier<'t, N>,
    visitor: &'v mut dyn RecordVisitor,
    stopped: Option<VerifyFailure>,
}

/// How a log is read.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadSettings {
    pub(super) depth: Depth,
    /// The number of threads.
    pub(super) jobs: usize,
    /// The progress callback, and the total number of bytes.
    pub(super) progress: Option<(fn(CheckedBytes), u64)>,
}

struct ReadShared<'v, 't, N> {
    source: Mutex<SegmentSource>,
    course: Mutex<VerifierTurn<'v, 't, N>>,
    turned: Condvar,
    reading: ReadSettings,
}

impl ReadSettings {
    /// Reads all segments and passes them to the verifier.
    pub(super) fn all_of<N>(
        self,
        source: SegmentSource,
        verifier: &mut Verifier<'_, N>,
        visitor: &mut dyn RecordVisitor,
    ) -> Result<(), VerifyFailure>
    where
        N: Iterator<Item = Result<NoteFile, VerifyFailure>> + Send,
    {
        let course = VerifierTurn { turn: 0, verifier, visitor, stopped: None };
        let shared = ReadShared {
            source: Mutex::new(source),
            course: Mutex::new(course),
            turned: Condvar::new(),
            reading: self,
        };
        thread::scope(|scope| {
            for _ in 1..self.jobs {
                scope.spawn(|| shared.work());
            }
            shared.work();
        });
        let course = shared.course.into_inner();
        match course.unwrap_or_else(PoisonError::into_inner).stopped {
            Some(stop) => Err(stop),
            None => Ok(()),
        }
    }
}

impl<N: Iterator<Item = Result<NoteFile, VerifyFailure>>> ReadShared<'_, '_, N> {
    fn work(&self) {
        let _ends = StopOnPanic(self);
        let mut buffer = Vec::with_capacity(READ_BYTES);
        loop {
            let piece = lock(&self.source).next(&mut buffer);
            let Some(piece) = piece else { return };
            let (frames, rest) = buffer.split_at_checked(piece.whole).unwrap_or((&buffer, &[]));
            let examined = ExaminedPiece::new(frames, self.reading.depth);
            if !self.check(piece, &examined, rest) {
                return;
            }
        }
    }

    /// Waits for the piece's turn, then verifies it. Returns whether to continue.
    fn check(&self, piece: PieceHeader, examined: &ExaminedPiece<'_>, rest: &[u8]) -> bool {
        let mut course = lock(&self.course);
        while course.turn != piece.turn && course.stopped.is_none() {
            let waited = self.turned.wait(course);
            course = waited.unwrap_or_else(PoisonError::into_inner);
        }
        if course.stopped.is_some() {
            return false;
        }
        course.stopped = piece.check(course.verifier, examined, rest).err();
        if course.stopped.is_none() {
            visit(examined, course.visitor);
        }
        course.turn += 1;
        if let Some((progress, total)) = self.reading.progress {
            let now = course.verifier.bytes();
            progress(CheckedBytes { now, total });
        }
        self.turned.notify_all();
        course.stopped.is_none()
    }
}

fn visit(examined: &ExaminedPiece<'_>, visitor: &mut dyn RecordVisitor) {
    let mut records = examined.records.iter();
    for frame in &examined.frames {
        let of_frame = records.by_ref().take(frame.header.count as usize);
        for (index, record) in (frame.header.first_index..).zip(of_frame) {
            if let Ok(view) = &record.view {
                visitor.visit(LogRecord { index, bytes: record.bytes, digest: &frame.hash }, view);
            }
        }
    }
}

impl PieceHeader {
    fn check<N>(
        self,
        verifier: &mut Verifier<'_, N>,
        examined: &ExaminedPiece<'_>,
        rest: &[u8],
    ) -> Result<(), VerifyFailure>
    where
        N: Iterator<Item = Result<NoteFile, VerifyFailure>>,
    {
        if let Some(first_index) = self.begins {
            let name = segment_name(first_index);
            verifier.begin_segment(&format!("{SEGMENTS}/{name}"), first_index)?;
        }
        if let Some(stop) = self.failed {
            return Err(stop);
        }
        verifier.take(examined)?;
        if self.ends {
            verifier.end_segment(rest, self.is_last)?;
        }
        Ok(())
    }
}

/// Stops the other threads if this one panics, so that they do not wait forever for its turn.
struct StopOnPanic<'r, 'v, 't, N>(&'r ReadShared<'v, 't, N>);

impl<N> Drop for StopOnPanic<'_, '_, '_, N> {
    fn drop(&mut self) {
        if thread::panicking() {
            let stop =
                VerifyFailure::at_file(VerificationResult::Unreadable, SEGMENTS, Check::Read);
            let stop = stop.because("internal error in the verifier".to_owned());
            lock(&self.0.course).stopped.get_or_insert(stop);
            self.0.turned.notify_all();
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
