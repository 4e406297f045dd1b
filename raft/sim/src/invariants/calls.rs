//! Each admitted call has exactly one intent, at most one outcome, and one late one after an
//! `unknown`; a denied call has no outcome; nothing is sent without its intent; a grant's own
//! counter has no gap.

use std::collections::BTreeMap;

use super::{Evidence, InvariantMonitor};
use crate::audit_log::{Entry, call_text};

/// The state of one call, according to the records read so far.
#[derive(Debug, PartialEq, Eq)]
enum CallLifecycle {
    Denied,
    Open,
    /// Closed with an unknown outcome.
    Unknown,
    Ended,
}

pub(super) fn check(evidence: &Evidence<'_>, _witness: &InvariantMonitor) -> Result<(), String> {
    let mut calls: BTreeMap<&str, CallLifecycle> = BTreeMap::new();
    let mut counters: BTreeMap<&str, u64> = BTreeMap::new();
    for (index, entry) in evidence.audit_log.entries.iter().enumerate() {
        if entry.value.get("gs").is_some() {
            let last = counters.entry(entry.text("grant")).or_default();
            if entry.number("gs") != *last + 1 {
                return Err(format!("record {index} skips a number of its grant"));
            }
            *last += 1;
        }
        live(&mut calls, entry).map_err(|what| format!("record {index}: {what}"))?;
    }
    for call in evidence.history.sent.keys() {
        let text = call_text(*call);
        match calls.get(text.as_str()) {
            Some(CallLifecycle::Open | CallLifecycle::Unknown | CallLifecycle::Ended) => {}
            Some(CallLifecycle::Denied) => return Err(format!("call {text} was denied, and sent")),
            None => return Err(format!("call {text} was sent, and has no intent")),
        }
    }
    Ok(())
}

fn live<'a>(calls: &mut BTreeMap<&'a str, CallLifecycle>, entry: &'a Entry) -> Result<(), String> {
    let call = entry.text("call");
    match entry.kind() {
        "intent" => {
            let life =
                if entry.is_admission() { CallLifecycle::Open } else { CallLifecycle::Denied };
            match calls.insert(call, life) {
                None => Ok(()),
                Some(_) => Err(format!("call {call} has two intents")),
            }
        }
        "outcome" => {
            let late = entry.value.get("late").is_some();
            let unknown = entry.text("status") == "unknown";
            let next = if unknown { CallLifecycle::Unknown } else { CallLifecycle::Ended };
            match calls.insert(call, next) {
                Some(CallLifecycle::Open) if !late => Ok(()),
                Some(CallLifecycle::Unknown) if late && !unknown => Ok(()),
                before => Err(format!("an outcome of call {call}, which is {before:?}")),
            }
        }
        _ => Ok(()),
    }
}
