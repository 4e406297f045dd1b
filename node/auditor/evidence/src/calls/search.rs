//! Runs a search: selects candidates by the summaries, reads them, and joins their outcomes.

use std::collections::BTreeMap;
use std::io;
use std::ops::{Range, RangeInclusive};

use serde_json::Value;
use serde_json::value::RawValue;

use tollbook_audit::users::SelectedUser;

use super::argument::ArgumentTest;
use super::blocks::{BlockAt, CallLog, OnProgress};
use super::error::CallsError;
use super::query::{CallFilter, CallQuery, ColumnTest};
use super::row::{CallLine, CallRow, PayloadLine, PayloadSource, STORED, SearchEnd, embedded};
use super::summary::{IndexedRecord, SummaryHeader, SummaryReader};
use super::{id, unknown};

/// The maximum time between the records of one approval request; longer than a request's lifetime.
const REQUEST_SPAN_US: u64 = 15 * 24 * 3600 * 1_000_000;

/// Gives `emit` the matching calls in the order of their intents or its reverse, and then
/// [`CallLine::End`].
///
/// `source` is needed if [`CallQuery::reads_payloads`].
pub fn search(
    log: &mut CallLog,
    query: &CallQuery,
    mut source: Option<&mut dyn PayloadSource>,
    emit: &mut dyn FnMut(CallLine) -> io::Result<()>,
) -> Result<(), CallsError> {
    query.check()?;
    if query.reads_payloads() && source.is_none() {
        let text = "arguments and results cannot be read without the keys that decrypt them";
        return Err(CallsError::Query(text.to_owned()));
    }
    let tests = query.argument_tests()?;
    let filter = with_user(log, &query.filter, &mut |at| emit(CallLine::Progress(at)))?;
    let mut end = SearchEnd {
        note: filter.selected_user.as_ref().and_then(SelectedUser::note),
        first_record: log.first_record(),
        missing: log.missing_history(filter.since.unwrap_or(0)),
        ..SearchEnd::default()
    };
    let mut scan = CallScan::new(log, &filter)?;
    if query.newest_first {
        scan.reverse();
    }
    'blocks: while let Some(calls) = scan.next(log, &mut |at| emit(CallLine::Progress(at)))? {
        let reached = calls.last().map(|call| call.row.index);
        for mut call in calls {
            if let Some(source) = source.as_deref_mut()
                && !call.add_payloads(query, &tests, source, &mut end.not_compared)
            {
                continue;
            }
            if query.approvals {
                add_approvals(log, &mut call.row, &mut |at| emit(CallLine::Progress(at)))?;
            }
            emit(CallLine::Call(call.row)).map_err(CallsError::Output)?;
            end.calls += 1;
            if query.limit == Some(end.calls) {
                break 'blocks;
            }
        }
        if let Some(reached) = reached
            && !tests.is_empty()
        {
            emit(CallLine::Progress(reached)).map_err(CallsError::Output)?;
        }
    }
    if end.calls == 0 && query.filter.call.is_none() {
        let progress = &mut |at| emit(CallLine::Progress(at));
        end.unknown = unknown::values(log, &filter, progress, has_any)?;
    }
    emit(CallLine::End(end)).map_err(CallsError::Output)
}

/// Gives `emit` the payloads of the matching calls in the order of their intents: first a call's
/// arguments, then its result. During slow work, `emit` gets `None`.
pub fn payloads(
    log: &mut CallLog,
    filter: &CallFilter,
    source: &mut dyn PayloadSource,
    emit: &mut dyn FnMut(Option<PayloadLine>) -> io::Result<()>,
) -> Result<(), CallsError> {
    let filter = with_user(log, filter, &mut |_| emit(None))?;
    let mut scan = CallScan::new(log, &filter)?;
    while let Some(calls) = scan.next(log, &mut |_| emit(None))? {
        for (index, record) in calls.iter().flat_map(|call| &call.records) {
            if let Some(line) = source.read_with_claims(*index, record) {
                emit(Some(line)).map_err(CallsError::Output)?;
            }
        }
        emit(None).map_err(CallsError::Output)?;
    }
    Ok(())
}

/// Resolves the filter's user name to `selected_user`. An unknown user has no grants.
fn with_user(
    log: &mut CallLog,
    filter: &CallFilter,
    progress: OnProgress<'_>,
) -> Result<CallFilter, CallsError> {
    let mut filter = filter.clone();
    if let (Some(name), None) = (&filter.user, &filter.selected_user) {
        let selected = log.users(progress)?.select(name);
        let selected = selected.map_err(|error| CallsError::Query(error.to_string()))?;
        filter.selected_user = Some(selected.unwrap_or_default());
    }
    Ok(filter)
}

fn has_any(
    log: &mut CallLog,
    filter: &CallFilter,
    progress: OnProgress<'_>,
) -> Result<bool, CallsError> {
    Ok(CallScan::new(log, filter)?.next(log, progress)?.is_some())
}

