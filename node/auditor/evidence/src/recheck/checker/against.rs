//! Tests a call that has run against an auditor's policy. The checker supplies what the records
//! prove at that call: its grant, approvals, known values and label counters.

use std::collections::HashMap;

use tollbook_policy::json;
use tollbook_policy::{
    ApproverKind, CallEffects, CallInputs, Cause, Deferred, Permit, Pin, TestedValue, ValueTest,
    Verdict,
};
use tollbook_report::{FindingKind, FindingWeight, ItemClass, PaperFinding, WorkingPaper};

use super::{CallChecker, GrantAtIndex, account_of};
use crate::amounts::amount_of_call;
use crate::calls::PayloadLine;
use crate::history::ANY_SIZE;
use crate::quota_counters::window_start;
use crate::recheck::approvals::{ApprovalNeed, REQUEST_LIFE_US};
use crate::recheck::auditor_coverage::PolicyCoverage;
use crate::recheck::auditor_ledger::{AuditorLedger, lifetime_us};
use crate::recheck::auditor_policy::AuditorPolicy;
use crate::recheck::evaluate::{self, CallArguments};
use crate::recheck::labels::LABEL_SPAN_US;
use crate::recheck::population::{FURTHER_ROUNDS, PaperDraft, finding_call};
use crate::recheck::records::{CUT, CheckedIntent};
use crate::recheck::report::{CallFindings, UncheckedReason, ViolationKind};
use crate::recheck::sets::ValueStatus;
use crate::recheck::{inputs, quotas, stack};

const PASSED: FindingKind =
    FindingKind { weight: FindingWeight::Passed, name: "passed", label: "Calls that passed" };
const EXCEPTION: FindingKind =
    FindingKind { weight: FindingWeight::Exception, name: "exception", label: "Exceptions" };
const UNCHECKED: FindingKind = FindingKind {
    weight: FindingWeight::Unchecked,
    name: "unchecked",
    label: "Calls that could not be checked",
};

/// The state of one test.
pub(in crate::recheck) struct PolicyTest<'a> {
    rules: &'a AuditorPolicy,
    draft: PaperDraft<'a>,
    ledger: AuditorLedger,
    coverage: PolicyCoverage<'a>,
    /// The digests of the arguments of input rounds that a later call continues.
    rounds: HashMap<String, [u8; 32]>,
}

/// One call under test.
struct TestedCall<'a> {
    index: u64,
    intent: &'a CheckedIntent<'a>,
    tool: &'a str,
    grant: &'a GrantAtIndex<'a>,
    /// The ID of its user, or else the name.
    holder: &'a str,
    effects: CallEffects,
    digest: Option<[u8; 32]>,
    /// `None` if they cannot be read.
    arguments: Option<json::Value<'a>>,
}

impl TestedCall<'_> {
    /// Whether the records have all calls of the `span_us` before this one.
    fn has_past(&self, span_us: u64) -> bool {
        let from = self.grant.coverage.all_from;
        from.is_some_and(|from| from == 0 || from.saturating_add(span_us) <= self.intent.t)
    }
}

impl<'a> PolicyTest<'a> {
    pub(in crate::recheck) fn new(rules: &'a AuditorPolicy, mut draft: PaperDraft<'a>) -> Self {
        draft.paper.totals.extend([PASSED, EXCEPTION, UNCHECKED].map(|kind| (kind, 0)));
        draft.paper.basis.extend(rules.warnings().map(|text| ("warning", text)));
        let coverage = PolicyCoverage::of(rules.policy.own());
        Self { rules, draft, ledger: AuditorLedger::default(), coverage, rounds: HashMap::new() }
    }

    pub(in crate::recheck) fn finish(mut self) -> WorkingPaper {
        self.coverage.report(&mut self.draft);
        if self.draft.paper.money().next().is_some() {
            let text = "the argument that a limit adds up, or else that a rule compares; in the \
                        calls' own unit";
            self.draft.paper.basis.push(("amounts", text.to_owned()));
        }
        self.draft.finish()
    }

