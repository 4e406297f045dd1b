//! Completes the rules that depend on earlier records, or on the decisions of external checks.

use tollbook_policy::{ApproverKind, Ask, Deferred, PolicyStack};

use super::{CallChecker, GrantAtIndex, account_of};
use crate::recheck::approvals::ApprovalNeed;
use crate::recheck::check_decisions;
use crate::recheck::labels::LABEL_SPAN_US;
use crate::recheck::marks::MarkingCall;
use crate::recheck::records::CheckedIntent;
use crate::recheck::report::{CallFindings, UncheckedReason, ViolationKind};
use crate::recheck::sets::ValueStatus;

impl CallChecker<'_> {
    pub(super) fn marking<'a>(
        &'a self,
        intent: &'a CheckedIntent<'a>,
        grant: &'a GrantAtIndex<'_>,
    ) -> MarkingCall<'a> {
        MarkingCall { intent, holder: grant.holder.as_deref(), key: self.sets.key(self.marks.key) }
    }

    /// Whether the rule's marks or decision let it match. `at` counts the call's rules with a
    /// check.
    fn facts_match(
        &self,
        index: u64,
        call: MarkingCall<'_>,
        rule: &Deferred,
        at: usize,
        found: &mut CallFindings,
    ) -> bool {
        if let Some(question) = &rule.check {
            let recorded = call.intent.context.checks.decisions.iter().nth(at);
            let recorded = recorded.filter(|(name, _)| **name == *question.check);
            let decision = recorded.as_ref().map(|(_, decision)| &**decision);
            return check_decisions::passed(self.history, index, &question.check, decision, found)
                == Some(false);
        }
        let is_marked =
            rule.marked.as_deref().map_or(Ok(true), |test| self.marks.is_marked(call, test));
        is_marked.inspect_err(|reason| found.cannot_check(*reason)) == Ok(true)
    }

    /// Reports the rules that deny. Returns the approval that the others require.
    /// `exceeded` has the rows of the limits that the call exceeded.
    pub(super) fn deferred<'p>(
        &self,
        call: (u64, &CheckedIntent<'_>),
        policy: &'p PolicyStack,
        grant: &GrantAtIndex<'_>,
        rules: &[Deferred],
        exceeded: &[u32],
        found: &mut CallFindings,
    ) -> Option<ApprovalNeed<'p>> {
        let (index, intent) = call;
        rules.first()?;
        let account = account_of(intent.owner.as_deref(), intent.token_holder());
        let from = if intent.is_own_owner() {
            Some(grant.coverage.own_from)
        } else {
            grant.coverage.all_from
        };
        let is_exact = self.labels_unknown_until <= intent.t
            && from.is_some_and(|from| from == 0 || from.saturating_add(LABEL_SPAN_US) <= intent.t);
        let mut needed = None;
        let mut checks = 0..;
        let call = self.marking(intent, grant);
        for rule in rules {
            let at = rule.check.as_ref().and_then(|_| checks.next()).unwrap_or(0);
            let ask = if rule.indeterminate { None } else { rule.ask };
            let mut seen = rule.seen.iter();
            let has_seen =
                seen.all(|(label, least)| self.labels.total(&account, label, intent.t) >= *least);
            if has_seen && !self.facts_match(index, call, rule, at, found) {
                continue;
            }
            let name = policy.name_of_rule(rule.rule);
            let status = |test| self.sets.status(test, grant.holder.as_deref(), (index, intent.t));
            let values = rule.values.as_deref().map(status);
            let is_of_client = rule.ask.is_some_and(|ask| ask.approver == ApproverKind::Client);
            let may_prompt = is_of_client && !rule.indeterminate && rule.limit.is_none();
            if values == Some(ValueStatus::Known)
                || (may_prompt && intent.is_left_to_prompt())
                || rule.limit.is_some_and(|row| !exceeded.contains(&row))
            {
                continue;
            }
            if !has_seen {
                if !is_exact {
                    found.cannot_check(UncheckedReason::Labels);
                }
            } else if let Some(ValueStatus::Uncertain(reason)) = values {
                found.cannot_check(reason);
            } else if let Some(status) = values
                && (ask.is_none() || intent.request.is_none())
            {
                found.violates(ViolationKind::UnknownValue, unknown_value(&name, ask, status));
            } else if let Some(ask) = ask {
                needed.get_or_insert_with(|| ApprovalNeed::of(name, ask)).add(policy, rule, ask);
            } else if rule.seen.is_empty() {
                found.violates(ViolationKind::Rule, format!("the rule `{name}` denies it"));
            } else {
                let reason = format!(
                    "the rule `{name}` denies it after the labelled data that its user had received"
                );
                found.violates(ViolationKind::Label, reason);
            }
        }
        let denying = rules.iter().filter(|rule| rule.ask.is_none());
        let own = denying.filter_map(|rule| rule.marked.as_deref()).filter(|test| test.is_own);
        let barred = || own.flat_map(|test| self.marks.authors(call, test)).collect();
        needed.map(|need| ApprovalNeed { barred: barred(), ..need })
    }
}

fn unknown_value(rule: &str, ask: Option<Ask>, status: ValueStatus) -> String {
    let effect = ask.map_or("denies it", |_| "requires approval, and it had none");
    if let ValueStatus::InvalidSource(index) = status {
        format!(
            "record {index} added one of its values to a set without a valid source, so the rule \
             `{rule}` {effect}"
        )
    } else {
        format!("one of its values was not known, so the rule `{rule}` {effect}")
    }
}
