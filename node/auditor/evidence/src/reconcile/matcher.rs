//! Matches each call with its row, and then explains the rows that are left.

use std::collections::HashMap;
use std::mem::take;

use tollbook_policy::json::{self, Value};
use tollbook_policy::with_result_data;
use tollbook_report::FindingWeight::{Exception, Note, Passed, Unchecked};
use tollbook_report::{FindingCall, FindingKind, FindingWeight, PaperFinding, WorkingPaper};

use super::amounts::ExactAmount;
use super::fields::{CallValue, texts_at};
use super::rows::{LedgerRow, LedgerRows, RowMatch, SEPARATOR};
use crate::calls::PayloadLine;
use crate::history::ANY_SIZE;
use crate::package::PackageError;
use crate::recheck::UncheckedReason;
use crate::recheck::evaluate;
use crate::recheck::population::{FURTHER_ROUNDS, OUTSIDE_PERIOD, PaperDraft, finding_call};
use crate::recheck::records::{CheckedIntent, CheckedOutcome};

const fn kind(weight: FindingWeight, name: &'static str, label: &'static str) -> FindingKind {
    FindingKind { weight, name, label }
}

const MATCHED: FindingKind = kind(Passed, "matched", "Rows that match their call");
const NO_CALL: FindingKind = kind(Exception, "row_without_call", "Rows without a call");
const NO_ROW: FindingKind = kind(Exception, "call_without_row", "Calls without a row");
const DIFFERENCE: FindingKind = kind(Exception, "difference", "Rows that differ from their call");
const SECOND_ROW: FindingKind = kind(Exception, "duplicate_row", "Duplicate rows");
const SECOND_CALL: FindingKind = kind(Exception, "duplicate_call", "Duplicate calls");
const SURPLUS: FindingKind =
    kind(Exception, "surplus_rows", "Groups of undetermined rows that outnumber their calls");
const RAN: FindingKind = kind(Note, "unknown_with_row", "Calls of unknown outcome with a row");
const NOT_RUN: FindingKind =
    kind(Note, "unknown_without_row", "Calls of unknown outcome without a row");
const UNDETERMINED: FindingKind = kind(Unchecked, "undetermined", "Undetermined rows");
const UNREADABLE: FindingKind = kind(Unchecked, "unreadable_call", "Calls that cannot be read");

const NO_RESULT: &str = "its result is not JSON, or is unavailable: it was never received or \
    captured, was erased, or needs `--identity` or the backup's key";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CallEnd {
    Succeeded,
    Unknown,
    Failed,
}

/// The texts at one path, or why they are unknown.
type PathTexts = Result<Vec<String>, &'static str>;

#[derive(Debug)]
struct PendingCall {
    call: FindingCall,
    t: u64,
    end: CallEnd,
    /// One for each key and compared field.
    values: Vec<PathTexts>,
}

pub(super) struct RowMatcher<'a> {
    rows: LedgerRows<'a>,
    pub(super) draft: PaperDraft<'a>,
    /// Calls that have not succeeded. They get only the rows that no successful call has.
    pending: HashMap<String, PendingCall>,
    /// The times of the calls whose key is unknown.
    unreadable: Vec<u64>,
    last_time: u64,
}

fn texts_of(root: Value<'_>, path: &[tollbook_policy::PathPart]) -> PathTexts {
    let mut texts = Vec::new();
    texts_at(Some(root), path, &mut texts).then_some(texts).ok_or("its policy omits this argument")
}

impl<'a> RowMatcher<'a> {
    pub(super) fn new(rows: LedgerRows<'a>, mut draft: PaperDraft<'a>, last_time: u64) -> Self {
        let kinds = [MATCHED, NO_CALL, NO_ROW, DIFFERENCE, SECOND_ROW, SECOND_CALL, UNDETERMINED];
        draft.paper.totals.extend(kinds.map(|kind| (kind, 0)));
        if rows.skipped > 0 {
            draft.paper.left_out.insert("rows with totals or a repeated header", rows.skipped);
        }
        let count = rows.rows.len() + rows.repeats.len() + rows.lines_without_key.len();
        draft.paper.basis.insert(1, ("rows", count.to_string()));
        Self { rows, draft, pending: HashMap::new(), unreadable: Vec::new(), last_time }
    }