    pub(in crate::recheck) const fn draft(&mut self) -> &mut PaperDraft<'a> {
        &mut self.draft
    }

    /// Whether the call only continues an earlier one that had the same arguments.
    fn is_further_round(&mut self, intent: &CheckedIntent<'_>, digest: Option<[u8; 32]>) -> bool {
        if let Some(digest) = digest
            && self.draft.is_continued(&intent.call)
        {
            self.rounds.insert((*intent.call).to_owned(), digest);
        }
        let earlier = intent.resumes.as_deref().and_then(|call| self.rounds.remove(call));
        earlier.is_some() && earlier == digest
    }

    /// Returns the rows of the limits that only an approval lets the call exceed.
    fn charge(&mut self, call: &TestedCall<'_>, found: &mut CallFindings) -> Vec<u32> {
        let mut exceeded = Vec::new();
        for charge in &call.effects.charges {
            let Some(limit) = self.rules.policy.limit(charge.limit) else { continue };
            let start = window_start(limit.window, call.intent.t);
            let total = self.ledger.charge(call.intent, call.holder, limit, charge.amount);
            let gap = call.grant.coverage.gap(limit.scope.name(), call.intent, start);
            if total.least > limit.max && charge.amount != Some(0) {
                if limit.asks {
                    exceeded.push(charge.limit);
                } else {
                    let reason = quotas::excess(limit, &limit.rule, total.least);
                    found.violates(ViolationKind::Quota, reason);
                }
            } else if charge.amount.is_none() && call.digest.is_some() {
                found.cannot_check(UncheckedReason::Indeterminate);
            } else if total.least < total.most && call.digest.is_some() {
                found.cannot_check(UncheckedReason::UnreadCalls);
            } else if let Some(reason) = gap {
                found.cannot_check(reason);
            }
        }
        exceeded
    }

    /// Gives a call of the population its class. `missing` has the bounded paths that it lacks.
    fn report(&mut self, call: &TestedCall<'_>, found: CallFindings, missing: &[&str]) {
        let calls = &mut self.draft.paper.calls;
        let policy = self.rules.policy.own();
        let missing = missing.iter().filter(|path| !self.draft.population.expects_absent(path));
        let missing = missing.map(|path| {
            format!(
                "it has no `{path}`, so a bound did not test it; add a rule with `exists`, or pass \
                 `--absent {path}`"
            )
        });
        let rule = found.indeterminate_rule.map(|rule| format!("the rule `{rule}` is undecided"));
        let unchecked = found.unchecked.iter().map(|it| it.explanation().to_owned());
        let unchecked = Vec::from_iter(rule.into_iter().chain(unchecked).chain(missing));
        let (kind, class, reasons) = if !found.violations.is_empty() {
            let reasons = found.violations.into_iter().map(|(_, reason)| reason);
            (EXCEPTION, ItemClass::Tested, reasons.collect())
        } else if !unchecked.is_empty() {
            (UNCHECKED, ItemClass::Untested, unchecked)
        } else if policy.restricts(call.tool) {
            (PASSED, ItemClass::Tested, Vec::new())
        } else {
            let reason = "calls to which no rule of the policy applies";
            return calls.leave_out(ItemClass::Excluded, reason);
        };
        calls.add(class);
        let amount = policy
            .amount_path(call.tool)
            .zip(call.arguments)
            .and_then(|(path, arguments)| amount_of_call(path, arguments));
        if kind == PASSED {
            self.draft.paper.count(PASSED, amount.as_ref());
            return;
        }
        let call = Some(finding_call(call.index, call.intent));
        let detail = reasons.join("; ");
        self.draft.add(PaperFinding { kind, call, line: None, key: String::new(), detail, amount });
    }
}

