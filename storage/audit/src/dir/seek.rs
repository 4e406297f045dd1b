//! Binary search for a segment, and for a frame within a segment.

use std::fs::File;
use std::io;
use std::path::Path;

use super::{list, open_file};
use crate::frame::{FRAME_BYTES_MAX, FrameHeader, HEADER_BYTES, PREAMBLE};
use crate::layout::{parse_segment_name, segment_name};
use crate::platform::FileExt as _;
use crate::record::Micros;
use crate::segment_index::{ORDER, ROW_BYTES, SegmentLink};

/// Bytes that are searched for a frame's beginning at once.
const WINDOW_BYTES: usize = 16 * 1024;

/// The last segment for which `is_before` holds. It must hold for a prefix of the segments.
pub(super) fn last_segment(
    folder: &Path,
    is_before: impl Fn(u64) -> io::Result<bool>,
) -> io::Result<Option<u64>> {
    if let Some(found) = by_order(folder, &is_before)?
        && folder.join(segment_name(found)).try_exists()?
    {
        return Ok(Some(found));
    }
    let segments = list(folder, parse_segment_name)?;
    let before = partition(segments.len() as u64, |at| {
        let segment = usize::try_from(at).ok().and_then(|at| segments.get(at));
        segment.map_or(Ok(false), |segment| is_before(*segment))
    })?;
    let last = before.checked_sub(1).and_then(|at| at.try_into().ok());
    Ok(last.and_then(|at: usize| segments.get(at)).copied())
}

/// As [`last_segment`], using the segment index. `None` if the index is missing or inconclusive.
fn by_order(folder: &Path, is_before: impl Fn(u64) -> io::Result<bool>) -> io::Result<Option<u64>> {
    let file = match open_file(&folder.join(ORDER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let rows = file.metadata()?.len() / ROW_BYTES as u64;
    let row = |at: u64| {
        let mut bytes = [0; ROW_BYTES];
        file.read_exact_at(&mut bytes, at * ROW_BYTES as u64)?;
        Ok::<_, io::Error>(SegmentLink::from_bytes(&bytes))
    };
    let before = partition(rows, |at| is_before(row(at)?.segment))?;
    let next = (before < rows).then(|| row(before)).transpose()?;
    let Some(last) = before.checked_sub(1) else {
        let first = next.map(|next| next.below);
        return Ok(first.filter(|first| is_before(*first).unwrap_or(false)));
    };
    let found = row(last)?.segment;
    let goes_on = next.is_none_or(|next| next.below == found);
    Ok(goes_on.then_some(found))
}

/// The partition point of `0..count`: the length of the prefix for which `holds` is true.
pub(super) fn partition(count: u64, holds: impl Fn(u64) -> io::Result<bool>) -> io::Result<u64> {
    let mut low = 0;
    let mut high = count;
    while low < high {
        let middle = u64::midpoint(low, high);
        if holds(middle)? {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}

/// The time of a segment's first frame, or `None` if it has no frame. A missing segment gives 0,
/// because the oldest segments are pruned first.
pub(super) fn begun(folder: &Path, segment: u64) -> io::Result<Option<Micros>> {
    match open_file(&folder.join(segment_name(segment))) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Some(Micros(0))),
        opened => Ok(header_at(&opened?, 0)?.map(|header| header.wall_us)),
    }
}

/// The offset and header of a frame for which `is_before` holds, less than two maximum frame
/// lengths before the first frame for which it does not. `None` if it does not hold for the first
/// frame, or the file has no frame.
pub(super) fn last_before(
    file: &File,
    is_before: impl Fn(&FrameHeader) -> bool,
) -> io::Result<Option<(u64, FrameHeader)>> {
    let Some(first) = header_at(file, 0)?.filter(&is_before) else {
        return Ok(None);
    };
    let mut found = (0, first);
    let mut after = file.metadata()?.len();
    while after - found.0 > 2 * FRAME_BYTES_MAX as u64 {
        let middle = u64::midpoint(found.0, after);
        match next_beginning(file, middle)? {
            Some((at, header)) if is_before(&header) => found = (at, header),
            Some(_) | None => after = middle,
        }
    }
    Ok(Some(found))
}

pub(super) fn header_at(file: &File, at: u64) -> io::Result<Option<FrameHeader>> {
    let mut bytes = [0; HEADER_BYTES];
    match file.read_exact_at(&mut bytes, at) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        read => read.map(|()| FrameHeader::parse(&bytes).ok().flatten()),
    }
}

/// The first frame that begins at `from` or later, within one maximum frame length. The frame
/// preamble has control characters, so it cannot occur inside a record.
fn next_beginning(file: &File, from: u64) -> io::Result<Option<(u64, FrameHeader)>> {
    let mut window = [0; WINDOW_BYTES + PREAMBLE.len()];
    for step in 0..=FRAME_BYTES_MAX.div_ceil(WINDOW_BYTES) {
        let at = from + (step * WINDOW_BYTES) as u64;
        let read = file.read_at(&mut window, at)?;
        let bytes = window.get(..read).unwrap_or_default();
        let found = bytes.windows(PREAMBLE.len()).position(|eight| eight == PREAMBLE);
        if let Some(offset) = found {
            let at = at + offset as u64;
            return Ok(header_at(file, at)?.map(|header| (at, header)));
        }
    }
    Ok(None)
}