    pub(super) fn intent(
        &mut self,
        index: u64,
        intent: &CheckedIntent<'_>,
        payload: impl FnOnce() -> Result<Option<PayloadLine>, PackageError>,
    ) -> Result<(), PackageError> {
        if self.draft.chosen_tool(intent).is_none() {
            return Ok(());
        }
        if self.draft.is_continued(&intent.call) {
            self.draft.paper.leave_out(FURTHER_ROUNDS);
            return Ok(());
        }
        let arguments = evaluate::arguments(intent, payload()?)
            .and_then(|text| json::parse(text, &ANY_SIZE).map_err(|_| UncheckedReason::Unreadable));
        let call = finding_call(index, intent);
        let values = self.rows.options.pairs().map(|pair| match (&pair.source, &arguments) {
            (CallValue::Arguments(path), Ok(json)) => texts_of(json.root(), path),
            (CallValue::Arguments(_), Err(reason)) => Err(reason.explanation()),
            (CallValue::Result(_), _) => Err(NO_RESULT),
            (CallValue::Call, _) => Ok(Vec::from([call.id.clone()])),
            (CallValue::User, _) => Ok(Vec::from([call.user.clone()])),
        });
        let pending =
            PendingCall { values: values.collect(), call, t: intent.t, end: CallEnd::Unknown };
        self.pending.insert((*intent.call).to_owned(), pending);
        Ok(())
    }

    /// A call can have several outcomes, of which the last counts.
    pub(super) fn outcome(&mut self, outcome: &CheckedOutcome<'_>, result: Option<String>) {
        let Some(call) = self.pending.get_mut(&*outcome.call) else { return };
        if outcome.has_failed() {
            call.end = CallEnd::Failed;
        } else if outcome.has_succeeded() {
            call.end = CallEnd::Succeeded;
            with_result_data(result.unwrap_or_default().as_bytes(), |data| {
                for (pair, texts) in self.rows.options.pairs().zip(&mut call.values) {
                    if let CallValue::Result(path) = &pair.source {
                        *texts = texts_of(data, path);
                    }
                }
            });
            if let Some(call) = self.pending.remove(&*outcome.call) {
                self.settle(&call);
            }
        }
    }

    /// A call stands for one row, or for one row for each element of its lists.
    fn settle(&mut self, call: &PendingCall) {
        let options = self.rows.options;
        let is_in_period = self.draft.population.period().contains(&call.t);
        let pairs = || options.pairs().zip(&call.values);
        let lists = pairs().filter(|(pair, _)| pair.is_list());
        let count = lists.map(|(_, texts)| texts.as_ref().map_or(1, Vec::len)).max().unwrap_or(1);
        for at in 0..count {
            let values = pairs().map(|(pair, texts)| {
                let text =
                    texts.as_ref().map_err(|why| *why)?.get(if pair.is_list() { at } else { 0 });
                Ok(text.map_or("", String::as_str))
            });
            let values: Vec<Result<&str, &str>> = values.collect();
            let (key, compared) = values.split_at(options.keys.len());
            let key = key.iter().copied().collect::<Result<Vec<_>, _>>();
            let key =
                key.and_then(|key| options.key_of(&key).ok_or("it has no value at `--match`"));
            match key {
                Ok(key) if is_in_period => self.match_row(call, &key, compared),
                Ok(key) => {
                    let row = self.row(&key).filter(|row| row.matched == RowMatch::None);
                    if let Some(row) = row.filter(|_| call.end != CallEnd::Failed) {
                        row.matched = RowMatch::OutsidePeriod;
                    }
                }
                Err(_) if !is_in_period => {}
                Err(_) if call.end == CallEnd::Failed => self.draft.paper.leave_out(FAILED),
                Err(why) => {
                    self.unreadable.push(call.t);
                    self.add(UNREADABLE, (Some(call), None), "", why);
                }
            }
        }
        if !is_in_period {
            self.draft.paper.leave_out(OUTSIDE_PERIOD);
        }
    }