/// A call with its records: the intent, then its outcomes.
struct FoundCall {
    row: Box<CallRow>,
    records: Vec<IndexedRecord>,
}

impl FoundCall {
    fn add_outcome(&mut self, (index, record): IndexedRecord) -> Result<(), CallsError> {
        let added = self.row.add_outcome(index, &record);
        self.records.push((index, record));
        added.ok_or(CallsError::Damaged { record: index })
    }

    /// Reads the payloads that the query needs. Returns whether the arguments pass `tests`.
    fn add_payloads(
        &mut self,
        query: &CallQuery,
        tests: &[ArgumentTest],
        source: &mut dyn PayloadSource,
        not_compared: &mut u64,
    ) -> bool {
        let row = &mut *self.row;
        if query.arguments || !tests.is_empty() {
            row.arguments = read(source, self.records.first(), &mut row.arguments_status);
        }
        if !tests.is_empty() {
            let text = row.arguments.as_deref().map(RawValue::get);
            let Some(value) = text.and_then(|text| serde_json::from_str::<Value>(text).ok()) else {
                *not_compared += u64::from(row.arguments_status != "none");
                return false;
            };
            if !tests.iter().all(|test| test.holds(&value)) {
                return false;
            }
            row.arguments.take_if(|_| !query.arguments);
        }
        if (query.arguments || query.results)
            && !(row.checks.is_empty() && row.result_checks.is_empty())
        {
            row.check_reasons
                .extend(self.records.iter().filter_map(|(_, it)| source.check_reason(it)));
        }
        if query.results {
            row.result = read(source, self.records.last(), &mut row.result_status);
        }
        true
    }
}

/// Reads a stored payload, or changes its status to the reason why it cannot be read.
fn read(
    source: &mut dyn PayloadSource,
    record: Option<&IndexedRecord>,
    status: &mut String,
) -> Option<Box<RawValue>> {
    let (index, record) = record?;
    if *status != STORED {
        return None;
    }
    let line = source.read(*index, record).unwrap_or_default();
    let value = line.value.as_deref().and_then(embedded);
    if value.is_none() {
        *status = line.missing.unwrap_or_else(|| "unreadable".to_owned());
    }
    value
}

/// Walks through the blocks that can have matching calls.
struct CallScan<'f> {
    filter: &'f CallFilter,
    ids: Option<RangeInclusive<u128>>,
    tests: Vec<ColumnTest>,
    /// The segments and the blocks that are still to be read, the next one last.
    segments: Vec<usize>,
    blocks: Vec<BlockAt>,
    current: Option<usize>,
    is_reversed: bool,
}

impl<'f> CallScan<'f> {
    fn new(log: &CallLog, filter: &'f CallFilter) -> Result<Self, CallsError> {
        let segments = log.segments_of(&filter.indexes(), &filter.times())?;
        let mut scan = Self {
            filter,
            ids: filter.ids()?,
            tests: filter.column_tests(),
            segments: segments.rev().collect(),
            blocks: Vec::new(),
            current: None,
            is_reversed: false,
        };
        if let Some(key) = scan.only_id() {
            // The ID's own time is only a hint, since the node's clock may have been wrong.
            let likely = log.begun_before(id::made_at(key))?.saturating_sub(1);
            (scan.segments).sort_by_key(|at| std::cmp::Reverse(at.abs_diff(likely)));
        }
        Ok(scan)
    }

    fn reverse(&mut self) {
        self.is_reversed = true;
        self.segments.sort_unstable();
    }

    fn only_id(&self) -> Option<u128> {
        let ids = self.ids.as_ref().filter(|ids| ids.start() == ids.end());
        ids.map(|ids| *ids.start())
    }

    /// The matching calls of the next block that has any.
    fn next(
        &mut self,
        log: &mut CallLog,
        progress: OnProgress<'_>,
    ) -> Result<Option<Vec<FoundCall>>, CallsError> {
        loop {
            while let Some(block) = self.blocks.pop() {
                if let Some((first, index)) = log.archived_entry(block) {
                    if !self.tests.iter().all(|test| index.may_pass(test)) {
                        continue;
                    }
                    progress(first).map_err(CallsError::Output)?;
                }
                let mut calls = self.calls_of(log, block, progress)?;
                if self.is_reversed {
                    calls.reverse();
                }
                if calls.is_empty() {
                    continue;
                }
                if self.only_id().is_some() {
                    (self.segments, self.blocks) = (Vec::new(), Vec::new());
                }
                return Ok(Some(calls));
            }
            let Some(segment) = self.segments.pop() else {
                return Ok(None);
            };
            if let Some(done) = self.current.replace(segment) {
                log.release(done);
            }
            self.blocks = log.blocks(segment, progress, |header| self.may_match(header))?;
            if !self.is_reversed {
                self.blocks.reverse();
            }
        }
    }

