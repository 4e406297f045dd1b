//! Takes the records in order, and runs every check on each allowed call.

mod against;
mod deferred;
mod grant;

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use tollbook_audit::Micros;
use tollbook_audit::actions::AdminAction;
use tollbook_audit::partial::PartialFacts;
use tollbook_audit::read::RecordKind;
use tollbook_policy::PolicyStack;

pub(super) use self::against::PolicyTest;
use self::grant::check_grant;
use super::approvals::{ApprovalKey, ApprovalLedger, REQUEST_LIFE_US, request_key};
use super::check_decisions;
use super::evaluate::{self, CallArguments, CallEvaluator};
use super::labels::{LABEL_SPAN_US, LabelLedger};
use super::marks::{self, MarkLedger};
use super::quotas::{CallCharges, QuotaCoverage, QuotaHold, QuotaLedger, ResumedCalls};
use super::records::{CUT, CheckedIntent, CheckedOutcome, parse};
use super::report::{CallFindings, RecheckTotals, UncheckedReason, Violation, ViolationKind};
use super::sets::ShortHash;
use super::sets::{AddedValues, SetLedger, SetSurvey, ValueStatus};
use super::sources::{SourceCall, SourceCalls};
use super::stack;
use super::survey::RecordedLosses;
use crate::calls::PayloadLine;
use crate::history::{
    History, HistoryError, LockSubject, ObjectKind, ObjectState, PlacedLocks, RecordedChange,
    rfc_3339, user_key,
};

/// The most ended SSO sign-ins that are tracked. Beyond that, calls under a sign-in are not
/// checked.
const ENDED_SIGN_INS_MAX: usize = 1 << 22;

/// A grant between two of its records.
#[derive(Debug)]
struct GrantAtIndex<'h> {
    /// The index of its next record.
    until: u64,
    state: &'h ObjectState,
    /// The start and end of its validity; `None` if unknown.
    validity: Option<(u64, u64)>,
    /// The account whose label counters it adds to; `None` if unknown.
    account: Option<String>,
    /// The ID of the user or grant whose sets it uses; `None` if unknown.
    holder: Option<String>,
    coverage: QuotaCoverage,
}

/// The quota, label counts and approval that an allowed call's outcome may release.
#[derive(Debug)]
struct UnsettledCall {
    index: u64,
    t: u64,
    holds: Vec<QuotaHold>,
    labels: Vec<String>,
    request: Option<ApprovalKey>,
    marks: Vec<ShortHash>,
    /// Set for a confirmed call whose result needs decisions: their checks, and what to report.
    result_checks: Option<Box<(Vec<String>, Violation)>>,
}

#[derive(Debug)]
pub(super) struct CallChecker<'h> {
    history: &'h History,
    partial: Option<&'h PartialFacts>,
    evaluator: CallEvaluator<'h>,
    quotas: QuotaLedger,
    labels: LabelLedger,
    /// Until this time, label counters may lack the bytes of an unchecked call.
    labels_unknown_until: u64,
    approvals: ApprovalLedger,
    sets: SetLedger,
    marks: MarkLedger,
    sources: SourceCalls,
    locks: PlacedLocks<'h>,
    grants: HashMap<String, Rc<GrantAtIndex<'h>>>,
    ended_sign_ins: HashSet<Box<str>>,
    open: HashMap<Box<str>, UnsettledCall>,
    losses: RecordedLosses,
    totals: RecheckTotals,
}

impl UnsettledCall {
    const fn is_empty(&self) -> bool {
        self.holds.is_empty()
            && self.labels.is_empty()
            && self.request.is_none()
            && self.marks.is_empty()
            && self.result_checks.is_none()
    }
}

/// Users and grants share one table of label counters, and a user can be named like a grant.
fn account_of(owner: Option<&str>, grant: &str) -> String {
    owner.map_or_else(|| format!("grant {grant}"), |owner| format!("user {}", user_key(owner)))
}

