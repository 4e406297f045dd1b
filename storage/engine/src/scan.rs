//! Finds the last whole frame of a segment, with the scanner that the verifier uses.

use tollbook_audit::frame::{FRAME_BYTES_MAX, FrameHeader, HEADER_BYTES, next_frame};

use crate::engine::SegmentTail;
use crate::error::EngineError;
use crate::limits::SCAN_CHUNK_BYTES;

/// Where a segment's whole frames end, and the last of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentEnd {
    pub(crate) offset: u64,
    pub(crate) last: Option<SegmentTail>,
}

/// Scans the complete frames of a segment of `length` bytes. `read` takes an offset and a maximum
/// length. Bytes after the last frame are ignored, because a torn write can leave anything.
pub(crate) fn end_of(
    read: impl Fn(u64, usize) -> Result<Vec<u8>, EngineError>,
    segment: u64,
    length: u64,
) -> Result<SegmentEnd, EngineError> {
    let mut end = SegmentEnd { offset: 0, last: None };
    while end.offset < length {
        let chunk = read(end.offset, SCAN_CHUNK_BYTES)?;
        let mut rest = chunk.as_slice();
        while let Ok(Some(frame)) = next_frame(rest) {
            end.last = Some(tail(segment, &frame.header, frame.hash));
            rest = rest.get(frame.bytes.len()..).unwrap_or_default();
        }
        let walked = chunk.len() - rest.len();
        end.offset += walked as u64;
        // A frame is shorter than a chunk, so a larger read would not find one here either.
        if walked == 0 {
            break;
        }
    }
    Ok(end)
}

/// The number of the whole frame that covers the byte `at`, if one does.
pub(crate) fn frame_over(
    read: impl Fn(u64, usize) -> Result<Vec<u8>, EngineError>,
    segment: u64,
    at: u64,
) -> Result<Option<u64>, EngineError> {
    // The frames that end at or before `at` end where the wanted frame begins.
    let begin = end_of(
        |offset, length| {
            let before = usize::try_from(at.saturating_sub(offset)).unwrap_or(usize::MAX);
            read(offset, length.min(before))
        },
        segment,
        at,
    )?;
    let bytes = read(begin.offset, FRAME_BYTES_MAX)?;
    let frame = next_frame(&bytes).ok().flatten();
    Ok(frame.map(|frame| frame.header.frame_no))
}

/// Describes `bytes` if they have the length of exactly one frame. Their hash is not checked,
/// because the state machine has just computed it.
pub(crate) fn new_frame(segment: u64, bytes: &[u8]) -> Option<SegmentTail> {
    let header = FrameHeader::parse(bytes).ok()??;
    let (hashed, hash) = bytes.split_last_chunk()?;
    let is_whole = hashed.len() == HEADER_BYTES + header.body_len as usize;
    is_whole.then(|| tail(segment, &header, *hash))
}

fn tail(segment: u64, header: &FrameHeader, hash: [u8; 32]) -> SegmentTail {
    SegmentTail {
        segment,
        frame_no: header.frame_no,
        next_record: header.first_index.saturating_add(u64::from(header.count)),
        hash,
    }
}

const _: () = assert!(FRAME_BYTES_MAX < SCAN_CHUNK_BYTES);