    fn may_match(&self, header: &SummaryHeader) -> bool {
        let indexes = (header.start.index, header.end.index.saturating_sub(1));
        header.ids.is_some_and(|(low, high)| {
            (self.ids.as_ref()).is_none_or(|ids| *ids.start() <= high && low <= *ids.end())
        }) && overlaps(&self.filter.times(), header.times)
            && overlaps(&self.filter.indexes(), indexes)
    }

    fn calls_of(
        &self,
        log: &mut CallLog,
        block: BlockAt,
        progress: OnProgress<'_>,
    ) -> Result<Vec<FoundCall>, CallsError> {
        let candidates: Vec<_> = log.read(block, |summary| {
            let numbers = candidates(summary, self.ids.as_ref(), &self.tests)?.into_iter();
            numbers.map(|number| summary.call(number)).collect()
        })?;
        let mut calls = Vec::with_capacity(candidates.len());
        for ((index, intent), outcome) in candidates {
            let row = CallRow::of_intent(index, &intent);
            let row = row.ok_or(CallsError::Damaged { record: index })?;
            if self.filter.matches_intent(&row) {
                let row = Box::new(row);
                let records = vec![(index, intent)];
                let mut call = FoundCall { row, records };
                outcome.map_or(Ok(()), |outcome| call.add_outcome(outcome))?;
                calls.push(call);
            }
        }
        add_strays(log, block, &mut calls, progress)?;
        calls.retain(|call| self.filter.matches_outcome(&call.row));
        Ok(calls)
    }
}

/// The numbers of the calls that the summary does not rule out.
pub(super) fn candidates(
    summary: &mut SummaryReader<'_>,
    ids: Option<&RangeInclusive<u128>>,
    tests: &[ColumnTest],
) -> Option<Vec<usize>> {
    let count = summary.header.calls;
    let mut numbers = match ids {
        Some(ids) => summary.with_ids(ids)?,
        None => (0..count).collect(),
    };
    for test in tests {
        let mut marks = vec![false; count];
        for (column, hashes) in test {
            summary.mark(*column, hashes, &mut marks)?;
        }
        numbers.retain(|number| marks.get(*number) == Some(&true));
    }
    Some(numbers)
}

pub(super) const fn overlaps(range: &Range<u64>, span: (u64, u64)) -> bool {
    let (first, last) = span;
    range.start <= last && first < range.end
}

/// Adds the outcomes that are late or in a later block. If a call has no outcome, this scans to the
/// end of the log.
fn add_strays(
    log: &mut CallLog,
    from: BlockAt,
    calls: &mut [FoundCall],
    progress: OnProgress<'_>,
) -> Result<(), CallsError> {
    let waiting = calls.iter_mut().filter(|call| call.row.awaits_outcome());
    let mut waiting: BTreeMap<u128, &mut FoundCall> =
        waiting.map(|call| (id::key(&call.row.call), call)).collect();
    for segment in from.0..log.segment_count() {
        if waiting.is_empty() {
            break;
        }
        let has_one = |header: &SummaryHeader| {
            let ids = header.stray_ids.filter(|(low, high)| low <= high);
            ids.is_some_and(|(low, high)| waiting.range(low..=high).next().is_some())
        };
        for block in log.blocks(segment, progress, has_one)? {
            if block < from || waiting.is_empty() {
                continue;
            }
            let is_waiting = |key| waiting.contains_key(&key);
            for (key, outcome) in log.read(block, |summary| summary.strays(is_waiting))? {
                if let Some(call) = waiting.remove(&key) {
                    if outcome.0 > call.row.index {
                        call.add_outcome(outcome)?;
                    }
                    if call.row.awaits_outcome() {
                        waiting.insert(key, call);
                    }
                }
            }
        }
    }
    Ok(())
}

fn add_approvals(
    log: &mut CallLog,
    row: &mut CallRow,
    progress: OnProgress<'_>,
) -> Result<(), CallsError> {
    row.approvals = Some(Vec::new());
    let Some(request) = &row.request else {
        return Ok(());
    };
    let key = id::request_key(&row.grant_id, request);
    let times = row.t.saturating_sub(REQUEST_SPAN_US)..row.t.saturating_add(REQUEST_SPAN_US);
    for segment in log.segments_of(&(0..u64::MAX), &times)? {
        let is_near =
            |header: &SummaryHeader| header.requests > 0 && overlaps(&times, header.times);
        for block in log.blocks(segment, progress, is_near)? {
            let entry = log.archived_entry(block);
            if entry.is_some_and(|(_, index)| !index.may_have_request(key)) {
                continue;
            }
            for (_, (index, record)) in log.read(block, |summary| summary.of_request(key))? {
                let added = row.add_of_request(index, &record);
                added.ok_or(CallsError::Damaged { record: index })?;
            }
        }
    }
    Ok(())
}
