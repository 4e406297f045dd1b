//! Reads the records that a verification has covered, from a log or from a partial export.

use std::io;

use super::passes::{CHANGED, io_error};
use tollbook_audit::dir::{LogFolder, PartialRecords, Records};
use tollbook_audit::report::{CheckpointCoverage, Report};

/// The records under the checkpoint that a verification accepted, each with its index, in order.
///
/// They are hashed again while they are read. If the files have changed since the verification, the
/// last item is an error, so trust a result only after the iterator has ended without one.
#[derive(Debug)]
pub struct SignedRecords {
    source: SignedSource,
    next: u64,
    end: u64,
    /// The hash at the end: that of the last frame, or for a partial export the tree's root.
    expected: Option<[u8; 32]>,
    has_ended: bool,
}

#[derive(Debug)]
enum SignedSource {
    Log(Records),
    Partial(PartialRecords),
}

impl SignedRecords {
    /// `report` is the verification of `dir`: a log, an export or a partial export.
    pub fn open(dir: impl Into<LogFolder>, report: &Report) -> io::Result<Self> {
        let dir = &dir.into();
        let CheckpointCoverage::To { size, root } = report.covered else {
            return Err(io::Error::other("no trusted checkpoint covers the records"));
        };
        let (source, expected) = if report.partial.is_some() {
            (SignedSource::Partial(PartialRecords::open(dir, size).map_err(io_error)?), Some(root))
        } else {
            (SignedSource::Log(Records::open(dir, report.first_record)?), report.signed_frame)
        };
        Ok(Self { source, next: report.first_record, end: size, expected, has_ended: false })
    }

    /// As [`Iterator::next`], without a copy of the record.
    pub fn next_borrowed(&mut self) -> io::Result<Option<(u64, &[u8])>> {
        // An error is the last item too.
        if std::mem::replace(&mut self.has_ended, true) {
            return Ok(None);
        }
        if self.next >= self.end {
            let found = match &self.source {
                SignedSource::Log(records) => records.chain(),
                SignedSource::Partial(records) => Some(records.tree().root()),
            };
            return if found == self.expected { Ok(None) } else { Err(changed()) };
        }
        let record = match &mut self.source {
            SignedSource::Log(records) => {
                let record = records.next_borrowed().map_err(io::Error::other)?;
                // The chain does not show that the first frames have disappeared.
                record.filter(|record| record.index == self.next)
            }
            SignedSource::Partial(records) => records.read().map_err(io_error)?,
        };
        let record = record.ok_or_else(changed)?;
        self.next = record.index + 1;
        self.has_ended = false;
        Ok(Some((record.index, record.bytes)))
    }
}

impl Iterator for SignedRecords {
    type Item = io::Result<(u64, Vec<u8>)>;

    fn next(&mut self) -> Option<Self::Item> {
        let record = self.next_borrowed().transpose()?;
        Some(record.map(|(index, bytes)| (index, bytes.to_vec())))
    }
}

fn changed() -> io::Error {
    io::Error::other(CHANGED)
}
