//! The passes over a log: the verifier's own, which other readers share, and the later ones.

use std::io;
use std::ops::Range;

use tollbook_audit::check::Check;
use tollbook_audit::dir::{
    self, LogFolder, LogOutline, LogRecord, PartialRecords, RecordVisitor, Records, VerifyOptions,
};
use tollbook_audit::layout::SEGMENTS;
use tollbook_audit::read::RecordView;
use tollbook_audit::report::{CheckpointCoverage, Report, VerificationResult};
use tollbook_audit::tree::{Hash, leaf_hash};
use tollbook_audit::verify::{Depth, VerifyFailure};

/// The error when a pass sees different data than the previous pass.
pub(crate) const CHANGED: &str = "the log changed while it was read";

/// Two readers of one pass.
pub(crate) struct BothVisitors<'v>(
    pub(crate) &'v mut dyn RecordVisitor,
    pub(crate) &'v mut dyn RecordVisitor,
);

impl RecordVisitor for BothVisitors<'_> {
    fn begin(&mut self, outline: LogOutline) {
        self.0.begin(outline);
        self.1.begin(outline);
    }

    fn visit(&mut self, record: LogRecord<'_>, view: &RecordView<'_>) {
        self.0.visit(record, view);
        self.1.visit(record, view);
    }
}

/// Remembers what the verifier expected before it had read the log.
struct ExpectedOutline(Option<LogOutline>);

impl RecordVisitor for ExpectedOutline {
    fn begin(&mut self, outline: LogOutline) {
        self.0 = Some(outline);
    }

    fn visit(&mut self, _: LogRecord<'_>, _: &RecordView<'_>) {}
}

/// Verifies a log, and shows `visitor` the verified records, or all readable ones after a failure.
/// Also returns how many of those that it has seen are signed.
///
/// A sound log is read once. After a failure, and for a partial export, it takes a second pass.
pub fn verify_with(
    dir: &LogFolder,
    options: &VerifyOptions,
    visitor: &mut dyn RecordVisitor,
) -> (Report, u64) {
    let mut expected = ExpectedOutline(None);
    let mut report = dir::verify_visiting(dir, options, &mut BothVisitors(&mut expected, visitor));
    let is_sound = report.is_sound();
    let (signed, root) = signed(&report);
    let outline = LogOutline { signed, ..LogOutline::of(&report) };
    if is_sound && expected.0 == Some(outline) {
        return (report, signed);
    }
    visitor.begin(outline);
    // A node may still be writing, so stop after the verified records.
    let end = if is_sound { report.records } else { u64::MAX };
    let mut visit = |record: LogRecord<'_>| {
        if let Ok(view) = RecordView::parse(record.bytes) {
            visitor.visit(record, &view);
        }
        Ok(())
    };
    let (read, read_root) = if outline.is_partial {
        each_of_partial(dir, 0..end, visit)
    } else {
        // Start from the tree of the pruned records, as the verification did.
        let mut tree = dir::tree_before(dir, report.first_record).unwrap_or_default();
        let read = each(dir, 0..end, |record| {
            if tree.size() < signed {
                tree.push(leaf_hash(record.bytes));
            }
            visit(record)
        });
        (read, tree.root())
    };
    let is_same = signed == 0 || read_root == root;
    let failure = match read {
        Ok(next) if next < end || !is_same => Some(CHANGED.to_owned()),
        Ok(_) => None,
        Err(error) => Some(error.to_string()),
    };
    if is_sound && let Some(failure) = failure {
        let stop = VerifyFailure::at_file(VerificationResult::Unreadable, SEGMENTS, Check::Read);
        report.stop(stop.because(failure));
    }
    (report, if is_same { signed } else { 0 })
}

/// The number of records that were verified as signed, and their root. A later fault does not
/// affect them. But none counts if the log contradicts the auditor's checkpoint, because the signer
/// has then signed two histories.
const fn signed(report: &Report) -> (u64, Hash) {
    match (report.depth, report.verdict, report.covered) {
        (Depth::Chain, _, _) | (_, VerificationResult::Diverged, _) => (0, [0; 32]),
        (Depth::Full, _, CheckpointCoverage::To { size, root }) => (size, root),
        (Depth::Full, _, CheckpointCoverage::NoQuorum | CheckpointCoverage::Nothing) => {
            (0, [0; 32])
        }
    }
}

/// Passes the records of a range to `see`, in order. Returns the next index.
pub(crate) fn each(
    dir: impl Into<LogFolder>,
    range: Range<u64>,
    mut see: impl FnMut(LogRecord<'_>) -> io::Result<()>,
) -> io::Result<u64> {
    let dir = &dir.into();
    if dir::is_partial(dir) {
        return each_of_partial(dir, range, see).0;
    }
    let mut next = range.start;
    let mut records = Records::open(dir, next)?;
    while next < range.end
        && let Some(record) = records.next_borrowed().map_err(io::Error::other)?
    {
        next = record.index + 1;
        see(record)?;
    }
    Ok(next)
}

/// As [`each`], with the root of the tree up to the last record that was read.
fn each_of_partial(
    dir: &LogFolder,
    range: Range<u64>,
    mut see: impl FnMut(LogRecord<'_>) -> io::Result<()>,
) -> (io::Result<u64>, Hash) {
    let mut root = [0; 32];
    let mut read = || {
        let mut records = PartialRecords::open(dir, u64::MAX).map_err(io_error)?;
        while records.tree().size() < range.end
            && let Some(record) = records.read().map_err(io_error)?
        {
            if range.contains(&record.index) {
                see(record)?;
            }
        }
        root = records.tree().root();
        Ok(records.tree().size())
    };
    (read(), root)
}

/// `None` for a malformed record. Callers skip it, since verification has reported the first one.
pub(crate) fn parse(record: &[u8]) -> Option<(&str, RecordView<'_>)> {
    let view = RecordView::parse(record).ok()?;
    Some((view.text, view))
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
pub(crate) fn io_error(stop: VerifyFailure) -> io::Error {
    io::Error::other(stop.finding().to_string())
}
