//! Compares the audit log with the rows of a system of record, to find what went around the
//! gateway. The rows are kept in memory, and the calls pass by once.

mod calls;
mod currencies;
mod fields;
mod filter;
mod json_rows;
mod mapping;
mod matcher;
mod options;
mod rows;
mod sheet;
mod sheet_row;
mod skipped;
mod times;

use tollbook_audit::read::RecordKind;
use tollbook_report::{SignedRecords, WorkingPaper};

pub use self::fields::ColumnPair;
pub use self::mapping::LedgerMapping;
use self::matcher::RowMatcher;
pub use self::options::ReconcileOptions;
pub use self::rows::LedgerRows;
use crate::recheck::chain::{ChainedLog, test_logs};
use crate::recheck::records::{CheckedIntent, CheckedOutcome};
use crate::recheck::{CallPayloads, LogToTest, Population, RecheckError, TellEvent};

/// Verifies a chain of logs, and then matches its calls with the rows.
pub fn reconcile<'a>(
    logs: Vec<LogToTest<'_>>,
    rows: LedgerRows<'a>,
    population: &'a Population,
    tell: TellEvent<'a>,
) -> Result<WorkingPaper, RecheckError> {
    let needs_results = rows.options.reads_results();
    test_logs("reconciliation", logs, population, tell, |draft, chain| {
        let mut matcher = RowMatcher::new(rows, draft);
        for ChainedLog { folder, verification, mut payloads, .. } in chain {
            if needs_results && let CallPayloads::Export(reader) = &mut payloads {
                reader.keep_results();
            }
            let mut records = SignedRecords::open(&folder, &verification)?;
            while let Some((index, record)) = records.next_borrowed()? {
                if RecordKind::Intent.is_of(record) {
                    let intent = CheckedIntent::parse(index, record)?;
                    matcher.intent(index, &intent, || payloads.of(index, record))?;
                } else if RecordKind::Outcome.is_of(record) {
                    let outcome = CheckedOutcome::parse(index, record)?;
                    let result = needs_results.then(|| payloads.result_of(index, record, &outcome));
                    matcher.outcome(&outcome, result.transpose()?.flatten().as_deref());
                }
                matcher.draft.advance();
            }
        }
        Ok(matcher.finish())
    })
}