impl CallChecker<'_> {
    /// Call this before the intent changes the ledgers.
    pub(super) fn test_against(
        &mut self,
        test: &mut PolicyTest<'_>,
        index: u64,
        intent: &CheckedIntent<'_>,
        payload: Option<&PayloadLine>,
    ) {
        let standing = test.draft.standing(intent);
        if let Some((class, reason)) = standing.left_out {
            test.draft.paper.calls.leave_out(class, reason);
        }
        // Every call that ran counts for limits, marks and labels, whatever the auditor has chosen.
        let Some(tool) = standing.ran else { return };
        let is_reported = standing.left_out.is_none();
        let rules = test.rules;
        let mut found = CallFindings::default();
        let policy = rules.policy.own();
        let arguments = evaluate::arguments(intent, payload.cloned());
        let digest = evaluate::digest_of(&arguments);
        if test.is_further_round(intent, digest) {
            if is_reported {
                test.draft.paper.calls.leave_out(ItemClass::Tested, FURTHER_ROUNDS);
            }
            return;
        }
        let json = readable(rules, tool, arguments);
        let grant = self.grant(&intent.grant, index);
        let account = account_of(intent.owner.as_deref(), intent.token_holder());
        let arguments = json.as_ref().ok().map(json::Json::root);
        let call = TestedCall {
            arguments,
            index,
            intent,
            tool,
            grant: &grant,
            holder: grant.holder.as_deref().unwrap_or(&account),
            effects: policy.effects(tool, arguments),
            digest: if json.is_ok() { digest } else { None },
        };
        test.coverage.count(&standing, arguments, &call.effects);
        let mut missing = Vec::new();
        let permit = match &json {
            _ if !is_reported => None,
            Ok(json) => {
                let inputs = self.inputs_of(rules, &call);
                missing = policy.missing_bounded(tool, json.root(), &inputs);
                self.permit_of(rules, &call, &inputs, &mut found)
            }
            Err(reason) => {
                if !policy.shows(tool) && !tool.ends_with(CUT) {
                    found.violates(ViolationKind::Tool, "the policy does not allow the tool");
                } else if policy.restricts(tool) || tool.ends_with(CUT) {
                    found.cannot_check(*reason);
                }
                None
            }
        };
        let exceeded = test.charge(&call, &mut found);
        if let Some(permit) = permit {
            self.test_deferred(test, &call, permit.deferred(), &exceeded, &mut found);
        }
        if policy.filters_results(tool) {
            found.cannot_check(UncheckedReason::ResultRules);
        }
        test.ledger.leave_marks(&call.effects, call.holder, intent.t);
        for label in policy.inspection(Some(tool)).labels() {
            test.ledger.labels.add(call.holder, label, intent.t, 1);
        }
        if is_reported {
            test.report(&call, found, &missing);
        }
    }

    fn permit_of(
        &mut self,
        rules: &AuditorPolicy,
        call: &TestedCall<'_>,
        inputs: &CallInputs,
        found: &mut CallFindings,
    ) -> Option<Permit> {
        let policy = &rules.policy;
        let tool = call.tool;
        let digest =
            if policy.needs_schema(tool) { call.intent.tool_definition.as_deref() } else { None };
        let definition = digest.and_then(|digest| self.evaluator.definition(digest));
        let schema = definition.as_ref().and_then(|definition| definition.schema.as_ref());
        match policy.decide_with(tool, call.arguments, Pin::Free(schema), inputs) {
            (Verdict::Allow(permit), _) => return Some(permit),
            (Verdict::Deny(Cause::Rule { rule, indeterminate: true }), _) => {
                found.indeterminate_rule = Some(policy.name_of_rule(rule));
                found.cannot_check(UncheckedReason::Indeterminate);
            }
            (Verdict::Deny(Cause::Schema { misfit: None, .. }), _) => {
                found.cannot_check(UncheckedReason::Definition);
            }
            (Verdict::Deny(cause), layer) => {
                evaluate::report_denial(policy, layer, tool, cause, found);
            }
        }
        None
    }

    /// A record has only the groups and claims that the gateway's own policies read. They are
    /// complete if those policies read what the auditor's does.
    fn inputs_of(&mut self, rules: &AuditorPolicy, call: &TestedCall<'_>) -> CallInputs {
        let intent = call.intent;
        let policy = &rules.policy;
        if !policy.reads_inputs() {
            return CallInputs::default();
        }
        let own = intent.policy.as_ref().and_then(|named| self.evaluator.policy(&named.digest));
        let enforced =
            own.and_then(|own| stack::recorded(&mut self.evaluator, call.index, intent, own));
        let needed = policy.needed_inputs(call.tool).claims;
        let has_claims = enforced
            .as_ref()
            .is_some_and(|it| needed.is_subset(&it.needed_inputs(call.tool).claims));
        let has_groups =
            enforced.is_some_and(|it| it.policies().any(|it| it.digest() == policy.own().digest()));
        let groups = if has_groups { intent.context.inputs.groups.as_deref() } else { None };
        let name = intent.owner.as_deref().filter(|name| !name.is_empty() && !name.ends_with(CUT));
        let recorded = has_claims.then(|| inputs::claims(intent).ok()).flatten();
        CallInputs {
            name: name.map(String::from),
            groups: groups
                .and_then(|text| serde_json::from_str(text).ok())
                .or_else(|| rules.groups_of(name?).cloned()),
            claims: recorded.or_else(|| rules.claims_of(name?).cloned()),
            time: policy.local_time(intent.t),
            ..CallInputs::default()
        }
    }

    fn test_deferred(
        &self,
        test: &PolicyTest<'_>,
        call: &TestedCall<'_>,
        rules: &[Deferred],
        exceeded: &[u32],
        found: &mut CallFindings,
    ) {
        let policy = &test.rules.policy;
        let intent = call.intent;
        let mut needed = None;
        for rule in rules.iter().filter(|it| it.limit.is_none_or(|row| exceeded.contains(&row))) {
            let parts = [
                self.has_seen(test, call, rule),
                is_marked(test, call, rule),
                is_refused(test.rules, intent, rule),
                rule.values.as_deref().map_or(Ok(true), |it| self.is_unknown(test.rules, call, it)),
                if rule.indeterminate { Err(UncheckedReason::Indeterminate) } else { Ok(true) },
            ];
            let name = policy.name_of_rule(rule.rule);
            match (parts.iter().find_map(|part| part.err()), rule.ask) {
                _ if parts.contains(&Ok(false)) => {}
                (Some(reason), _) => {
                    found.cannot_check(reason);
                    found.indeterminate_rule.get_or_insert(name);
                }
                (None, Some(ask))
                    if ask.approver == ApproverKind::Client && intent.is_left_to_prompt() =>
                {
                    found.cannot_check(UncheckedReason::Prompt);
                }
                (None, Some(ask)) => {
                    needed
                        .get_or_insert_with(|| ApprovalNeed::of(name, ask))
                        .add(policy, rule, ask);
                }
                (None, None) => {
                    found.violates(ViolationKind::Rule, format!("the rule `{name}` denies it"));
                }
            }
        }
        if let Some(mut need) = needed {
            let denying = rules.iter().filter(|rule| rule.ask.is_none());
            let own = denying.filter_map(|rule| rule.marked.as_deref()).filter(|it| it.is_own);
            let authors = own.flat_map(|it| test.ledger.authors(&it.marks, intent.t));
            need.barred = authors.map(String::from).collect();
            need.arguments = call.digest;
            let from = call.grant.coverage.own_from;
            need.may_be_earlier = from > 0 && intent.t < from.saturating_add(REQUEST_LIFE_US);
            need.auditor = Some(test.rules);
            self.approvals.check(call.index, intent, &need, self.history, found);
        }
    }

    /// The records count bytes only under the gateway's labels. For the auditor's own, they show
    /// only whether a labelled tool was called.
    fn has_seen(
        &self,
        test: &PolicyTest<'_>,
        call: &TestedCall<'_>,
        rule: &Deferred,
    ) -> Result<bool, UncheckedReason> {
        let intent = call.intent;
        let mut result = Ok(true);
        for (label, least) in rule.seen.iter() {
            let account = account_of(intent.owner.as_deref(), intent.token_holder());
            let calls = test.ledger.labels.total(call.holder, label, intent.t);
            if calls.max(self.labels.total(&account, label, intent.t)) >= *least {
                continue;
            }
            let is_own = test.rules.policy.own().assigns_label(label);
            if calls == 0 && is_own && call.has_past(LABEL_SPAN_US) {
                return Ok(false);
            }
            result = Err(UncheckedReason::UnprovenLabel);
        }
        result
    }

    /// Whether one of the values is in none of its sets.
    fn is_unknown(
        &self,
        rules: &AuditorPolicy,
        call: &TestedCall<'_>,
        test: &ValueTest,
    ) -> Result<bool, UncheckedReason> {
        let status = |value: &TestedValue| {
            let in_each_set = test.sets.iter().map(|set| {
                let Some(value) = value.normal.as_deref() else { return ValueStatus::Unknown };
                match rules.sets.get(&set.name) {
                    Some(values) if values.contains(value) => ValueStatus::Known,
                    Some(_) => ValueStatus::Unknown,
                    None if self.sets.has_had(set) => {
                        let holder = call.grant.holder.as_deref();
                        self.sets.look_up(holder, set, value, (call.index, call.intent.t))
                    }
                    None => ValueStatus::Uncertain(UncheckedReason::UnprovenSet),
                }
            });
            in_each_set.min()
        };
        match test.values.iter().filter_map(status).max() {
            None | Some(ValueStatus::Known) => Ok(false),
            Some(ValueStatus::Uncertain(reason)) => Err(reason),
            Some(ValueStatus::InvalidSource(_) | ValueStatus::Unknown) => Ok(true),
        }
    }
}