    fn row(&mut self, key: &str) -> Option<&mut LedgerRow> {
        self.rows.rows.get_mut(*self.rows.places.get(key)?)
    }

    fn match_row(&mut self, call: &PendingCall, key: &str, values: &[Result<&str, &str>]) {
        let row = self.row(key).map(|row| (row.line, row.matched));
        let about = (Some(call), row.map(|(line, _)| line));
        let (kind, detail) = match (call.end, row.map(|(_, matched)| matched)) {
            (CallEnd::Succeeded, None) => (NO_ROW, "the file has no row with its key".to_owned()),
            (CallEnd::Succeeded, Some(RowMatch::Call(first))) => {
                (SECOND_CALL, format!("the call of record {first} has the same key"))
            }
            (CallEnd::Unknown, None) => (NOT_RUN, "the file has no row with its key".to_owned()),
            (CallEnd::Unknown, Some(RowMatch::Call(other))) => {
                (NOT_RUN, format!("the row with its key belongs to the call of record {other}"))
            }
            (CallEnd::Failed, None | Some(RowMatch::Call(_) | RowMatch::OutsidePeriod)) => {
                return self.draft.paper.leave_out(FAILED);
            }
            (end, Some(_)) => {
                if let Some(row) = self.row(key) {
                    row.matched = RowMatch::Call(call.call.record);
                }
                match (end, self.compare(key, call.t, values)) {
                    (CallEnd::Failed, _) => {
                        (DIFFERENCE, "the server reported that the call failed".to_owned())
                    }
                    (_, Some(found)) if end == CallEnd::Succeeded || found.0 == DIFFERENCE => found,
                    (CallEnd::Unknown, _) => (RAN, "the row shows that it ran".to_owned()),
                    (CallEnd::Succeeded, _) => {
                        self.draft.paper.count(MATCHED);
                        return;
                    }
                }
            }
        };
        self.add(kind, about, key, &detail);
    }

    /// `None` if all compared fields are equal.
    fn compare(
        &self,
        key: &str,
        t: u64,
        values: &[Result<&str, &str>],
    ) -> Option<(FindingKind, String)> {
        let LedgerRows { options, rows, places, marks, .. } = &self.rows;
        let row = rows.get(*places.get(key)?)?;
        let cells = row.cells().zip(marks);
        let (mut differences, mut doubts) = (Vec::new(), Vec::new());
        if t < row.span.0 || row.span.1 < t {
            differences.push("their times differ by more than `--within-minutes`".to_owned());
        }
        for ((pair, value), (cell, mark)) in options.compared.iter().zip(values).zip(cells) {
            let (column, path) = (&pair.column, &pair.path);
            let value = value.inspect_err(|why| doubts.push(format!("`{path}` is unknown: {why}")));
            let Ok(value) = value else { continue };
            let called = ExactAmount::of_call(value, pair.scale);
            let is_equal = match (called, ExactAmount::of_cell(cell, *mark)) {
                (Some(called), Some(mut booked)) => {
                    booked.is_negative =
                        if options.ignores_sign { called.is_negative } else { booked.is_negative };
                    called == booked
                }
                (Some(_), None) if cell != value && cell.contains(char::is_numeric) => {
                    doubts.push(format!("`{column}` is `{cell}`, which is no plain amount"));
                    continue;
                }
                (Some(_) | None, _) => cell == value,
            };
            if !is_equal {
                let value = match pair.scale {
                    _ if value.is_empty() => "absent or empty".to_owned(),
                    0 => format!("`{value}`"),
                    zeros => format!("`{value}` divided by 1{}", "0".repeat(zeros.into())),
                };
                differences.push(format!("`{column}` is `{cell}`, and `{path}` is {value}"));
            }
        }
        let found = [(DIFFERENCE, differences), (UNDETERMINED, doubts)];
        let (kind, texts) = found.into_iter().find(|(_, texts)| !texts.is_empty())?;
        Some((kind, texts.join("; ")))
    }

