//! A payment is denied exactly while the mark of an equal one is active. Only an outcome that says
//! that its call did not run ends a mark early.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_state::command::{Command, Status};

use super::{Evidence, InvariantMonitor};
use crate::audit_log::call_text;
use crate::workload::PAYMENTS;

pub(super) fn check(evidence: &Evidence<'_>, _witness: &InvariantMonitor) -> Result<(), String> {
    let mut unsent = BTreeSet::new();
    for attempt in &evidence.history.attempts {
        if let Command::Outcome(outcome) = &attempt.command
            && outcome.never_reached
            && matches!(outcome.status, Status::NotSent | Status::UpstreamDown | Status::RpcError)
        {
            unsent.insert(call_text(outcome.call));
        }
    }
    // The call and the expiry of each payment's last mark.
    let mut marks = BTreeMap::<&str, (&str, u64)>::new();
    for (index, entry) in evidence.audit_log.entries.iter().enumerate() {
        let call = entry.text("call");
        let tool = entry.text("tool");
        let is_reported = entry.value.get("late").is_none() && entry.text("status") != "unknown";
        if entry.kind() == "outcome" && is_reported && unsent.contains(call) {
            marks.retain(|_, (of, _)| *of != call);
        }
        if PAYMENTS.iter().all(|(name, _)| *name != tool) || entry.text("reason") == "locked" {
            continue;
        }
        let is_marked = marks.get(tool).is_some_and(|(_, until)| entry.number("t") < *until);
        if is_marked == entry.is_admission() {
            let fault = if is_marked { "repeats a payment" } else { "is denied without a mark" };
            return Err(format!("the call in record {index} {fault}"));
        }
        if entry.is_admission() {
            let until = entry.list("marks").first().and_then(|mark| mark.get(1)?.as_u64());
            marks.insert(tool, (call, until.ok_or_else(|| format!("record {index} has no mark"))?));
        }
    }
    Ok(())
}
