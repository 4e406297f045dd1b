//! The invariants of every run, checked from outside against the clients' responses, the calls that
//! the witness server saw, and the audit logs. Each function checks one invariant and returns a
//! line for each violation.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::audit_log::{AuditRecords, RawRecords};
use super::client::{CallAnswer, RecordedClientCall};
use super::witness::ReceivedCall;

#[cfg(test)]
mod tests;

/// The most violations to print for each invariant. The rest are only counted.
const SHOWN_MAX: usize = 5;

/// The observations of one run.
pub(super) struct Run {
    pub(super) made: Vec<RecordedClientCall>,
    pub(super) seen: Vec<ReceivedCall>,
    /// How far the log's time may be ahead of the machine's clock, in microseconds.
    pub(super) ahead_us: u64,
    /// When each grant's revocation was acknowledged.
    pub(super) revoked: BTreeMap<String, u64>,
    pub(super) audit_log: AuditRecords,
    /// Each node's name and records.
    pub(super) pages: Vec<(String, RawRecords)>,
    /// Each node's checkpoints: the three signed lines, by tree size.
    pub(super) notes: Vec<(String, BTreeMap<u64, String>)>,
}

/// No more calls reach the server than the limit allows. Source: the witness.
pub(super) fn no_more_than_the_limit(run: &Run, label: &str, limit: u64) -> Vec<String> {
    let own = numbers(run, label);
    let seen = run.seen.iter().filter(|seen| own.contains(&seen.number));
    let count = u64::try_from(seen.count()).unwrap_or(u64::MAX);
    let over = count > limit;
    let line = format!("`{label}`: the witness saw {count} calls; the limit is {limit}");
    over.then_some(line).into_iter().collect()
}

/// After healing, the whole limit can be used. Source: the audit log's intents minus refunds, once
/// every node denies.
pub(super) fn all_of_the_limit(run: &Run, label: &str, limit: u64) -> Vec<String> {
    let charged = run.audit_log.charged(label);
    let line = format!("`{label}`: {charged} calls are charged; the limit is {limit}");
    (charged != limit).then_some(line).into_iter().collect()
}

/// A call reaches the server only after its intent is in the audit log, and the log's time does not
/// jump with one node's clock. Source: the witness against the audit log.
pub(super) fn an_intent_before_each_call(run: &Run) -> Vec<String> {
    let breach = |seen: &ReceivedCall| {
        let ReceivedCall { number, at_us } = *seen;
        match run.audit_log.intents.get(&number) {
            None => Some(format!("call {number} reached the server; no book has its intent")),
            Some(intent) if !intent.allowed => {
                Some(format!("call {number} reached the server; record {} denies it", intent.index))
            }
            Some(intent) if intent.at_us > at_us + run.ahead_us => Some(format!(
                "call {number} reached the server {} µs before the time of record {}",
                intent.at_us - at_us,
                intent.index
            )),
            Some(_) => None,
        }
    };
    run.seen.iter().filter_map(breach).collect()
}

/// No call is sent or admitted twice. Source: the witness and the audit log.
pub(super) fn nothing_twice(run: &Run) -> Vec<String> {
    let mut before = HashSet::new();
    let again = run.seen.iter().filter(|seen| !before.insert(seen.number));
    let sent = again.map(|seen| format!("call {} reached the server twice", seen.number));
    let twice = run.audit_log.twice.iter();
    let admitted = twice.map(|number| format!("call {number} has two intents in the log"));
    sent.chain(admitted).collect()
}

/// An acknowledged revocation is enforced on every node. Source: the clients' clock, the witness
/// and the order of the audit log.
pub(super) fn no_call_after_a_revoke(run: &Run) -> Vec<String> {
    let seen: HashSet<u64> = run.seen.iter().map(|seen| seen.number).collect();
    let mut lines = Vec::new();
    for (label, acknowledged) in &run.revoked {
        let Some(record) = run.audit_log.revoked.get(label) else {
            lines.push(format!("`{label}` is revoked, says a node; no book has it"));
            continue;
        };
        for call in run.made.iter().filter(|call| call.label == *label) {
            let number = call.number;
            let intent = run.audit_log.intents.get(&number).filter(|intent| intent.allowed);
            if intent.is_some_and(|intent| intent.index > *record) {
                lines.push(format!("call {number} of `{label}` is admitted after {record}"));
            }
            if call.from_us > *acknowledged && seen.contains(&number) {
                lines.push(format!(
                    "call {number} of `{label}` began after it was revoked, and reached the server"
                ));
            }
        }
    }
    lines
}

/// Every result that a client received is in the audit log, and every success came from the server.
/// Source: the clients against the audit log and the witness.
pub(super) fn every_answer_is_on_record(run: &Run) -> Vec<String> {
    let seen: HashSet<u64> = run.seen.iter().map(|seen| seen.number).collect();
    let breach = |call: &RecordedClientCall| {
        let number = call.number;
        let intent = run.audit_log.intents.get(&number);
        let outcome = intent.and_then(|intent| intent.outcome.as_ref());
        match call.answer {
            CallAnswer::Done if !seen.contains(&number) => {
                Some(format!("call {number} was answered; the server never saw it"))
            }
            CallAnswer::Done if outcome.is_none_or(|outcome| outcome.0 != "ok") => {
                let has = outcome.map_or("no outcome", |outcome| outcome.0.as_str());
                Some(format!("call {number} was answered; the audit log has {has}"))
            }
            CallAnswer::Denied if intent.is_none_or(|intent| intent.allowed) => {
                Some(format!("call {number} was denied; the audit log does not say so"))
            }
            CallAnswer::Done
            | CallAnswer::Denied
            | CallAnswer::Nothing
            | CallAnswer::Refused(_)
            | CallAnswer::Unsettled => None,
        }
    };
    run.made.iter().filter_map(breach).collect()
}

/// All nodes write the same bytes. Source: each node's files.
pub(super) fn the_same_records(run: &Run) -> Vec<String> {
    let mut known: BTreeMap<u64, (&str, &[u8])> = BTreeMap::new();
    let mut lines = Vec::new();
    for (name, pages) in &run.pages {
        for (index, bytes) in pages {
            let (other, same) = known.entry(*index).or_insert((name, bytes));
            if *same != bytes.as_slice() {
                lines.push(format!("record {index} of {name} is not that of {other}"));
            }
        }
    }
    lines
}

/// All nodes have the same root at the same tree size. Source: each node's checkpoints.
pub(super) fn the_same_roots(run: &Run) -> Vec<String> {
    let mut known: HashMap<u64, (&str, &str)> = HashMap::new();
    let mut lines = Vec::new();
    for (name, notes) in &run.notes {
        for (size, note) in notes {
            let (other, same) = known.entry(*size).or_insert((name, note));
            if *same != note {
                lines.push(format!("the root at size {size} of {name} is not that of {other}"));
            }
        }
    }
    lines
}

/// Truncates the list to `SHOWN_MAX` lines and a count of the rest.
pub(super) fn shortened(mut lines: Vec<String>) -> Vec<String> {
    let more = lines.len().saturating_sub(SHOWN_MAX);
    if more > 0 {
        lines.truncate(SHOWN_MAX);
        lines.push(format!("and {more} more of this kind"));
    }
    lines
}

fn numbers(run: &Run, label: &str) -> HashSet<u64> {
    let own = run.made.iter().filter(|call| call.label == label);
    own.map(|call| call.number).collect()
}