    fn add(
        &mut self,
        kind: FindingKind,
        (call, line): (Option<&PendingCall>, Option<u32>),
        key: &str,
        detail: &str,
    ) {
        self.draft.add(PaperFinding {
            kind,
            call: call.map(|it| it.call.clone()),
            line: line.map(u64::from),
            key: key.replace(SEPARATOR, " | "),
            detail: detail.to_owned(),
        });
    }

    pub(super) fn finish(mut self) -> WorkingPaper {
        let mut pending = Vec::from_iter(take(&mut self.pending).into_values());
        pending.sort_by_key(|it| (it.end, it.call.record));
        for call in pending {
            self.settle(&call);
        }
        for (key, line) in take(&mut self.rows.repeats) {
            let first = self.row(&key).map_or(0, |row| row.line);
            self.add(
                SECOND_ROW,
                (None, Some(line)),
                &key,
                &format!("line {first} has the same key"),
            );
        }
        for line in take(&mut self.rows.lines_without_key) {
            self.add(UNDETERMINED, (None, Some(line)), "", "the row has no key");
        }
        self.explain_rows();
        self.draft.finish()
    }

    fn explain_rows(&mut self) {
        let rows = take(&mut self.rows.rows);
        let left = take(&mut self.rows.places).into_iter().filter_map(|(key, at)| {
            Some((rows.get(at).filter(|row| !matches!(row.matched, RowMatch::Call(_)))?, key))
        });
        let mut left = Vec::from_iter(left);
        left.sort_by_key(|(row, _)| row.line);
        self.unreadable.sort_unstable();
        let (period, mut of_unreadable) = (self.draft.population.period(), 0);
        for (row, key) in left {
            let (first, last) = row.span;
            let next = self.unreadable.partition_point(|t| *t < first);
            let is_timed = last < u64::MAX;
            let (kind, detail) = if row.matched == RowMatch::OutsidePeriod
                || last < period.start
                || first >= period.end
            {
                self.draft.paper.leave_out("rows outside the period");
                continue;
            } else if self.draft.blind.iter().any(|(from, to)| first <= *to && *from <= last) {
                (UNDETERMINED, "its call may be one that this log does not have")
            } else if is_timed && (first < period.start || last >= period.end) {
                (UNDETERMINED, "its call may be just outside the period; test a longer one")
            } else if is_timed && first > self.last_time {
                (UNDETERMINED, "it is newer than the log; export again")
            } else if self.unreadable.get(next).is_some_and(|t| *t <= last) {
                of_unreadable += 1;
                (UNDETERMINED, if is_timed { NEAR_UNREADABLE } else { ANY_UNREADABLE })
            } else {
                (NO_CALL, "no call through the gateway has its key")
            };
            self.add(kind, (None, Some(row.line)), &key, detail);
        }
        let calls = self.unreadable.len();
        if of_unreadable > calls && !self.rows.options.pairs().any(super::ColumnPair::is_list) {
            let detail = format!(
                "unreadable calls explain at most {calls} of {of_unreadable} undetermined rows, so \
                 the others have no call"
            );
            self.add(SURPLUS, (None, None), "", &detail);
        }
    }
}

const FAILED: &str = "calls that failed at the server";
const NEAR_UNREADABLE: &str = "an unreadable call of that time could match it";
const ANY_UNREADABLE: &str = "an unreadable call could match it; narrow that down with `--time`";
