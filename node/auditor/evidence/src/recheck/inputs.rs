//! Rebuilds the caller and the time of a decision from its record.

use tollbook_audit::commitment::commit;
use tollbook_audit::limits::LOCAL_TIME_SKEW_US;
use tollbook_audit::unhex;
use tollbook_policy::PolicyStack;
use tollbook_policy::{CallInputs, CallerClaims, LocalTime};

use super::records::{CUT, CheckedIntent};
use super::report::{CallFindings, UncheckedReason, ViolationKind};
use crate::calls::ExportedClaims;

/// The inputs of a tool call; `None` if the call cannot be evaluated. The name is the record's
/// owner, and the time has its recorded offset, so today's zone rules play no part.
pub(super) fn recorded(
    intent: &CheckedIntent<'_>,
    policy: &PolicyStack,
    tool: &str,
    found: &mut CallFindings,
) -> Option<CallInputs> {
    if !policy.reads_inputs() {
        return Some(CallInputs::default());
    }
    let time = intent.context.inputs.local_time.as_deref().and_then(LocalTime::parse);
    if time.is_some_and(|time| time.micros().abs_diff(intent.t) > LOCAL_TIME_SKEW_US) {
        let reason = "it was evaluated for a time more than a minute from that of its record";
        found.violates(ViolationKind::Rule, reason);
    }
    let name = intent.owner.as_deref().filter(|name| !name.is_empty());
    if name.is_some_and(|name| name.ends_with(CUT)) {
        found.cannot_check(UncheckedReason::Grant);
        return None;
    }
    let needs_claims = !policy.needed_inputs(tool).claims.is_empty();
    let claims = needs_claims.then(|| claims(intent)).transpose();
    let groups = intent.context.inputs.groups.as_deref();
    Some(CallInputs {
        name: name.map(String::from),
        groups: groups.and_then(|text| serde_json::from_str(text).ok()),
        claims: claims.inspect_err(|why| found.cannot_check(*why)).ok()?,
        time,
        ..CallInputs::default()
    })
}

/// The exported claims, if they are those that the signed record commits to.
pub(super) fn claims(intent: &CheckedIntent<'_>) -> Result<CallerClaims, UncheckedReason> {
    let signed = intent.context.inputs.claims.commitment.and_then(|hex| unhex(hex.raw()));
    let signed = signed.ok_or(UncheckedReason::ClaimsErased)?;
    match &intent.exported_claims {
        None => Err(UncheckedReason::ClaimsNotExported),
        Some(ExportedClaims::Missing(why)) if why == "erased" => Err(UncheckedReason::ClaimsErased),
        Some(ExportedClaims::Missing(_)) => Err(UncheckedReason::ClaimsLost),
        Some(ExportedClaims::Opened { value, opening }) => unhex(opening)
            .filter(|opening| commit(opening, value.as_bytes()) == signed)
            .and_then(|_| CallerClaims::parse(value.clone()))
            .ok_or(UncheckedReason::ClaimsLost),
    }
}
