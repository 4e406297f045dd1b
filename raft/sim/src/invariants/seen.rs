//! No call is evaluated against a label counter below the bytes already delivered to its owner.

use super::{Evidence, InvariantMonitor};
use crate::workload::SEEN_LIMIT;

/// Deliveries within this period always count.
const DAY_US: u64 = 86_400_000_000;

pub(super) fn check(evidence: &Evidence<'_>, _witness: &InvariantMonitor) -> Result<(), String> {
    let mut delivered: Vec<(u64, u64)> = Vec::new();
    for (index, entry) in evidence.audit_log.entries.iter().enumerate() {
        let now = entry.number("t");
        delivered.extend(
            entry.list("seen").iter().filter_map(|pair| Some((now, pair.get(1)?.as_u64()?))),
        );
        if entry.text("action") == "owner_review" {
            delivered.clear();
        }
        if entry.is_admission() && entry.text("tool") == "send" {
            delivered.retain(|(then, _)| now.saturating_sub(*then) < DAY_US);
            let sum: u64 = delivered.iter().map(|(_, bytes)| bytes).sum();
            if sum >= SEEN_LIMIT {
                return Err(format!(
                    "record {index} admits a call after {sum} bytes were delivered"
                ));
            }
        }
    }
    Ok(())
}
