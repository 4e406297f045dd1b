//! Checks that records have the decisions that their rules require. No check is asked again.

use tollbook_audit::limits::CHECKS_MAX;

use super::records::CheckedOutcome;
use super::report::{CallFindings, UncheckedReason, ViolationKind};
use crate::history::{History, ObjectKind, ObjectState};

/// Whether a check's recorded decision let the call or the response pass. `None` if there is no
/// decision that it can rest on, which is reported.
pub(super) fn passed(
    history: &History,
    index: u64,
    check: &str,
    decision: Option<&str>,
    found: &mut CallFindings,
) -> Option<bool> {
    let fault = match decision {
        Some("allow") => return Some(true),
        Some("deny") => return Some(false),
        Some("would_deny" | "would_fail") => match history.state(ObjectKind::Check, check, index).0
        {
            ObjectState::Exists(it) if it.get("mode") == Some("record_only") => return Some(true),
            // A partial export may lack a change of the mode.
            ObjectState::Absent | ObjectState::Exists(_) if !history.is_partial() => {
                "was enforced, and did not allow it"
            }
            ObjectState::Absent | ObjectState::Exists(_) | ObjectState::Unknown => {
                found.cannot_check(UncheckedReason::CheckMode);
                return None;
            }
        },
        Some(_) => "had failed",
        None => "has no decision in its record",
    };
    found.violates(ViolationKind::Check, format!("the check `{check}` {fault}"));
    None
}

/// The first of these checks without which a response was delivered. A check's mode can change
/// while a call runs, so it is not compared.
pub(super) fn skipped_on_result<'c>(
    outcome: &CheckedOutcome<'_>,
    checks: &'c [String],
) -> Option<&'c String> {
    let has_passed = |check: &String| {
        let mut own = outcome.checks.decisions.iter().filter(|(name, _)| **name == **check);
        own.any(|(_, decision)| matches!(&*decision, "allow" | "would_deny" | "would_fail"))
    };
    let needs_decisions =
        outcome.has_delivered_result() && outcome.checks.decisions.len() < CHECKS_MAX;
    checks.iter().find(|check| needs_decisions && !has_passed(check))
}
