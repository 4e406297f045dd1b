//! Finds the policies that a call's record names, and compares its guardrails with those that were
//! attached.

use std::sync::Arc;

use tollbook_audit::namespaces::team_in;
use tollbook_policy::{Guardrail, Policy, PolicyStack};

use super::evaluate::CallEvaluator;
use super::records::CheckedIntent;
use super::report::{CallFindings, UncheckedReason, ViolationKind};
use crate::history::{History, ObjectKind};

/// The grant's policy with the guardrails of the record. `None` if a text is missing.
pub(super) fn recorded(
    evaluator: &mut CallEvaluator<'_>,
    index: u64,
    intent: &CheckedIntent<'_>,
    own: Arc<Policy>,
) -> Option<PolicyStack> {
    let former = evaluator.history.former_marks(&intent.policy.as_ref()?.name, index, intent.t);
    let guardrails = intent.context.guardrails.iter().map(|(name, digest)| {
        Some(Guardrail { name: name.into(), policy: evaluator.policy(&digest)? })
    });
    let namespace = intent.context.policy_team.as_deref().map(String::from);
    Some(PolicyStack::after_moves(own, namespace, guardrails.collect::<Option<_>>()?, former))
}

/// Checks that the record names the active text of each attached guardrail, and its policy's team.
pub(super) fn check(
    history: &History,
    index: u64,
    intent: &CheckedIntent<'_>,
    found: &mut CallFindings,
) {
    for name in history.guardrails_on(&intent.server, index) {
        let named = intent.context.guardrails.iter().find(|(named, _)| **named == *name);
        let active = history.state(ObjectKind::Policy, name, index).0.fields();
        let reason = match (named, active.and_then(|it| it.get("digest"))) {
            (None, _) => format!("it skipped the guardrail `{name}`"),
            (Some((_, digest)), Some(active)) if *digest != *active => {
                format!("it was not evaluated under the active text of guardrail `{name}`")
            }
            (Some(_), Some(_)) => continue,
            (Some(_), None) => {
                found.cannot_check(UncheckedReason::PolicyText);
                continue;
            }
        };
        found.violates(ViolationKind::Grant, reason);
    }
    let team = intent.policy.as_ref().and_then(|it| history.team_of("policy", &it.name, index));
    let recorded = intent.context.policy_team.as_deref();
    let namespace = team.flatten().and_then(|team| history.namespace_of(team, index));
    if team.is_some_and(|team| team != recorded.map(team_in))
        || namespace.is_some_and(|namespace| Some(namespace) != recorded)
    {
        let reason = "it used the sets and counters of another team than its policy's";
        found.violates(ViolationKind::Grant, reason);
    }
}
