//! A call that requires approval passes only if enough distinct approvers approved it and none
//! rejected it, and each approval lets at most one call reach its server.

use std::collections::{BTreeMap, BTreeSet};

use super::{Evidence, InvariantMonitor};
use crate::workload::APPROVER_COUNT;

pub(super) fn check(evidence: &Evidence<'_>, _witness: &InvariantMonitor) -> Result<(), String> {
    let mut approvers: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut closed = BTreeSet::new();
    let mut used_by = BTreeMap::new();
    for (index, entry) in evidence.audit_log.entries.iter().enumerate() {
        let request = entry.text("request");
        let users = approvers.entry(request).or_default();
        match entry.text("decision") {
            "approve" => users.extend([entry.text("person")]),
            "refuse" => closed.extend([request]),
            _ => {}
        }
        if entry.is_admission() {
            used_by.insert(entry.text("call"), request);
        } else if ["not_sent", "upstream_down"].contains(&entry.text("status"))
            && let Some(request) = used_by.remove(entry.text("call"))
        {
            closed.remove(request);
        }
        if entry.is_admission()
            && entry.text("tool") == "refund"
            && (users.len() < usize::from(APPROVER_COUNT) || !closed.insert(request))
        {
            return Err(format!(
                "record {index} passes by `{request}`, which is used up, refused or not approved"
            ));
        }
    }
    Ok(())
}
