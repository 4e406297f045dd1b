//! Checks a call against its grant.

use crate::history::ObjectFields;
use crate::recheck::records::CheckedIntent;
use crate::recheck::report::{CallFindings, UncheckedReason, ViolationKind};

/// Compares a call with the record that describes its grant.
pub(super) fn check_grant(
    intent: &CheckedIntent<'_>,
    grant: &ObjectFields,
    validity: (u64, u64),
    found: &mut CallFindings,
) {
    let (start, end) = validity;
    let policy = intent.policy.as_ref().map(|policy| &*policy.name);
    let fault = if grant.get("status") != Some("active") {
        "the grant was revoked"
    } else if grant.revision < intent.grant_revision {
        // A partial export may lack the record of the revision that the call names.
        return found.cannot_check(UncheckedReason::Grant);
    } else if intent.t < start {
        "the grant was not yet valid"
    } else if intent.t >= end {
        "the grant had expired"
    } else if grant.get("server") != Some(&*intent.server) {
        "the grant is for another server"
    } else if grant.get("owner") != intent.owner.as_deref().filter(|owner| !owner.is_empty()) {
        "the grant belongs to another user"
    } else if policy.is_some() && grant.get("policy") != policy {
        "it was not evaluated under the grant's policy"
    } else {
        return;
    };
    found.violates(ViolationKind::Grant, fault);
}