impl<'h> CallChecker<'h> {
    pub(super) fn new(
        history: &'h History,
        resumed: ResumedCalls,
        sets: SetSurvey,
        losses: RecordedLosses,
        partial: Option<&'h PartialFacts>,
    ) -> Self {
        Self {
            history,
            partial,
            evaluator: CallEvaluator::new(history),
            quotas: QuotaLedger::new(resumed),
            labels: LabelLedger::default(),
            labels_unknown_until: 0,
            approvals: ApprovalLedger::default(),
            marks: MarkLedger::new(partial.is_none().then(|| {
                if sets.ledger.is_from_the_start() { 0 } else { history.calls_known_from() }
            })),
            sets: sets.ledger,
            sources: SourceCalls::new(sets.source_calls),
            locks: PlacedLocks::before(history, 0),
            grants: HashMap::new(),
            ended_sign_ins: HashSet::new(),
            open: HashMap::new(),
            losses,
            totals: RecheckTotals::default(),
        }
    }

    pub(super) fn finish(self) -> RecheckTotals {
        self.totals
    }

    /// Processes the next record, with its payload if it is an intent.
    pub(super) fn record(
        &mut self,
        index: u64,
        record: &[u8],
        payload: Option<PayloadLine>,
        test: Option<&mut PolicyTest<'_>>,
    ) -> Result<Vec<Violation>, HistoryError> {
        if RecordKind::Intent.is_of(record) {
            let mut intent = CheckedIntent::parse(index, record)?;
            if intent.owner.is_none() && intent.label.contains('/') {
                let grant = self.grant(&intent.grant, index).state.fields();
                intent.parent = grant.and_then(|it| it.get("parent")).map(String::from);
            }
            if let Some(line) = &payload {
                self.sets.add_keys(&line.value_keys);
                intent.exported_claims.clone_from(&line.claims);
            }
            self.marks.note_key(intent.context.mark_key.as_deref());
            if self.sources.has(&intent.call) {
                self.describe_source((index, &intent), payload.as_ref());
            }
            if let Some(test) = test {
                self.test_against(test, index, &intent, payload.as_ref());
            }
            return Ok(self.intent(index, &intent, payload));
        } else if RecordKind::Outcome.is_of(record) {
            return Ok(self.outcome(index, &CheckedOutcome::parse(index, record)?));
        } else if RecordKind::Approval.is_of(record) {
            self.approvals.decided(index, parse(index, record)?);
        } else if RecordKind::Admin.is_of(record) {
            self.change(&RecordedChange::parse(index, record)?);
        }
        Ok(Vec::new())
    }

    fn intent(
        &mut self,
        index: u64,
        intent: &CheckedIntent<'_>,
        payload: Option<PayloadLine>,
    ) -> Vec<Violation> {
        // A record that only proves a boundary of the period comes without its payload, and without
        // the changes and approvals that followed the period. It still counts for later calls.
        let is_in_period =
            self.partial.is_none_or(|partial| partial.selection.covers(Micros(intent.t)));
        if !intent.is_allowed() {
            self.totals.denied += u64::from(is_in_period);
            if intent.request.is_some() {
                self.totals.asked += u64::from(is_in_period && intent.reason() == Some("ask"));
                let arguments = evaluate::arguments(intent, payload);
                self.approvals.asked(intent, evaluate::digest_of(&arguments));
            }
            return Vec::new();
        }
        let mut found = CallFindings::default();
        self.check_sign_in(intent, &mut found);
        if self.history.is_suspended(intent.owner.as_deref(), index) {
            found.violates(ViolationKind::Grant, "the grant's user was suspended");
        }
        let grant = self.grant(&intent.grant, index);
        self.check_locks(intent, &grant, &mut found);
        let mut call = UnsettledCall {
            index,
            t: intent.t,
            holds: Vec::new(),
            labels: Vec::new(),
            request: request_key(intent),
            marks: Vec::from_iter(marks::left_by(intent).into_iter().map(|(hash, _)| hash)),
            result_checks: None,
        };
        let mut result_checks = Vec::new();
        if let Some(policy) = self.policy_of(index, intent, &grant, &mut found) {
            let arguments = evaluate::arguments(intent, payload);
            call.holds = self.evaluate(index, intent, &policy, &grant, arguments, &mut found);
            call.labels = self.count_labels(intent, &policy);
            result_checks.extend(
                policy.inspection(intent.tool.as_deref()).checks().map(|it| it.check.to_owned()),
            );
        } else {
            call.holds = self.quotas.charge_as_recorded(intent);
            self.labels_unknown_until = intent.t.saturating_add(LABEL_SPAN_US);
        }
        if let Some(key) = &call.request {
            self.approvals.used(key, intent);
        }
        self.marks.add(intent, grant.holder.as_deref());
        self.totals.with_decisions += u64::from(
            is_in_period
                && !(intent.context.checks.decisions.is_empty() && result_checks.is_empty()),
        );
        if is_in_period
            && !result_checks.is_empty()
            && found.violations.is_empty()
            && found.unchecked.is_empty()
            && !intent.is_left_to_prompt()
        {
            let violation = violation(index, intent, (ViolationKind::Check, String::new()));
            call.result_checks = Some(Box::new((result_checks, violation)));
        }
        if !call.is_empty() {
            self.open.insert(Box::from(&*intent.call), call);
        }
        if !is_in_period {
            return Vec::new();
        }
        self.count(index, intent, found)
    }

