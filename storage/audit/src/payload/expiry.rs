//! Finds the payloads and the payload files that a retention period no longer covers.

use std::io;
use std::path::Path;

use super::reference_in;
use crate::dir::{LogFolder, Records};
use crate::limits::PAYLOAD_FILE_SPAN_US_MAX;
use crate::read::RecordView;
use crate::record::Micros;

/// The index after the last record that is older than `time`, among the first `size` records.
/// Only records that this directory has count, so a log with gaps gives a lower index.
pub fn first_record_since(dir: impl Into<LogFolder>, time: Micros, size: u64) -> io::Result<u64> {
    let mut first = 0;
    for record in Records::since(dir, time)? {
        let (index, record) = record.map_err(io::Error::other)?;
        if time_of(&record)? >= time {
            break;
        }
        first = index.saturating_add(1);
    }
    Ok(first.min(size))
}

/// The oldest payload file that is still needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NeededFile {
    /// No retained record refers to a file with a lower number.
    pub file: u64,
    /// The result stays the same while this record is retained.
    pub record: u64,
}

/// The oldest payload file that the records in `from..size` need. `None` if this directory lacks
/// the records that would tell.
pub fn first_needed_file(dir: &Path, from: u64, size: u64) -> io::Result<Option<NeededFile>> {
    let mut records = Records::open(dir, from)?;
    let mut began = None;
    for expected in from..size {
        let record = records.next().transpose().map_err(io::Error::other)?;
        let Some((_, record)) = record.filter(|(index, _)| *index == expected) else {
            return Ok(None);
        };
        if let Some(payload) = reference_in(&record) {
            let file = payload.file.min(from);
            let record = expected;
            return Ok(Some(NeededFile { file, record }));
        }
        // A file that began before `from` takes no payload after this long.
        let time = time_of(&record)?.0;
        if time.saturating_sub(*began.get_or_insert(time)) > PAYLOAD_FILE_SPAN_US_MAX {
            break;
        }
    }
    let file = from;
    let record = from;
    Ok((from <= size).then_some(NeededFile { file, record }))
}

fn time_of(record: &[u8]) -> io::Result<Micros> {
    let view = RecordView::parse(record).map_err(io::Error::other)?;
    Ok(view.t)
}
