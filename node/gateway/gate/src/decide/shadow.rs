//! Evaluates a call under a shadow policy. The result is only recorded, and never enforced.

use tollbook_policy::{Cause, Deferred, MethodDecision, Permit, Pin, ValueTest, Verdict};
use tollbook_policy::{PolicyStack, StackLayer};
use tollbook_state::command::{PolicyDigest, ShadowRule, ShadowRuling};

use super::inputs::InputSources;
use crate::call::Call;

/// `shadow` is the stack `active` with a shadow policy in one layer.
pub(super) fn evaluate(
    (shadow, replaced): &(PolicyStack, StackLayer),
    active: &PolicyStack,
    caller: InputSources<'_>,
    call: &Call,
    pin: Pin<'_>,
    is_known: &dyn Fn(&ValueTest) -> bool,
) -> ShadowRuling {
    let tool = call.tool();
    let (verdict, layer) = if let Some(tool) = &tool {
        let used = caller.resolve(shadow, call.id(), tool);
        shadow.decide_with(&tool.name, tool.arguments, pin, caller.values(used.as_deref()))
    } else {
        let verdict = match shadow.method(call.method()) {
            MethodDecision::Allow(permit) => Verdict::Allow(permit),
            MethodDecision::Deny(cause) => Verdict::Deny(cause),
            // As under the active policy, a request with a notification's name is denied.
            MethodDecision::Call | MethodDecision::Drop | MethodDecision::Pass => {
                Verdict::Deny(Cause::Method { listed: false })
            }
        };
        (verdict, shadow.guardrail_against(call.method()).unwrap_or_default())
    };
    let name = tool.as_ref().map_or("", |tool| &*tool.name);
    let rules = match verdict {
        Verdict::Allow(permit) => open_rules(shadow, active, &permit, is_known),
        Verdict::Deny(cause) => {
            let rule = shadow.policy(layer).explain(cause, name).rule;
            vec![denial(shadow.rule_name(layer, &rule))]
        }
    };
    ShadowRuling { call: call.id(), digest: PolicyDigest(shadow.policy(*replaced).digest()), rules }
}

const fn denial(rule: String) -> ShadowRule {
    ShadowRule { rule, asks: false, seen: Vec::new(), has_uncounted_label: false }
}

/// The rules that may still stop a call that the shadow permits. The state machine completes the
/// decision with its label counters. A limit whose amount cannot be read is added as a denial.
fn open_rules(
    shadow: &PolicyStack,
    active: &PolicyStack,
    permit: &Permit,
    is_known: &dyn Fn(&ValueTest) -> bool,
) -> Vec<ShadowRule> {
    let assigns = |stack: &PolicyStack, label: &str| {
        stack.policies().any(|policy| policy.labels().any(|own| own == label))
    };
    let open = |rule: &Deferred| {
        let mut labels = rule.seen.iter().map(|(label, _)| label);
        ShadowRule {
            rule: shadow.name_of_rule(rule.rule),
            asks: rule.ask.is_some() && !rule.indeterminate,
            seen: Vec::from_iter(rule.seen.iter().map(|(label, least)| (label.into(), *least))),
            has_uncounted_label: labels.any(|it| assigns(shadow, it) && !assigns(active, it)),
        }
    };
    // A shadow asks no check and leaves no mark, so it cannot decide a rule that needs either. The
    // empty label never reaches 1, which makes the state machine rate the rule as `unknown`.
    let open = |rule: &Deferred| match (&rule.marked, &rule.check) {
        (None, None) => open(rule),
        _ => ShadowRule { seen: vec![("".into(), 1)], has_uncounted_label: true, ..open(rule) },
    };
    let unreadable = permit.charges().iter().find(|it| it.amount.is_none());
    let unreadable = unreadable.map(|it| shadow.name_of_limit(it.limit));
    // A shadow's limits are counted from the audit log, so their rules are left out. So is a rule
    // whose values are all known, because it cannot match.
    let may_match =
        |rule: &&Deferred| rule.limit.is_none() && !rule.values.as_deref().is_some_and(is_known);
    let deferred = permit.deferred().iter().filter(may_match);
    deferred.map(open).chain(unreadable.map(denial)).collect()
}
