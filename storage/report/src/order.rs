//! The second pass: yields report rows in the order of their first record, each call with its
//! outcome.
//!
//! A call is queued until its outcome is read, and later rows queue behind it, up to
//! [`WAITING_BYTES_MAX`](super::tally::WAITING_BYTES_MAX) of records. The first pass has noted the
//! outcomes that are further away or missing, so memory does not grow with the log.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use blake3::Hasher;

use super::Evidence;
use super::approvers::RecentApprovers;
use super::passes::{CHANGED, each};
use super::row::{EvidenceRow, OutcomeFields};
use tollbook_audit::dir::LogRecord;
use tollbook_audit::read::{IntentDecision, RecordView};

/// The receiver of report rows.
pub(super) type Sink<'s> = dyn FnMut(&EvidenceRow<'_>) -> io::Result<()> + 's;

/// Passes all rows of a report to `sink`.
pub(super) fn rows(evidence: &Evidence, sink: &mut Sink<'_>) -> io::Result<()> {
    let sink = &mut |row: &EvidenceRow<'_>| match evidence.wanted.execution {
        Some(wanted) if row.execution() != Some(wanted) => Ok(()),
        Some(_) | None => sink(row),
    };
    let range = evidence.tally.range.clone();
    let mut order = RowQueue {
        evidence,
        queue: VecDeque::new(),
        gone: 0,
        awaited: BTreeMap::new(),
        approvers: evidence.tally.earlier.approvers.clone(),
        sum: Hasher::new(),
    };
    let next = each(&evidence.dir, range.clone(), |record| {
        if let Ok(view) = RecordView::parse(record.bytes) {
            order.add(record, &view);
        }
        order.emit(sink)
    })?;
    let is_same = order.sum.finalize() == evidence.tally.sum.finalize();
    if next < range.end || !order.queue.is_empty() || !is_same {
        return Err(io::Error::other(CHANGED));
    }
    Ok(())
}

struct RowQueue<'e> {
    evidence: &'e Evidence,
    queue: VecDeque<PendingRow>,
    /// The number of rows that have left the queue.
    gone: u64,
    /// By call: the row that awaits the outcome, or `None` if the row already has it.
    awaited: BTreeMap<String, Option<u64>>,
    approvers: RecentApprovers,
    /// A hash of the records, to compare with that of the first pass.
    sum: Hasher,
}

struct PendingRow {
    index: u64,
    record: String,
    end: AwaitedOutcome,
    approvers: Vec<String>,
}

enum AwaitedOutcome {
    Awaited,
    Known(Option<OutcomeFields>),
}

impl RowQueue<'_> {
    fn add(&mut self, LogRecord { index, digest, .. }: LogRecord<'_>, view: &RecordView<'_>) {
        let record = view.text;
        if let Some(call) = view.call
            && let Some(&line) = self.awaited.get(call.raw())
            && let Some(ended) = OutcomeFields::of_call(index, record, view)
        {
            self.sum.update(digest);
            // If no other outcome follows, the row has this one from the first pass.
            if ended.is_not_reported() {
                return;
            }
            self.awaited.remove(call.raw());
            let at = line.and_then(|line| usize::try_from(line - self.gone).ok());
            if let Some(line) = at.and_then(|at| self.queue.get_mut(at)) {
                line.end = AwaitedOutcome::Known(Some(ended));
            }
            return;
        }
        let scope = &self.evidence.scope;
        if !scope.is_in_time(view.t) || !scope.touches(index, view, record) {
            return;
        }
        self.sum.update(digest);
        self.approvers.add(view, record);
        let mut end = AwaitedOutcome::Known(None);
        if view.verdict == Some(IntentDecision::Allow) {
            let line = self.gone + u64::try_from(self.queue.len()).unwrap_or(u64::MAX);
            let far = self.evidence.tally.far.get(&index);
            end = far.map_or(AwaitedOutcome::Awaited, |ended| AwaitedOutcome::Known(ended.clone()));
            // Track only calls that have an outcome, so that it is matched when it is read.
            if !matches!(end, AwaitedOutcome::Known(None)) {
                let line = far.is_none().then_some(line);
                let call = view.call.map_or("", |call| call.raw());
                self.awaited.insert(call.into(), line);
            }
        }
        self.queue.push_back(PendingRow {
            index,
            record: record.into(),
            end,
            approvers: self.approvers.of(view, record),
        });
    }

    fn emit(&mut self, sink: &mut Sink<'_>) -> io::Result<()> {
        while let Some(line) =
            self.queue.pop_front_if(|line| !matches!(line.end, AwaitedOutcome::Awaited))
        {
            self.gone += 1;
            let ended = match line.end {
                AwaitedOutcome::Awaited => None,
                AwaitedOutcome::Known(ended) => ended,
            };
            let actors = &self.evidence.tally.actors;
            let Some(mut row) = EvidenceRow::read(line.index, &line.record, ended, actors) else {
                continue;
            };
            row.approvers.extend(line.approvers);
            row.is_signed = row.last() < self.evidence.signed;
            if row.label.is_none()
                && let Some(grant) = &row.grant
            {
                let label = self.evidence.tally.label(&tollbook_audit::quoting::shown(grant));
                row.label = label.map(Into::into);
            }
            sink(&row)?;
        }
        Ok(())
    }
}
