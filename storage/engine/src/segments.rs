//! The audit log's segment files, `<first_index:020>.tbs`. Only the newest one grows. There may be
//! gaps before it: a node that started from a snapshot first gets the start of the open segment,
//! and fetches the rest from peers. The first frame after a gap contains the hash that the missing
//! data must end with.
//!
//! Frames come from the state machine, both in normal operation and during recovery, and each
//! carries its position. A frame that already exists must be identical; a frame at the end is
//! appended. [`Files`] abstracts over a real directory and the simulated disk.

use std::collections::BTreeMap;

use tollbook_audit::frame::{FrameHeader, HASH_BYTES, HEADER_BYTES};
use tollbook_audit::segment_index::SegmentLink;

use crate::engine::{
    Extent, FrameWriteResult, HeadPosition, SegmentFrame, SegmentTail, StoredSegmentInfo,
};
use crate::error::EngineError;
use crate::incoming::{ChainPosition, Incoming, IncomingPart, SegmentGap};
use crate::limits::SCAN_CHUNK_BYTES;
use crate::scan;

/// A directory of append-only files, named by number.
pub(crate) trait Files {
    /// The number and length of each file. Their names are durable.
    fn list(&self) -> Result<BTreeMap<u64, u64>, EngineError>;
    /// Bytes of `segment` from `offset` on, up to `length` of them; fewer at its end.
    fn read_at(&self, segment: u64, offset: u64, length: usize) -> Result<Vec<u8>, EngineError>;
    /// Creates an empty file, whose name is durable on return.
    fn create(&mut self, segment: u64) -> Result<(), EngineError>;
    /// Writes at `offset`, which is the file's end. Not durable.
    fn append(&mut self, segment: u64, offset: u64, bytes: &[u8]) -> Result<(), EngineError>;
    /// Truncates the file, durably.
    fn cut(&mut self, segment: u64, length: u64) -> Result<(), EngineError>;
    /// Makes the file durable.
    fn sync(&mut self, segment: u64) -> Result<(), EngineError>;
    /// Atomically and durably renames the synced temporary file: to a segment, replacing any
    /// existing one, or to the staged open segment.
    fn place(&mut self, part: IncomingPart, segment: u64) -> Result<(), EngineError>;
    /// Length of the staged segment, if there is one.
    fn staged(&self) -> Result<Option<u64>, EngineError>;
    /// Reads bytes of the staged segment.
    fn read_staged(&self, offset: u64, length: usize) -> Result<Vec<u8>, EngineError>;
    /// Renames the staged segment to a regular segment, like [`Files::place`].
    fn adopt(&mut self, segment: u64) -> Result<(), EngineError>;
    /// Removes the staged segment.
    fn discard(&mut self) -> Result<(), EngineError>;
    /// Removes a file, durably.
    fn remove(&mut self, segment: u64) -> Result<(), EngineError>;
    /// The order that [`Files::save_segment_order`] and [`Files::follow`] saved, unless it was
    /// lost.
    fn order(&self) -> Option<Vec<SegmentLink>> {
        None
    }
    /// Saves which segment continues which, so that the next start need not check. `None` clears
    /// it. Not durable, and write errors are ignored.
    fn save_segment_order(&mut self, _order: Option<&[SegmentLink]>) {}
    /// Appends the newest segment to the saved order, if there is one.
    fn follow(&mut self, _newest: SegmentLink) {}
}

/// This many of the newest segments are checked at each start, regardless of the saved order.
const LOOKED_INTO: usize = 1024;

/// The newest file.
#[derive(Clone, Copy, Debug)]
struct NewestSegment {
    segment: u64,
    /// Its length in whole frames.
    end: u64,
    /// Bytes after the last complete frame, torn by a crash.
    torn: u64,
    /// Whether it has unsynced bytes. True after opening, because a process that died may have left
    /// frames in the page cache.
    unsynced: bool,
}

/// The audit log, open for writing or comparing frames.
#[derive(Debug)]
pub(crate) struct Segments<F> {
    files: F,
    /// Length of each closed file, all of it whole frames and synced.
    closed: BTreeMap<u64, u64>,
    newest: Option<NewestSegment>,
    tail: Option<SegmentTail>,
    /// For each segment that follows a gap, the chain position at which the gap ends.
    holes: BTreeMap<u64, ChainPosition>,
}

