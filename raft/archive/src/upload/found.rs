//! Finds the payloads of uploaded records. Usually those records have just been read and checked
//! for their own upload, and are not read again.

use std::ops::Range;
use std::path::Path;

use tollbook_audit::FrameView;
use tollbook_audit::dir::Records;
use tollbook_audit::payload::{PayloadRef, reference_in};

use crate::error::ArchiveError;

/// Limits the memory for a backlog, whose earlier records are read again.
const NOTED_PAYLOADS_MAX: usize = 1 << 19;

/// The payloads of consecutive records, each with its record's index.
#[derive(Debug, Default)]
pub(super) struct FoundPayloads {
    records: Range<u64>,
    payloads: Vec<(u64, PayloadRef)>,
}

impl FoundPayloads {
    pub(super) fn note(&mut self, frame: &FrameView<'_>) {
        let first = frame.header.first_index;
        if first != self.records.end || self.payloads.len() >= NOTED_PAYLOADS_MAX {
            *self = Self { records: first..first, payloads: Vec::new() };
        }
        for (index, record) in (first..).zip(frame.records()) {
            self.payloads.extend(reference_in(record).map(|payload| (index, payload)));
            self.records.end = index + 1;
        }
    }

    /// The payloads of the `wanted` records, in order. Those that were not noted are found in the
    /// data directory.
    pub(super) fn into_range(
        self,
        data: &Path,
        wanted: Range<u64>,
    ) -> Result<impl Iterator<Item = Result<(u64, PayloadRef), ArchiveError>> + use<>, ArchiveError>
    {
        let noted_from =
            if self.records.end >= wanted.end { self.records.start } else { wanted.end };
        let unnoted = wanted.start..noted_from.min(wanted.end);
        let reader = (!unnoted.is_empty()).then(|| Records::open(data, unnoted.start));
        let mut reader = reader.transpose().map_err(ArchiveError::at(data))?;
        let noted = wanted.start.max(noted_from)..wanted.end;
        let read = unnoted.map(move |next| {
            let record = reader.as_mut().and_then(|it| it.next_borrowed().ok()?);
            let record = record.filter(|record| record.index == next);
            let record = record.ok_or(ArchiveError::LocalRecord(next))?;
            Ok(reference_in(record.bytes).map(|payload| (next, payload)))
        });
        let noted = self.payloads.into_iter().filter(move |(index, _)| noted.contains(index));
        Ok(read.filter_map(Result::transpose).chain(noted.map(Ok)))
    }
}
