//! Gives every row its class, once all calls have been read, and explains those without a call.

use tollbook_report::ItemClass::{Excluded, Tested, Untested};
use tollbook_report::{FindingCall, FindingKind, FindingWeight, PaperFinding};

use super::RowMatcher;
use super::kinds::{DIFFERENCE, NO_CALL, SECOND_ROW, SURPLUS, UNDETERMINED};
use crate::recheck::population::SKIPPED;
use crate::reconcile::rows::{LedgerRow, RowState};
use crate::reconcile::sheet_row::{RowShape, RowSkip};

const OUTSIDE: &str = "rows outside the period";
const NEAR_UNREADABLE: &str = "an unreadable call of that time could match it";
const ANY_UNREADABLE: &str = "an unreadable call could match it; narrow that down with `--time`";

impl RowMatcher<'_> {
    pub(super) fn account_for_rows(&mut self) {
        self.unreadable.sort_unstable();
        let mut accounting = self.draft.paper.rows.take().unwrap_or_default();
        let period = self.draft.population.period();
        let mut of_unreadable = 0;
        for row in &self.rows.rows {
            let is_outside = row.span.1 < period.start || row.span.0 >= period.end;
            let mut finding = PaperFinding {
                kind: UNDETERMINED,
                call: None,
                line: Some(row.line.into()),
                key: String::new(),
                detail: String::new(),
                amount: None,
            };
            match (row.state, &row.doubt) {
                (RowState::Paired(_, class), _) => {
                    accounting.add(class);
                    continue;
                }
                (RowState::Skipped(reason), _) => {
                    let (why, detail) = skipped(reason, row);
                    accounting.leave_out(Tested, why);
                    self.draft.add(PaperFinding { kind: SKIPPED, detail, ..finding });
                    continue;
                }
                (RowState::Filtered, _) => {
                    accounting.leave_out(Excluded, "rows that the filter excludes");
                    continue;
                }
                (state, _) if is_outside || is_of_outside_call(state, row) => {
                    accounting.leave_out(Excluded, OUTSIDE);
                    continue;
                }
                (_, Some(doubt)) => finding.detail = doubt.to_string(),
                (RowState::OfOutsideCall(record), None) => {
                    finding.detail = format!(
                        "it equals the call of record {record}, which is outside the period, or \
                         repeats it; tell them apart with `--time`"
                    );
                }
                (RowState::Repeat(line), None) => {
                    finding.kind = SECOND_ROW;
                    finding.detail = format!("line {line} has the same key and values");
                }
                (RowState::Free | RowState::Unreadable, None) => {
                    let (kind, call, detail) = self.explain(row);
                    of_unreadable +=
                        usize::from([NEAR_UNREADABLE, ANY_UNREADABLE].contains(&detail));
                    (finding.kind, finding.call, finding.detail) = (kind, call, detail.to_owned());
                }
            }
            let is_tested = finding.kind.weight == FindingWeight::Exception;
            accounting.add(if is_tested { Tested } else { Untested });
            let key = self.rows.options.shown_key(self.rows.values(row, ""));
            self.draft.add(PaperFinding { key, amount: self.rows.money(row), ..finding });
        }
        self.draft.paper.rows = Some(accounting);
        let calls = self.unreadable.len();
        let has_lists = self.rows.options.fields().any(|field| field.list_depth() > 0);
        if of_unreadable > calls && !has_lists {
            let detail = format!(
                "unreadable calls explain at most {calls} of {of_unreadable} undetermined rows, so \
                 the others have no call"
            );
            self.add(SURPLUS, None, None, &detail);
        }
    }

    /// The finding about a row of the period that no call has taken.
    fn explain(&self, row: &LedgerRow) -> (FindingKind, Option<FindingCall>, &'static str) {
        let (first, last) = row.span;
        let period = self.draft.population.period();
        let next = self.unreadable.partition_point(|t| *t < first);
        let doubt = if self.draft.blind.iter().any(|(from, to)| first <= *to && *from <= last) {
            "its call may be one that this log does not have"
        } else if row.is_timed() && (first < period.start || last >= period.end) {
            "its call may be just outside the period; test a longer one"
        } else if row.is_timed() && first > self.draft.last_time {
            "it is newer than the log; export again"
        } else if self.unreadable.get(next).is_some_and(|t| *t <= last) {
            if row.is_timed() { NEAR_UNREADABLE } else { ANY_UNREADABLE }
        } else {
            let currency = self.rows.currency(row);
            let normal = self.rows.options.normal_forms(self.rows.values(row, &currency).map(Ok));
            let key = normal.key.ok().flatten().unwrap_or_default();
            return match self.failed.get(&key) {
                Some((call, why)) => (DIFFERENCE, Some(FindingCall::clone(call)), why),
                None if self.rows.with_key(&key).nth(1).is_some() => {
                    (NO_CALL, None, "no call through the gateway has its key and its values")
                }
                None => (NO_CALL, None, "no call through the gateway has its key"),
            };
        };
        (UNDETERMINED, None, doubt)
    }
}

/// Without its time, a row that equals an earlier call could as well be a second payment.
fn is_of_outside_call(state: RowState, row: &LedgerRow) -> bool {
    matches!(state, RowState::OfOutsideCall(_)) && row.is_timed()
}

/// The reason for the accounting, and the finding's text.
fn skipped(reason: RowSkip, row: &LedgerRow) -> (&'static str, String) {
    const TOTALS: &str = "rows with totals or a repeated header";
    match (reason, &row.shape) {
        (RowSkip::RepeatedHeader, _) => (TOTALS, "it repeats the header".to_owned()),
        (RowSkip::Title, RowShape::Lone(text) | RowShape::Title(text)) => {
            ("titles and separators", format!("a title: `{text}`"))
        }
        (RowSkip::Sum | RowSkip::Title | RowSkip::UnprovenSum | RowSkip::DoubtfulSum, _) => {
            let mut cells = Vec::from_iter(row.cells().filter(|cell| !cell.is_empty()));
            cells.dedup();
            (TOTALS, format!("a sum of other rows, which adds up: `{}`", cells.join(" | ")))
        }
    }
}