fn readable(
    rules: &AuditorPolicy,
    tool: &str,
    arguments: CallArguments,
) -> Result<json::Json, UncheckedReason> {
    let json = json::parse(arguments?, &ANY_SIZE).map_err(|_| UncheckedReason::Unreadable)?;
    if tool.ends_with(CUT) {
        return Err(UncheckedReason::Unreadable);
    }
    if rules.policy.own().reads_omitted(tool, json.root()) {
        return Err(UncheckedReason::Omitted);
    }
    Ok(json)
}

fn is_marked(
    test: &PolicyTest<'_>,
    call: &TestedCall<'_>,
    rule: &Deferred,
) -> Result<bool, UncheckedReason> {
    let (Some(marked), t) = (rule.marked.as_deref(), call.intent.t) else { return Ok(true) };
    if test.ledger.is_marked(marked, &call.effects, call.holder, t) {
        Ok(true)
    } else if test.ledger.has_unread(&marked.marks, t) {
        Err(UncheckedReason::UnreadCalls)
    } else if call.has_past(lifetime_us(&marked.marks)) {
        Ok(false)
    } else {
        Err(UncheckedReason::MarkRecords)
    }
}

/// The auditor's own decision counts before the recorded one.
fn is_refused(
    rules: &AuditorPolicy,
    intent: &CheckedIntent<'_>,
    rule: &Deferred,
) -> Result<bool, UncheckedReason> {
    let Some(question) = rule.check.as_deref() else { return Ok(true) };
    if let Some(allows) = rules.decisions.get(&question.check).and_then(|it| it.get(&*intent.call))
    {
        return Ok(!allows);
    }
    let recorded =
        intent.context.checks.decisions.iter().filter(|(name, _)| **name == *question.check);
    let decisions = Vec::from_iter(recorded.map(|(_, verdict)| verdict));
    if decisions.iter().any(|verdict| matches!(&**verdict, "deny" | "would_deny")) {
        Ok(true)
    } else if !decisions.is_empty() && decisions.iter().all(|verdict| **verdict == *"allow") {
        Ok(false)
    } else {
        Err(UncheckedReason::UnprovenDecision)
    }
}