impl<F: Files> Segments<F> {
    /// Finds the end of the audit log without changing it. The first write truncates a torn tail,
    /// so a caller that inspects the tail and refuses to start leaves everything as it was.
    pub(crate) fn open(files: F) -> Result<Self, EngineError> {
        let mut audit_log =
            Self { closed: files.list()?, files, newest: None, tail: None, holes: BTreeMap::new() };
        if let Some((segment, length)) = audit_log.closed.pop_last() {
            let end = audit_log.find_end(segment, length)?;
            audit_log.newest = Some(NewestSegment {
                segment,
                end: end.offset,
                torn: length - end.offset,
                unsynced: true,
            });
            audit_log.tail = match end.last {
                Some(last) => Some(last),
                None => audit_log.tail_before()?,
            };
        }
        audit_log.find_holes()?;
        Ok(audit_log)
    }

    fn find_holes(&mut self) -> Result<(), EngineError> {
        let known = self.files.order();
        let rows = known.iter().flatten().map(|row| (row.segment, *row));
        let rows: BTreeMap<u64, SegmentLink> = rows.collect();
        let held: Vec<(u64, u64)> = self.held().collect();
        let old = held.len().saturating_sub(LOOKED_INTO);
        let mut below = None;
        for (at, (segment, bytes)) in held.into_iter().enumerate() {
            let is_known = rows.get(&segment).is_some_and(|row| {
                at < old && below == Some((row.below, row.below_bytes)) && bytes > 0
            });
            if !is_known {
                self.find_hole(segment)?;
            }
            // `find_hole` drops a damaged segment.
            if self.end_of(segment).is_some() {
                below = Some((segment, bytes));
            }
        }
        let order = self.order();
        if order != known {
            self.files.save_segment_order(order.as_deref());
        }
        Ok(())
    }

    /// Which segment continues which. `None` while there are gaps.
    fn order(&self) -> Option<Vec<SegmentLink>> {
        // Ignore a gap before the oldest segment: it is yet to be backfilled, or was pruned.
        let oldest = self.held().map(|(segment, _)| segment).next();
        if self.holes.keys().any(|hole| Some(*hole) != oldest) {
            return None;
        }
        let follows =
            |((below, below_bytes), (segment, _))| SegmentLink { segment, below, below_bytes };
        let pairs = self.held().zip(self.held().skip(1));
        Some(pairs.map(follows).collect())
    }

    /// The tail of the previous segment, for when a crash left the newest without a complete frame.
    fn tail_before(&self) -> Result<Option<SegmentTail>, EngineError> {
        let Some((&segment, &length)) = self.closed.last_key_value() else {
            return Ok(None);
        };
        let end = self.find_end(segment, length)?;
        if end.offset == length {
            Ok(end.last)
        } else {
            let offset = end.offset;
            Err(EngineError::SegmentDamaged { segment, offset })
        }
    }

    fn find_end(&self, segment: u64, length: u64) -> Result<scan::SegmentEnd, EngineError> {
        let read = |offset, length| self.files.read_at(segment, offset, length);
        scan::end_of(read, segment, length)
    }

    pub(crate) fn tail(&self) -> Option<SegmentTail> {
        self.tail
    }

    pub(crate) fn read(
        &self,
        segment: u64,
        offset: u64,
        length: usize,
    ) -> Result<Vec<u8>, EngineError> {
        let Some(end) = self.end_of(segment) else {
            return Ok(Vec::new());
        };
        let held = usize::try_from(end.saturating_sub(offset)).unwrap_or(usize::MAX);
        self.files.read_at(segment, offset, length.min(held))
    }

    /// Writes a frame, or compares it with the one that is already there.
    pub(crate) fn append(
        &mut self,
        frame: SegmentFrame<'_>,
    ) -> Result<FrameWriteResult, EngineError> {
        match self.end_of(frame.segment) {
            Some(end) if frame.offset < end => self.compare(frame),
            Some(_) => self.write(frame),
            None => {
                self.expect_next(frame, 0)?;
                self.roll(frame.segment)?;
                self.write(frame)
            }
        }
    }

    /// Makes all frames durable.
    pub(crate) fn sync(&mut self) -> Result<(), EngineError> {
        let Some(newest) = self.newest.as_mut().filter(|newest| newest.unsynced) else {
            return Ok(());
        };
        self.files.sync(newest.segment)?;
        newest.unsynced = false;
        Ok(())
    }