    /// Notes what a call can add to sets, because a later addition names it as its source.
    fn describe_source(&mut self, call: (u64, &CheckedIntent<'_>), payload: Option<&PayloadLine>) {
        let (index, intent) = call;
        let grant = self.grant(&intent.grant, index);
        let policy = intent.policy.as_ref().and_then(|named| self.evaluator.policy(&named.digest));
        let policy =
            policy.and_then(|own| stack::recorded(&mut self.evaluator, index, intent, own));
        let mut source = SourceCall::new(intent, grant.holder.as_deref(), policy.as_ref());
        if let Some(policy) = policy
            && !intent.is_allowed()
        {
            // A denied call violates nothing.
            let ignored = &mut CallFindings::default();
            let arguments = evaluate::arguments(intent, payload.cloned());
            if let Some(permit) = self.evaluator.permit(call, &policy, arguments, ignored) {
                let need = self.deferred(call, &policy, &grant, permit.deferred(), &[], ignored);
                source.asked(&permit, need.map(|need| need.ask));
            }
        }
        self.sources.describe(&intent.call, source);
    }

    fn check_locks(
        &self,
        intent: &CheckedIntent<'_>,
        grant: &GrantAtIndex<'_>,
        found: &mut CallFindings,
    ) {
        let call = grant.state.fields().map(|fields| LockSubject {
            grant: &intent.grant,
            fields,
            tool: intent.tool.as_deref(),
        });
        if let Some(lock) = call.and_then(|call| self.locks.stopping(call, intent.t)) {
            found.violates(ViolationKind::Lock, format!("the lock {lock} was active"));
        } else if intent.method.strip_prefix("tasks/").is_some_and(|verb| verb != "cancel")
            && call.is_some_and(|call| self.locks.stops_a_tool(call, intent.t))
        {
            found.cannot_check(UncheckedReason::TaskLock);
        }
    }

    /// Checks that the call's SSO sign-in had not ended. The grant itself stays active when one
    /// ends.
    fn check_sign_in(&self, intent: &CheckedIntent<'_>, found: &mut CallFindings) {
        let Some(sign_in) = intent.sign_in.as_deref() else {
            return;
        };
        if self.ended_sign_ins.contains(sign_in) {
            found.violates(ViolationKind::Grant, "its SSO sign-in had ended");
        } else if self.ended_sign_ins.len() >= ENDED_SIGN_INS_MAX {
            found.cannot_check(UncheckedReason::Grant);
        }
    }

    /// Checks the call's grant, and returns the policy that its record names, if that is known.
    fn policy_of(
        &mut self,
        index: u64,
        intent: &CheckedIntent<'_>,
        grant: &GrantAtIndex<'_>,
        found: &mut CallFindings,
    ) -> Option<PolicyStack> {
        if self.history.is_before_upgrade(index) {
            found.cannot_check(UncheckedReason::BeforeUpgrade);
            return None;
        }
        match (grant.state, grant.validity) {
            (ObjectState::Absent, _) => {
                found.violates(ViolationKind::Grant, "the grant did not exist");
            }
            (ObjectState::Exists(fields), Some(validity)) => {
                check_grant(intent, fields, validity, found);
            }
            (ObjectState::Exists(_) | ObjectState::Unknown, _) => {
                found.cannot_check(UncheckedReason::Grant);
            }
        }
        let Some(named) = &intent.policy else {
            found.violates(ViolationKind::Grant, "it was allowed without a policy");
            return None;
        };
        let active = self.history.state(ObjectKind::Policy, &named.name, index).0.fields();
        match active {
            Some(active) if active.get("digest") == Some(&*named.digest) => {}
            // A partial export may lack the record of the revision that the call names.
            Some(active) if self.partial.is_none() || active.revision >= named.revision => {
                let reason = format!(
                    "it was not evaluated under the active text of policy `{}`",
                    &*named.name
                );
                found.violates(ViolationKind::Grant, reason);
            }
            Some(_) | None => found.cannot_check(UncheckedReason::PolicyText),
        }
        stack::check(self.history, index, intent, found);
        let policy = self.evaluator.policy(&named.digest);
        let policy =
            policy.and_then(|own| stack::recorded(&mut self.evaluator, index, intent, own));
        if policy.is_none() {
            found.cannot_check(UncheckedReason::PolicyText);
        }
        policy
    }

    /// Evaluates the rules, then the limits, then the rules that depend on earlier records.
    fn evaluate(
        &mut self,
        index: u64,
        intent: &CheckedIntent<'_>,
        policy: &PolicyStack,
        grant: &GrantAtIndex<'_>,
        arguments: CallArguments,
        found: &mut CallFindings,
    ) -> Vec<QuotaHold> {
        let digest = intent.request.as_ref().and_then(|_| evaluate::digest_of(&arguments));
        let permit = self.evaluator.permit((index, intent), policy, arguments, found);
        if let Some(permit) = &permit {
            marks::check_left(self.marking(intent, grant), permit, found);
        }
        let is_unstored = intent.payload.missing.is_some()
            || (intent.has_arguments() && intent.payload.stored.is_none());
        let is_oversized =
            matches!(intent.payload.missing.as_deref(), Some("too_large" | "over_budget"));
        if (is_unstored && policy.capture(intent.tool.as_deref()).required)
            || (is_oversized && self.evaluator.requires_capture(intent.t))
        {
            let reason = "the rule `/audit/required` denies a call whose arguments are not stored";
            found.violates(ViolationKind::Rule, reason);
        }
        let possible = match (&permit, intent.tool.as_deref()) {
            (Some(_), _) => Vec::new(),
            (None, Some(tool)) if !tool.ends_with(CUT) => policy.possible_charges(tool),
            (None, _) => return self.quotas.charge_as_recorded(intent),
        };
        let charges = CallCharges {
            policy,
            charges: permit.as_ref().map_or(&possible[..], |permit| permit.charges()),
            are_arguments_known: permit.is_some(),
        };
        let (holds, exceeded) = self.quotas.charge(intent, charges, grant.coverage, found);
        let deferred = permit.as_ref().map_or(&[][..], |permit| permit.deferred());
        let need = self.deferred((index, intent), policy, grant, deferred, &exceeded, found);
        if let Some(mut need) = need {
            let from = grant.coverage.own_from;
            need.arguments = digest;
            need.may_be_earlier = from > 0 && intent.t < from.saturating_add(REQUEST_LIFE_US);
            self.approvals.check(index, intent, &need, self.history, found);
        }
        holds
    }

    /// A call that can return labelled data counts one byte under each label when it is admitted.
    fn count_labels(&mut self, intent: &CheckedIntent<'_>, policy: &PolicyStack) -> Vec<String> {
        let tool = intent.tool.as_deref();
        if tool.is_none() && !matches!(&*intent.method, "resources/read" | "prompts/get") {
            return Vec::new();
        }
        let labels: Vec<String> = policy.inspection(tool).labels().map(String::from).collect();
        for label in &labels {
            let account = account_of(intent.owner.as_deref(), intent.token_holder());
            self.labels.add(&account, label, intent.t, 1);
        }
        labels
    }

    fn outcome(&mut self, index: u64, outcome: &CheckedOutcome<'_>) -> Vec<Violation> {
        let mut violations = Vec::new();
        if let Some(call) = self.open.remove(&*outcome.call) {
            if outcome.frees_approval() {
                self.marks.remove(&outcome.call, &call.marks);
            }
            if let Some((checks, violation)) = call.result_checks.as_deref()
                && let Some(check) = check_decisions::skipped_on_result(outcome, checks)
            {
                self.totals.confirmed -= 1;
                self.totals.violating += 1;
                let reason =
                    format!("its result was delivered, and the check `{check}` had not allowed it");
                violations.push(Violation { reason, ..violation.clone() });
            }
            if let Some(key) = &call.request {
                if outcome.frees_approval() {
                    self.approvals.freed(key, &outcome.call);
                } else if outcome.has_succeeded() && self.quotas.is_resumed(&outcome.call) {
                    self.approvals.paused(key, &outcome.call);
                }
            }
            if outcome.may_be_unsent()
                && let Some(account) = &self.grant(&outcome.grant, index).account
            {
                for label in &call.labels {
                    self.labels.refund(account, label, call.index, call.t);
                }
            }
            self.quotas.settle(outcome, call.holds);
        }
        for (label, bytes) in outcome.inspection.seen.iter() {
            self.add_seen(&outcome.grant, &label, index, outcome.t, bytes);
        }
        violations
    }

    fn change(&mut self, change: &RecordedChange) {
        let target = &*change.target;
        let index = change.index;
        if change.object == ObjectKind::Lock {
            self.locks.update(self.history, target, index);
        } else if change.action() == AdminAction::MarkRestore {
            self.marks.restore(change);
        } else if change.object == ObjectKind::Set {
            self.change_set(change);
        } else if change.object == ObjectKind::Confirmation {
            self.approvals.add_proof(change);
        } else if change.action() == AdminAction::LabelsAdd {
            for label in change.name.split(',') {
                self.add_seen(target, label, index, change.t, change.revision);
            }
        } else if change.action() == AdminAction::OwnerReview
            && let Some((label, _reason)) = change.name.split_once(": ")
        {
            self.labels.reset(&account_of(Some(target), ""), label, index);
            self.labels.reset(&account_of(None, target), label, index);
        } else if change.action() == AdminAction::OwnerRename {
            self.rename(target, &change.name);
        } else if self.partial.is_some_and(|it| it.selection.other_names.is_empty())
            && change.action() == AdminAction::GrantPut
            && let Some(owner) = change.fields.iter().find(|field| field.name == "owner")
            && !owner.before.is_empty()
            && owner.before != owner.after
        {
            // This export may lack the rename itself, and label resets under the new name.
            self.labels.remove(&account_of(Some(&owner.before), ""));
            self.rename(&owner.before, &owner.after);
        } else if change.object == ObjectKind::SignIn
            && !matches!(change.action(), AdminAction::SignIn | AdminAction::Unknown)
            && self.ended_sign_ins.len() < ENDED_SIGN_INS_MAX
        {
            self.ended_sign_ins.insert(target.into());
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "no other action changes values")]
    fn change_set(&mut self, change: &RecordedChange) {
        match change.action() {
            AdminAction::SetAdd => {
                let added = AddedValues::of(change);

                let is_valid = self.sources.may_explain(
                    change,
                    &added,
                    self.sets.key_of(&added),
                    &self.approvals,
                    self.history,
                );
                let status = if is_valid {
                    ValueStatus::Known
                } else {
                    ValueStatus::InvalidSource(change.index)
                };
                self.sets.add(&added, status);
            }
            AdminAction::SetRemove => self.sets.remove(change),
            AdminAction::SetClear => self.sets.clear(&change.target),
            _ => {}
        }
    }

    /// Counters are keyed by user name. A rename merges them into those of the new name.
    fn rename(&mut self, from: &str, to: &str) {
        self.quotas.rename(from, to);
        let [from, to] = [from, to].map(|name| account_of(Some(name), ""));
        self.labels.rename(&from, &to);
    }

    fn add_seen(&mut self, grant: &str, label: &str, index: u64, t: u64, bytes: u64) {
        match &self.grant(grant, index).account {
            Some(account) => self.labels.add(account, label, t, bytes),
            None => self.labels_unknown_until = t.saturating_add(LABEL_SPAN_US),
        }
    }

    fn grant(&mut self, id: &str, index: u64) -> Rc<GrantAtIndex<'h>> {
        if let Some(known) = self.grants.get(id).filter(|known| index <= known.until) {
            return Rc::clone(known);
        }
        let (state, until) = self.history.state(ObjectKind::Grant, id, index);
        let validity = state.fields().and_then(|grant| {
            let start = grant.time("not_before").ok()?;
            let end = grant.time("expires").ok()?;
            let end = end.into_iter().chain(grant.time("access_until").ok()?).min();
            Some((start.unwrap_or(0), end.unwrap_or(u64::MAX)))
        });
        let holder = state.fields().and_then(|grant| match grant.get("owner") {
            Some(_) => grant.get("owner_id"),
            None => grant.get("parent").or(Some(id)),
        });
        let grant = Rc::new(GrantAtIndex {
            until,
            state,
            validity,
            account: state
                .fields()
                .map(|grant| account_of(grant.get("owner"), grant.get("parent").unwrap_or(id))),
            holder: holder.map(String::from),
            coverage: self.coverage(id),
        });
        self.grants.insert(id.to_owned(), Rc::clone(&grant));
        grant
    }

