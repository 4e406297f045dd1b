//! Verifies an untrusted segment received from a peer. Its frames must form one hash chain that
//! ends where a locally trusted frame continues.

use std::fmt;

use tollbook_audit::frame::{FRAME_BYTES_MAX, FrameError, FrameHeader, next_frame};
use tollbook_audit::limits::{SEGMENT_BYTES_MAX, SEGMENT_SPAN_US_MAX};

/// A position in the hash chain, between two frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChainPosition {
    pub log_id: [u8; 16],
    /// Frames before it.
    pub frames: u64,
    /// Records before it.
    pub records: u64,
    /// Hash of the frame before it.
    pub hash: [u8; 32],
}

/// A gap in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentGap {
    /// The nearest segment below the gap, which may be incomplete.
    pub below: Option<u64>,
    /// The end of the gap, which is the start of a stored segment.
    pub until: ChainPosition,
}

/// The kind of segment that is being received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IncomingPart {
    /// The beginning of the open segment, up to the head of a snapshot's state.
    Head,
    /// A closed segment.
    Segment,
}

/// A closed segment, or a prefix of the open segment, that is being received in order. Buffers less
/// than one frame.
#[derive(Debug)]
pub struct Incoming {
    pub(crate) part: IncomingPart,
    pub(crate) segment: u64,
    pub(crate) until: ChainPosition,
    /// Identifies this writer of the temporary file. `None` before the first bytes.
    pub(crate) ticket: Option<u64>,
    /// The first offset at which it differs from the locally stored segment.
    pub(crate) differs_at: Option<u64>,
    /// The expected length, if known.
    length: Option<u64>,
    bytes: u64,
    /// The received part of an incomplete frame.
    pending: Vec<u8>,
    walked: Option<VerifiedPrefix>,
}

/// A summary of the frames verified so far.
#[derive(Clone, Copy, Debug)]
struct VerifiedPrefix {
    bytes: u64,
    next_frame: u64,
    next_record: u64,
    hash: [u8; 32],
    since_us: u64,
    config_epoch: u32,
}

/// The received bytes are not the requested segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("segment {segment} does not match this node's audit log at byte {offset}: {misfit}")]
pub struct SegmentMismatch {
    /// Index of its first record.
    pub segment: u64,
    /// The offset of the rejected frame.
    pub offset: u64,
    pub misfit: FrameMismatchKind,
}

/// Why a frame of an incoming segment was rejected. In alphabetical order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameMismatchKind {
    /// Its previous-frame hash, or the segment's final hash, is wrong.
    Chain,
    /// The bytes are not a valid frame.
    Frame(FrameError),
    /// Frames or records are missing, duplicated or out of order.
    Order,
    /// It belongs to another audit log.
    OtherLog,
    /// The segment ends before this frame.
    Short,
    /// A newer transfer has replaced this one.
    Superseded,
    /// It belongs to a later segment.
    TooLong,
}

impl fmt::Display for FrameMismatchKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Chain => f.write_str("the hash chain differs"),
            Self::Frame(error) => error.fmt(f),
            Self::Order => f.write_str("frames or records are out of sequence"),
            Self::OtherLog => f.write_str("it belongs to another audit log"),
            Self::Short => f.write_str("it is truncated"),
            Self::Superseded => f.write_str("a newer transfer has replaced it"),
            Self::TooLong => f.write_str("it extends into the next segment"),
        }
    }
}

impl Incoming {
    /// Expects the closed segment that ends where a gap ends.
    #[must_use]
    pub const fn segment(segment: u64, missing: &SegmentGap) -> Self {
        Self::new(IncomingPart::Segment, segment, missing.until, None)
    }

    /// Expects the first `bytes` bytes of the open segment, up to a state's head.
    #[must_use]
    pub const fn head(segment: u64, bytes: u64, head: ChainPosition) -> Self {
        Self::new(IncomingPart::Head, segment, head, Some(bytes))
    }

    const fn new(
        part: IncomingPart,
        segment: u64,
        until: ChainPosition,
        length: Option<u64>,
    ) -> Self {
        Self {
            part,
            segment,
            until,
            ticket: None,
            differs_at: None,
            length,
            bytes: 0,
            pending: Vec::new(),
            walked: None,
        }
    }

