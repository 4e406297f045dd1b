//! Reads the records that a verification has covered, from a log or from a partial export.

use std::io;

use super::CHANGED;
use tollbook_audit::dir::{self, LogFolder, PartialRecords, Records};
use tollbook_audit::report::{CheckpointCoverage, Report};
use tollbook_audit::tree::{Hash, Tree, leaf_hash};
use tollbook_audit::verify::VerifyFailure;

/// The records under the checkpoint that a verification accepted, each with its index, in order.
///
/// They are hashed again while they are read. If the files have changed since the verification, the
/// last item is an error, so trust a result only after the iterator has ended without one.
#[derive(Debug)]
pub struct SignedRecords {
    /// `None` after the end.
    source: Option<SignedSource>,
    size: u64,
    root: Hash,
}

#[derive(Debug)]
enum SignedSource {
    Log(Records, Tree),
    Partial(PartialRecords),
}

impl SignedRecords {
    /// `report` is the result of [`dir::verify`] for `dir`: a log, an export or a partial export.
    pub fn open(dir: impl Into<LogFolder>, report: &Report) -> io::Result<Self> {
        let dir = &dir.into();
        let CheckpointCoverage::To { size, root } = report.covered else {
            return Err(io::Error::other("no trusted checkpoint covers the records"));
        };
        let source = if report.partial.is_some() {
            SignedSource::Partial(PartialRecords::open(dir, size).map_err(io_error)?)
        } else {
            let first = report.first_record;
            SignedSource::Log(Records::open(dir, first)?, dir::tree_before(dir, first)?)
        };
        let source = Some(source);
        Ok(Self { source, size, root })
    }

    fn read(&self, source: &mut SignedSource) -> io::Result<Option<(u64, Vec<u8>)>> {
        let tree = match &*source {
            SignedSource::Log(_, tree) => tree,
            SignedSource::Partial(records) => records.tree(),
        };
        if tree.size() >= self.size {
            let is_same = tree.root() == self.root;
            return is_same.then_some(None).ok_or_else(changed);
        }
        let record = match source {
            SignedSource::Log(records, tree) => {
                let record = records.next().transpose().map_err(io::Error::other)?;
                record.inspect(|(_, record)| tree.push(leaf_hash(record)))
            }
            SignedSource::Partial(records) => {
                let record = records.read().map_err(io_error)?;
                record.map(|(index, record)| (index, record.to_vec()))
            }
        };
        record.map(Some).ok_or_else(changed)
    }
}

impl Iterator for SignedRecords {
    type Item = io::Result<(u64, Vec<u8>)>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut source = self.source.take()?;
        let item = self.read(&mut source).transpose();
        if matches!(item, Some(Ok(_))) {
            self.source = Some(source);
        }
        item
    }
}

fn changed() -> io::Error {
    io::Error::other(CHANGED)
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
pub(super) fn io_error(stop: VerifyFailure) -> io::Error {
    io::Error::other(stop.finding().to_string())
}
