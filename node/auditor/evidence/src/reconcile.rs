//! Compares the audit log with the rows of a system of record, to find what went around the
//! gateway. The rows are kept in memory, and the calls pass by once.

mod amounts;
mod fields;
mod matcher;
mod rows;
mod sheet;
mod times;

use std::path::Path;

use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_audit::read::RecordKind;
use tollbook_report::{SignedRecords, WorkingPaper};

pub use self::fields::ColumnPair;
use self::matcher::RowMatcher;
pub use self::rows::{LedgerRows, ReconcileOptions};
pub use self::sheet::decode;
use crate::recheck::population::{CallSurvey, PaperDraft};
use crate::recheck::records::parse;
use crate::recheck::{
    CallPayloads, PayloadAccess, Population, RecheckError, RecheckEvent, first_pass, progress,
};

/// Verifies an export or a log, and then matches its calls with the rows.
pub fn reconcile(
    (export, options): (&Path, &VerifyOptions),
    access: PayloadAccess<'_>,
    (rows, population): (LedgerRows<'_>, &Population),
    tell: &mut dyn FnMut(RecheckEvent<'_>),
) -> Result<WorkingPaper, RecheckError> {
    let verification = dir::verify(export, options);
    let paper = WorkingPaper::new("reconciliation", &verification);
    if !paper.is_verified() {
        return Ok(paper);
    }
    let mut payloads = CallPayloads::open(export, &verification, access)?;
    let needs_results = rows.options.reads_results();
    if needs_results && let CallPayloads::Export(reader) = &mut payloads {
        reader.keep_results();
    }
    let (folder, mut survey) = (dir::LogFolder::from(export), CallSurvey::default());
    let records = || SignedRecords::open(&folder, &verification);
    let pass = first_pass(records()?, &verification, &mut |at, it| survey.note(at, it))?;
    let log = (&verification, &pass.history);
    let draft = PaperDraft::new(paper, log, (survey, pass.unsigned), population, &mut *tell)?;
    let mut matcher = RowMatcher::new(rows, draft, verification.last_us.0);
    for (done, record) in (0..).zip(records()?) {
        let (index, record) = record?;
        if RecordKind::Intent.is_of(&record) {
            let intent = parse(index, &record)?;
            matcher.intent(index, &intent, || payloads.of(index, &record))?;
        } else if RecordKind::Outcome.is_of(&record) {
            let outcome = parse(index, &record)?;
            let result = needs_results.then(|| payloads.result_of(index, &record, &outcome));
            matcher.outcome(&outcome, result.transpose()?.flatten());
        }
        progress(done, pass.records, matcher.draft.tell);
    }
    Ok(matcher.finish())
}