    fn coverage(&self, grant: &str) -> QuotaCoverage {
        let is_created = self.history.has_creation_of(grant);
        let from = self.history.calls_known_from();
        let Some(partial) = self.partial else {
            let own_from = if is_created { 0 } else { from };
            return QuotaCoverage { own_from, all_from: Some(from) };
        };
        let run = partial.grants.get(grant);
        // A restore begins each grant's sequence again, but keeps its counters.
        let own_from = match partial.selection.from {
            _ if is_created && run.is_some_and(|run| run.first_gs == 1) => 0,
            Some(start) if run.is_some_and(|run| !run.is_start_pruned) => start.0.max(from),
            Some(_) | None if run.is_some_and(|run| run.first_gs == 1) => from,
            Some(_) | None => u64::MAX,
        };
        QuotaCoverage { own_from, all_from: None }
    }

    fn count(
        &mut self,
        index: u64,
        intent: &CheckedIntent<'_>,
        found: CallFindings,
    ) -> Vec<Violation> {
        let is_explained = found.unchecked.iter().all(|it| self.losses.explains(*it, intent));
        self.totals.add(intent, &found, is_explained);
        found.violations.into_iter().map(|found| violation(index, intent, found)).collect()
    }
}

fn violation(
    index: u64,
    intent: &CheckedIntent<'_>,
    finding: (ViolationKind, String),
) -> Violation {
    let (kind, reason) = finding;
    Violation {
        call: (*intent.call).to_owned(),
        index,
        time: rfc_3339(intent.t),
        grant: (*intent.label).to_owned(),
        user: intent.owner.as_deref().map(String::from),
        server: (*intent.server_name).to_owned(),
        tool: intent.tool.as_deref().unwrap_or(&intent.method).to_owned(),
        kind,
        reason,
    }
}
