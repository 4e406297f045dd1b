//! Lets a reader of the log share the verifier's pass, in which each record is hashed and parsed.

use super::LogRecord;
use crate::read::RecordView;
use crate::report::Report;

/// What a reader needs to know before the first record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogOutline {
    /// 0, unless earlier records are pruned or skipped.
    pub first_record: u64,
    /// The number of records that a checkpoint covers.
    pub signed: u64,
    pub is_partial: bool,
}

impl LogOutline {
    #[must_use]
    pub const fn of(report: &Report) -> Self {
        Self {
            first_record: report.first_record,
            signed: report.signed(),
            is_partial: report.partial.is_some(),
        }
    }
}

/// Gets the records in order, on any thread.
pub trait RecordVisitor: Send {
    /// A pass over the log begins. Forget the records of any earlier one.
    fn begin(&mut self, outline: LogOutline);

    /// Records that cannot be parsed are left out.
    fn visit(&mut self, record: LogRecord<'_>, view: &RecordView<'_>);
}

impl RecordVisitor for () {
    fn begin(&mut self, _: LogOutline) {}

    fn visit(&mut self, _: LogRecord<'_>, _: &RecordView<'_>) {}
}