    /// The number of bytes received so far, which is the offset of the next read.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether the last frame has been received.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.walked.is_some_and(|walked| walked.next_frame == self.until.frames)
    }

    /// Checks the frames that these bytes complete.
    pub(crate) fn check(&mut self, bytes: &[u8]) -> Result<(), SegmentMismatch> {
        self.bytes = self.bytes.saturating_add(bytes.len() as u64);
        self.pending.extend_from_slice(bytes);
        let pending = std::mem::take(&mut self.pending);
        let mut rest = pending.as_slice();
        while !rest.is_empty() && !self.is_whole() {
            let frame =
                next_frame(rest).map_err(|error| self.unfit(FrameMismatchKind::Frame(error)))?;
            let Some(frame) = frame else { break };
            let length = frame.bytes.len() as u64;
            self.walk(&frame.header, frame.hash, length).map_err(|misfit| self.unfit(misfit))?;
            rest = rest.get(frame.bytes.len()..).unwrap_or_default();
        }
        if self.is_whole() && !rest.is_empty() {
            return Err(self.unfit(FrameMismatchKind::TooLong));
        }
        assert!(rest.len() < FRAME_BYTES_MAX, "else it were whole");
        self.pending = rest.to_vec();
        Ok(())
    }

    /// Checks that the segment is complete, and so ends at the expected hash.
    pub(crate) fn check_whole(&self) -> Result<(), SegmentMismatch> {
        if self.is_whole() { Ok(()) } else { Err(self.unfit(FrameMismatchKind::Short)) }
    }

    pub(crate) fn unfit(&self, misfit: FrameMismatchKind) -> SegmentMismatch {
        SegmentMismatch {
            segment: self.segment,
            offset: self.walked.map_or(0, |walked| walked.bytes),
            misfit,
        }
    }

    fn walk(
        &mut self,
        header: &FrameHeader,
        hash: [u8; 32],
        length: u64,
    ) -> Result<(), FrameMismatchKind> {
        if header.log_id != self.until.log_id {
            return Err(FrameMismatchKind::OtherLog);
        }
        let walked = self.place_of(header, length)?;
        let next_frame = header.frame_no.saturating_add(1);
        let next_record = header.first_index.saturating_add(u64::from(header.count));
        let bytes = walked.bytes.saturating_add(length);
        if next_frame > self.until.frames || next_record > self.until.records {
            return Err(FrameMismatchKind::TooLong);
        }
        if next_frame == self.until.frames {
            let ends = next_record == self.until.records
                && self.length.is_none_or(|length| length == bytes);
            if !ends {
                return Err(FrameMismatchKind::Order);
            }
            if hash != self.until.hash {
                return Err(FrameMismatchKind::Chain);
            }
        }
        self.walked = Some(VerifiedPrefix {
            bytes,
            next_frame,
            next_record,
            hash,
            config_epoch: header.config_epoch,
            ..walked
        });
        Ok(())
    }

    /// Checks that a frame may come next, and returns the summary of the frames before it.
    fn place_of(
        &self,
        header: &FrameHeader,
        length: u64,
    ) -> Result<VerifiedPrefix, FrameMismatchKind> {
        let Some(walked) = self.walked else {
            if header.first_index != self.segment {
                return Err(FrameMismatchKind::Order);
            }
            return Ok(VerifiedPrefix {
                bytes: 0,
                next_frame: header.frame_no,
                next_record: header.first_index,
                hash: header.prev_frame_hash,
                since_us: header.wall_us.0,
                config_epoch: header.config_epoch,
            });
        };
        if (header.frame_no, header.first_index) != (walked.next_frame, walked.next_record) {
            return Err(FrameMismatchKind::Order);
        }
        if header.prev_frame_hash != walked.hash {
            return Err(FrameMismatchKind::Chain);
        }
        // Two concatenated segments also form one chain, so check the rules that close a segment.
        let closed = walked.bytes.saturating_add(length) > SEGMENT_BYTES_MAX
            || header.wall_us.0.saturating_sub(walked.since_us) >= SEGMENT_SPAN_US_MAX
            || header.config_epoch != walked.config_epoch;
        if closed {
            return Err(FrameMismatchKind::TooLong);
        }
        Ok(walked)
    }
}