    /// The segment that has unsynced frames, and the offset at which they end.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn unsynced(&self) -> Option<(u64, u64)> {
        let newest = self.newest.filter(|newest| newest.unsynced)?;
        Some((newest.segment, newest.end))
    }

    /// Records that the caller synced the file up to `end`. A file that was closed meanwhile was
    /// synced when it closed.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn synced(&mut self, segment: u64, end: u64) {
        if let Some(newest) = self.newest.as_mut()
            && (newest.segment, newest.end) == (segment, end)
        {
            newest.unsynced = false;
        }
    }

    #[cfg(feature = "rocksdb")]
    pub(crate) fn files(&mut self) -> &mut F {
        &mut self.files
    }

    /// The oldest closed segment.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn oldest(&self) -> Option<u64> {
        self.closed.first_key_value().map(|(&segment, _)| segment)
    }

    /// The stored segments, in order.
    pub(crate) fn segments(&self) -> Vec<StoredSegmentInfo> {
        let mut segments = Vec::new();
        let mut above = None;
        for (segment, bytes) in self.held().rev() {
            let extent = match above {
                None => Extent::Growing,
                Some(above) if self.holes.contains_key(&above) => Extent::Partial,
                Some(_) => Extent::Whole,
            };
            segments.push(StoredSegmentInfo { segment, bytes, extent });
            above = Some(segment);
        }
        segments.reverse();
        segments
    }

    /// The gaps, in order.
    pub(crate) fn missing(&self) -> Vec<SegmentGap> {
        let missing = |(&segment, &until): (&u64, &ChainPosition)| SegmentGap {
            below: self.below(segment),
            until,
        };
        self.holes.iter().map(missing).collect()
    }

    /// Removes the segments below `before`, oldest first.
    pub(crate) fn forget(&mut self, before: u64) -> Result<(), EngineError> {
        if self.end_of(before).is_none() {
            return Ok(());
        }
        while let Some(segment) = self.closed.range(..before).map(|(&name, _)| name).next() {
            self.files.remove(segment)?;
            self.closed.remove(&segment);
            self.holes.remove(&segment);
        }
        self.find_hole(before)
    }

    /// Moves a complete and synced temporary file into place.
    pub(crate) fn put(&mut self, incoming: &Incoming) -> Result<(), EngineError> {
        let segment = incoming.segment;
        if let Some(at) = incoming.differs_at {
            self.refuse_another(segment, at)?;
        }
        match incoming.part {
            // A crash here leaves the segment staged. It is adopted if the state counts it.
            IncomingPart::Head => self.files.place(IncomingPart::Head, segment),
            IncomingPart::Segment => self.fill(incoming),
        }
    }

    /// Where the staged segment ends, if there is one.
    pub(crate) fn staged(&self) -> Result<Option<HeadPosition>, EngineError> {
        let Some(bytes) = self.files.staged()? else {
            return Ok(None);
        };
        let header = self.files.read_staged(0, HEADER_BYTES)?;
        let at = bytes.saturating_sub(HASH_BYTES as u64);
        let hash = self.files.read_staged(at, HASH_BYTES)?;
        Ok(FrameHeader::parse(&header)
            .ok()
            .flatten()
            .zip(<[u8; HASH_BYTES]>::try_from(hash.as_slice()).ok())
            .map(|(header, hash)| HeadPosition { segment: header.first_index, bytes, hash }))
    }

    /// Makes the staged segment the newest segment.
    pub(crate) fn adopt(&mut self) -> Result<(), EngineError> {
        let Some(HeadPosition { segment, bytes, .. }) = self.staged()? else {
            return Ok(());
        };
        let end =
            scan::end_of(|offset, length| self.files.read_staged(offset, length), segment, bytes)?;
        let offset = end.offset;
        let last = if offset == bytes { end.last } else { None };
        let Some(last) = last else {
            return Err(EngineError::SegmentDamaged { segment, offset });
        };
        self.expect_newest(segment, last.frame_no)?;
        if let Some(at) = self.differs_from_staged(segment, bytes)? {
            self.refuse_another(segment, at)?;
        }
        if self.end_of(segment).is_some_and(|end| end >= bytes) {
            return self.files.discard();
        }
        self.cut_torn()?;
        self.sync()?;
        self.files.adopt(segment)?;
        // A crash before the rename leaves it staged, and the next start adopts it.
        if let Some(before) = self.newest.replace(NewestSegment::whole(segment, bytes))
            && before.segment != segment
        {
            self.closed.insert(before.segment, before.end);
        }
        self.tail = Some(last);
        self.find_hole(segment)?;
        let order = self.order();
        self.files.save_segment_order(order.as_deref());
        Ok(())
    }

    /// Removes the staged segment, if there is one.
    pub(crate) fn discard(&mut self) -> Result<(), EngineError> {
        match self.files.staged()? {
            Some(_) => self.files.discard(),
            None => Ok(()),
        }
    }

    fn fill(&mut self, incoming: &Incoming) -> Result<(), EngineError> {
        let segment = incoming.segment;
        let until = incoming.until;
        if self.holes.get(&until.records) != Some(&until) {
            // The gap was filled meanwhile.
            return Ok(());
        }
        // It must contain all local frames in its range, with the same segment boundaries.
        if let Some(below) = self.below(until.records).filter(|&below| below > segment) {
            self.refuse_another(below, 0)?;
        }
        if self.end_of(segment).is_some_and(|end| end > incoming.bytes()) {
            self.refuse_another(segment, incoming.bytes())?;
        }
        self.files.place(IncomingPart::Segment, segment)?;
        // A crash before the rename leaves the old files and a temporary one; a crash after it
        // leaves the complete segment.
        self.closed.insert(segment, incoming.bytes());
        self.find_hole(segment)?;
        self.find_hole(until.records)?;
        if self.holes.is_empty() {
            let order = self.order();
            self.files.save_segment_order(order.as_deref());
        }
        Ok(())
    }

    /// Fails if a valid local frame covers the byte `at`, where the peer's copy differs. Bytes that
    /// are not a valid frame are damage, and may be replaced.
    fn refuse_another(&self, segment: u64, at: u64) -> Result<(), EngineError> {
        let read = |offset, length| self.read(segment, offset, length);
        match scan::frame_over(read, segment, at)? {
            Some(frame_no) => Err(EngineError::FrameDiffers { segment, frame_no }),
            None => Ok(()),
        }
    }

    fn differs_from_staged(&self, segment: u64, bytes: u64) -> Result<Option<u64>, EngineError> {
        let end = self.end_of(segment).unwrap_or(0).min(bytes);
        let mut offset = 0;
        while offset < end {
            let length = usize::try_from(end - offset).unwrap_or(usize::MAX);
            let ours = self.read(segment, offset, length.min(SCAN_CHUNK_BYTES))?;
            let theirs = self.files.read_staged(offset, ours.len())?;
            let same = ours.iter().zip(&theirs).take_while(|(a, b)| a == b).count();
            offset += same as u64;
            if same < ours.len() || ours.is_empty() {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }

    /// Segments with frames, in order, and their lengths.
    fn held(&self) -> impl DoubleEndedIterator<Item = (u64, u64)> {
        let newest = self.newest.map(|newest| (newest.segment, newest.end));
        let closed = self.closed.iter().map(|(&segment, &bytes)| (segment, bytes));
        closed.chain(newest).filter(|&(_, bytes)| bytes > 0)
    }

    /// The nearest segment below.
    fn below(&self, segment: u64) -> Option<u64> {
        let below = self.closed.range(..segment).rev();
        below.map(|(&segment, _)| segment).next()
    }

    /// Checks by the chain hash whether the segment continues the one below it, and records a gap
    /// if not.
    fn find_hole(&mut self, segment: u64) -> Result<(), EngineError> {
        self.holes.remove(&segment);
        let bytes = self.read(segment, 0, HEADER_BYTES)?;
        let Some(header) = FrameHeader::parse(&bytes).ok().flatten() else {
            // It does not start with a frame. Drop it, so that it becomes part of the next gap.
            tracing::error!(segment, "an audit log segment is damaged at its start");
            self.closed.remove(&segment);
            return Ok(());
        };
        let before = match self.below(segment) {
            Some(below) => {
                let end = self.closed.get(&below).copied().unwrap_or_default();
                self.read(below, end.saturating_sub(HASH_BYTES as u64), HASH_BYTES)?
            }
            None if segment == 0 => vec![0; HASH_BYTES],
            None => Vec::new(),
        };
        if before != header.prev_frame_hash {
            let place = ChainPosition {
                log_id: header.log_id,
                frames: header.frame_no,
                records: header.first_index,
                hash: header.prev_frame_hash,
            };
            self.holes.insert(segment, place);
        }
        Ok(())
    }

    /// Length of a file in whole frames.
    fn end_of(&self, segment: u64) -> Option<u64> {
        match self.newest {
            Some(newest) if newest.segment == segment => Some(newest.end),
            Some(_) | None => self.closed.get(&segment).copied(),
        }
    }

    fn compare(&self, frame: SegmentFrame<'_>) -> Result<FrameWriteResult, EngineError> {
        let held = self.read(frame.segment, frame.offset, frame.bytes.len())?;
        if held == frame.bytes {
            Ok(FrameWriteResult::Compared)
        } else {
            Err(EngineError::FrameDiffers { segment: frame.segment, frame_no: frame.frame_no })
        }
    }

    fn write(&mut self, frame: SegmentFrame<'_>) -> Result<FrameWriteResult, EngineError> {
        let newest = self.newest.filter(|newest| newest.segment == frame.segment);
        let end = newest.map_or(0, |newest| newest.end);
        self.expect_next(frame, end)?;
        let tail = scan::new_frame(frame.segment, frame.bytes)
            .filter(|tail| tail.frame_no == frame.frame_no && newest.is_some())
            .ok_or_else(|| self.gap(frame))?;
        self.cut_torn()?;
        self.files.append(frame.segment, end, frame.bytes)?;
        // A crash here leaves a torn tail, which is truncated, or a frame ahead of the state, which
        // the replay compares.
        let end = end + frame.bytes.len() as u64;
        self.newest = Some(NewestSegment { segment: frame.segment, end, torn: 0, unsynced: true });
        self.tail = Some(tail);
        Ok(FrameWriteResult::Written)
    }

    /// Checks that the staged segment is not older than the newest segment.
    fn expect_newest(&self, segment: u64, frame_no: u64) -> Result<(), EngineError> {
        match self.newest {
            Some(newest) if newest.segment > segment => Err(EngineError::FrameGap {
                segment,
                last: self.tail.map(|tail| tail.frame_no),
                found: frame_no,
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that the frame is the next one at the end of the audit log.
    fn expect_next(&self, frame: SegmentFrame<'_>, end: u64) -> Result<(), EngineError> {
        let next = self.tail.is_none_or(|tail| frame.frame_no == tail.frame_no + 1);
        let newest = self.newest.is_none_or(|newest| frame.segment >= newest.segment);
        if next && newest && frame.offset == end { Ok(()) } else { Err(self.gap(frame)) }
    }

    fn gap(&self, frame: SegmentFrame<'_>) -> EngineError {
        EngineError::FrameGap {
            segment: frame.segment,
            last: self.tail.map(|tail| tail.frame_no),
            found: frame.frame_no,
        }
    }

    /// Closes the newest file, synced, and begins another.
    fn roll(&mut self, segment: u64) -> Result<(), EngineError> {
        self.cut_torn()?;
        self.sync()?;
        // A crash here leaves the next file missing; the replay creates it.
        self.files.create(segment)?;
        // A crash here leaves it empty; the replay fills it.
        if let Some(newest) = self.newest.replace(NewestSegment::empty(segment)) {
            self.closed.insert(newest.segment, newest.end);
            self.files.follow(SegmentLink {
                segment,
                below: newest.segment,
                below_bytes: newest.end,
            });
        }
        Ok(())
    }

    fn cut_torn(&mut self) -> Result<(), EngineError> {
        let Some(newest) = self.newest.as_mut().filter(|newest| newest.torn > 0) else {
            return Ok(());
        };
        let NewestSegment { segment, end, torn, unsynced: _ } = *newest;
        tracing::warn!(
            segment,
            end,
            torn,
            "truncated an incomplete write that a crash left at the end of the audit log; it is \
             rewritten from the Raft log"
        );
        self.files.cut(segment, end)?;
        newest.torn = 0;
        Ok(())
    }
}

impl NewestSegment {
    const fn whole(segment: u64, end: u64) -> Self {
        Self { segment, end, torn: 0, unsynced: false }
    }

    const fn empty(segment: u64) -> Self {
        Self { segment, end: 0, torn: 0, unsynced: true }
    }
}
