//! The admission checks that precede quotas: locks, tool pinning, `seen` rules and approval rules.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp;

use super::facts::barring_marks;
use super::rulings::{cause_ruling, evaluate, spent_ruling};
use super::{DenialDetails, EvaluatedElement, GrantAndPolicy};
use crate::apply_helpers::within;
use crate::calls::quota::PendingCharges;
use crate::command::ValueHash;
use crate::command::split_row;
use crate::command::{
    AdmissionControls, CallId, Cause, Decision, DeferredRule, Element, ExactCall, GrantId,
    IntentParts, KNOWN_VALUES, Label, Micros, NamedApprovers, NotCaptured, RELEASE_1_1,
    RELEASE_1_2, RuleOptions, ServerId,
};
use crate::effects::{CommandResult, DenialHint, DeniedBy, Rejection};
use crate::planted::{self, Bug};
use crate::rows::tools::{ApprovalOptions, ApprovalRequest, ApprovalStatus, NamedVotes};
use crate::rows::{Grant, Policy, VaultRow};
use crate::servers::credentials::sealed_by;
use crate::{State, ToolState, limits};

/// The maximum number of rule messages that one denial includes.
const MESSAGES_MAX: usize = 8;
const SEALED_ARGUMENTS_BYTES: usize = limits::APPROVAL_BYTES + limits::SEAL_OVERHEAD_BYTES;

/// The result of evaluating a call's deferred rules.
enum Clearance {
    /// The call proceeds to the quota check. Has the ID of its approval request, if it needed one.
    Cleared(Option<String>),
    Stopped(Box<DenialDetails>),
}

/// The deferred rules that match a call.
struct MatchingRules<'a> {
    rules: &'a [&'a DeferredRule],
    options: ApprovalOptions,
    /// The approvers that any rule of the intent names.
    named: &'a [(CallId, u32, Box<NamedApprovers>)],
    /// See [`ApprovalRequest::barred`].
    barred: Vec<ValueHash>,
}

impl MatchingRules<'_> {
    /// Fewer rules can match a later input round, such as after a limit was charged. But one that
    /// the approvers have not seen needs a new request, and a failed check denies.
    fn are_covered_by(&self, request: &ApprovalRequest) -> bool {
        self.rules.iter().all(|rule| !rule.indeterminate && request.rules.contains(&rule.rule))
    }

    /// With `needs_centre`, a guardrail's rule that names nobody names the central approvers.
    fn named_for(&self, call: CallId, needs_centre: bool) -> Vec<NamedVotes> {
        let mut all: Vec<NamedVotes> = Vec::new();
        for (of, row, list) in self.named {
            let matches = *of == call && self.rules.iter().any(|rule| rule.rule == *row);
            if matches && all.iter().all(|known| known.list != **list) {
                all.push(NamedVotes { list: (**list).clone(), votes: Vec::new() });
            }
        }
        let is_open = |rule: &&&DeferredRule| {
            let has_list = self.named.iter().any(|(of, row, _)| *of == call && *row == rule.rule);
            needs_centre && split_row(rule.rule).0 > 0 && !has_list
        };
        let count = self.rules.iter().filter(is_open).filter_map(|rule| Some(rule.ask?.1)).max();
        let central = count.map(NamedApprovers::central);
        all.extend(central.map(|list| NamedVotes { list, votes: Vec::new() }));
        all
    }
}

impl State {
    /// Returns the deferred rules that match the current label counters. Each `earlier` call of the
    /// same intent adds 1 to the counters of its labels.
    #[must_use]
    pub fn matching_rules<'r>(
        &self,
        grant: &GrantId,
        open: &'r [DeferredRule],
        earlier: &[AdmissionControls],
    ) -> Vec<&'r DeferredRule> {
        let Some(grant) = self.grants.get(grant) else {
            return Vec::new();
        };
        if open.is_empty() {
            return Vec::new();
        }
        let account = self.account_of(grant);
        let has_seen = |(label, least): &(Label, u64)| {
            let sum = self.label_total(&account, label);
            let pending = earlier.iter().filter(|of| of.labels.contains(label));
            pending.fold(sum, |sum, _| sum.saturating_add(1)) >= *least
        };
        open.iter().filter(|rule| rule.seen.iter().all(has_seen)).collect()
    }

    /// Runs the admission checks on each call. `controls` has one entry per call, or is empty.
    pub(super) fn evaluate_all(
        &self,
        parties: GrantAndPolicy<'_>,
        tally: &mut PendingCharges<'_>,
        parts: &IntentParts,
        controls: &[AdmissionControls],
    ) -> Result<Vec<EvaluatedElement>, CommandResult> {
        let elements = &parts.asked.intent.elements;
        if !controls.is_empty() && controls.len() != elements.len() {
            return Err(Rejection::Decision.into());
        }
        self.check_facts(parts)?;
        let mut all = Vec::with_capacity(elements.len());
        for (at, element) in elements.iter().enumerate() {
            let grant = parties.grant;
            let tool = self.tasks.locked_tool(parts, element);
            if let Some(lock) = self.lock_on(grant.server, Some(&grant.id), tool, tally.t)
                && !planted::is(Bug::IgnoreLocks)
            {
                all.push(EvaluatedElement::Deny(DenialDetails::locked(lock.terms.id)));
                continue;
            }
            if !self.is_pin_unchanged(parties.grant.server, &parties.grant.id, element) {
                return Err(CommandResult::Stale);
            }
            let mut denials = parts.stack.iter().flat_map(|stack| &stack.denials);
            let layer = denials.find(|(call, _)| *call == element.call).map_or(0, |(_, it)| *it);
            let Some((own, earlier)) = controls.get(..=at).and_then(<[_]>::split_last) else {
                all.push(evaluate(tally, element, layer)?);
                continue;
            };
            within("labels", own.labels.iter().map(Label::len).sum(), limits::LABELS_BYTES)?;
            let mut matching = self.matching_rules(&parties.grant.id, &own.open, earlier);
            let options = |rule: &&DeferredRule| parts.rule_options.get(&(element.call, rule.rule));
            let limit = |rule: &&DeferredRule| options(rule)?.limit;
            matching.retain(|rule| {
                limit(rule).is_none_or(|row| tally.exceeds(&element.decision, row))
                    && self.facts_match_in(parts, element.call, rule.rule)
            });
            // One approval must not serve two elements.
            let exact =
                if elements.len() > 1 { Some(&ExactCall::InBatch) } else { own.exact.as_ref() };
            let asking = MatchingRules {
                rules: &matching,
                options: combined(matching.iter().map(options)),
                named: &parts.named_approvers,
                barred: barring_marks(parts.facts_of(element.call), &own.open),
            };
            let clearance = match self.carried_approval(parts) {
                Some(request) if asking.are_covered_by(request) => {
                    Clearance::Cleared(Some(request.id.clone()))
                }
                Some(_) | None => self.evaluate_deferred_rules(parties, element, &asking, exact)?,
            };
            if matches!(clearance, Clearance::Cleared(Some(_))) {
                tally.waived.extend(matching.iter().filter_map(limit));
            }
            all.push(match clearance {
                Clearance::Stopped(mut ruling) => {
                    if ruling.reason == Some("indeterminate") {
                        ruling.message = own.message.clone().or(ruling.message);
                    }
                    let waivable = Vec::from_iter(matching.iter().filter_map(limit));
                    EvaluatedElement::Deny(
                        self.limit_denial_if_approval_is_useless(
                            *ruling, tally, element, &waivable,
                        )?,
                    )
                }
                Clearance::Cleared(request) => match evaluate(tally, element, layer)? {
                    EvaluatedElement::Allow(held, _) => EvaluatedElement::Allow(held, request),
                    EvaluatedElement::Deny(mut ruling) => {
                        // A limit keeps its message, because the given one is about a rule.
                        if matches!(ruling.by, DeniedBy::Policy(_)) {
                            ruling.message = own.message.clone().or(ruling.message);
                        }
                        EvaluatedElement::Deny(ruling)
                    }
                },
            });
        }
        if !parts.facts.is_empty() {
            self.apply_facts(parties.grant, parts, &mut all)?;
        }
        if !parts.large_budgets.is_empty() {
            self.deny_over_large_budget(tally, parts, &mut all)?;
        }
        Ok(all)
    }

    /// Denies the calls that would run or wait for approval with a payload that cannot be stored.
    fn deny_over_large_budget(
        &self,
        tally: &PendingCharges<'_>,
        parts: &IntentParts,
        all: &mut [EvaluatedElement],
    ) -> Result<(), Rejection> {
        let over = self.over_large_budget(parts, tally.t);
        for (element, evaluated) in parts.asked.intent.elements.iter().zip(all) {
            let needs_payload = match evaluated {
                EvaluatedElement::Allow(..) => true,
                EvaluatedElement::Deny(ruling) => ruling.request.is_some(),
            };
            if needs_payload && over.contains(&element.call) {
                let cause = Cause::NotCaptured(NotCaptured::OverBudget);
                *evaluated = EvaluatedElement::Deny(cause_ruling(&tally.stack, element, cause, 0)?);
            }
        }
        Ok(())
    }

    /// Replaces a new approval request by a limit's denial, if no approval could let the call run.
    fn limit_denial_if_approval_is_useless(
        &self,
        ruling: DenialDetails,
        tally: &mut PendingCharges<'_>,
        element: &Element,
        waivable: &[u32],
    ) -> Result<DenialDetails, Rejection> {
        let is_new = |request: &&ApprovalRequest| self.requests.get(&request.id).is_none();
        let request = if self.version() >= RELEASE_1_2 { ruling.request.as_deref() } else { None };
        let until = request.filter(is_new).map(|request| request.until);
        match until.and_then(|until| tally.denies_until(&element.decision, waivable, until)) {
            Some(exceeded) => spent_ruling(tally, exceeded),
            None => Ok(ruling),
        }
    }

    /// Whether the tool's pinning state is the same as when the call was evaluated.
    fn is_pin_unchanged(&self, server: ServerId, grant: &GrantId, element: &Element) -> bool {
        let has_list = |_: &&str| self.tools.inventory(server).first_list_ends.is_some();
        let Some(tool) = element.tool.as_deref().filter(has_list) else {
            return true;
        };
        let (state, accepted) = self.pin_for(server, tool, grant);
        let agrees = match element.decision {
            Decision::Allow { .. } => !state.is_held(),
            Decision::Deny(Cause::Pin { .. }) => state.is_held() || state == ToolState::Unlisted,
            Decision::Deny(_) => true,
        };
        agrees && accepted.map(|accepted| accepted.hash) == element.tool_definition
    }

    fn evaluate_deferred_rules(
        &self,
        parties: GrantAndPolicy<'_>,
        element: &Element,
        asking: &MatchingRules<'_>,
        exact: Option<&ExactCall>,
    ) -> Result<Clearance, CommandResult> {
        let matching = asking.rules;
        let asks = |rule: &DeferredRule| rule.ask.is_some() && !rule.indeterminate;
        let Some(first) = matching.iter().min_by_key(|rule| asks(rule)) else {
            return Ok(Clearance::Cleared(None));
        };
        let policy = parties.policy.ok_or(Rejection::Decision)?;
        let stack = self.stack_of(parties.grant);
        let cause = Cause::Rule { rule: first.rule, indeterminate: first.indeterminate };
        let mut ruling = Box::new(cause_ruling(&stack, element, cause, 0)?);
        if !asks(first) {
            ruling.hint = (!first.seen.is_empty()).then_some(DenialHint::Seen);
            return Ok(Clearance::Stopped(ruling));
        }
        // The proposer's label counters were out of date, so it did not send the arguments that
        // approvers need to see.
        let reason = match exact.ok_or(CommandResult::Stale)? {
            ExactCall::InBatch => "batch",
            ExactCall::TooLarge => "too_large",
            ExactCall::Sealed { digest, parts } => {
                let draft = self.draft_request(parties.grant, policy, element, asking, *digest);
                ruling.request = self.find_or_create_request(draft, parts)?.map(Box::new);
                match ruling
                    .request
                    .as_deref()
                    .map(|request| (self.status_now(request), &request.id))
                {
                    Some((ApprovalStatus::Approved, id)) => {
                        return Ok(Clearance::Cleared(Some(id.clone())));
                    }
                    Some((ApprovalStatus::Refused, _)) => "refused",
                    Some((ApprovalStatus::Waiting | ApprovalStatus::Void, _)) => "ask",
                    None => "too_many",
                }
            }
        };
        let rows = matching.iter().filter_map(|rule| Some(stack.rule(rule.rule)?.0));
        let messages: Vec<_> =
            rows.filter_map(|row| row.message.as_deref()).take(MESSAGES_MAX).collect();
        ruling.message = (!messages.is_empty()).then(|| messages.join(" "));
        ruling.reason = Some(reason);
        ruling.hint = ruling.request.as_ref().and_then(|of| self.denial_hint(of));
        Ok(Clearance::Stopped(ruling))
    }

    /// Returns the approver's message, or points to an approval of the same tool with other
    /// arguments. Models reword free text when they retry, and would otherwise ask for approval
    /// forever.
    fn denial_hint(&self, request: &ApprovalRequest) -> Option<DenialHint> {
        if request.status == ApprovalStatus::Refused {
            let message = request.terms.as_ref()?.message.as_deref()?;
            return Some(DenialHint::Rejected(message.into()));
        }
        let approved = self.requests.of_grant(request.grant).filter(|other| {
            other.status == ApprovalStatus::Approved
                && other.tool == request.tool
                && other.digest != request.digest
                && !other.is_in_use()
                // A reworded call may have passed with the remembered values, and must not run
                // again.
                && !other.options.remembers
                && self.now() < other.until
        });
        let newest = approved.max_by_key(|other| other.asked)?;
        Some(DenialHint::OtherApproved(newest.id.as_str().into()))
    }

    /// Drafts one request for all rules that require approval, with the highest number of approvers
    /// and the shortest lifetime among them.
    fn draft_request(
        &self,
        grant: &Grant,
        policy: &Policy,
        element: &Element,
        asking: &MatchingRules<'_>,
        digest: [u8; 32],
    ) -> ApprovalRequest {
        let asks = asking.rules.iter().filter_map(|rule| rule.ask);
        let (seconds, approver_count) =
            asks.fold((u32::MAX, 1), |all, one| (all.0.min(one.0), all.1.max(one.1)));
        let time = u64::from(seconds).saturating_mul(1_000_000);
        ApprovalRequest {
            id: String::new(),
            grant: grant.id,
            call: element.call,
            tool: element.tool.as_deref().unwrap_or_default().into(),
            digest,
            policy: policy.digest,
            definition: element.tool_definition,
            rules: asking.rules.iter().map(|rule| rule.rule).collect(),
            approver_count,
            asked: self.now(),
            until: Micros(self.now().0.saturating_add(time)),
            approvers: Vec::new(),
            status: ApprovalStatus::Waiting,
            parts: Vec::new(),
            terms: self.new_terms(grant),
            options: asking.options,
            named: asking
                .named_for(element.call, self.are_guardrail_approvals_central(grant.server)),
            barred: asking.barred.clone(),
            digest_without_input: None,
        }
    }

    /// Finds or creates the approval request for exactly this call. Returns `None` if there is no
    /// room for a new request.
    fn find_or_create_request(
        &self,
        draft: ApprovalRequest,
        parts: &[Vec<u8>],
    ) -> Result<Option<ApprovalRequest>, CommandResult> {
        let same = self.requests.of_grant(draft.grant).filter(|known| {
            known.status != ApprovalStatus::Void
                && !known.is_in_use()
                && self.now() < known.until
                && (known.digest, known.policy, known.definition)
                    == (draft.digest, draft.policy, draft.definition)
                && (&known.tool, &known.rules) == (&draft.tool, &draft.rules)
                && (known.terms.is_none() || self.is_current(known))
        });
        // Two requests match if the call was repeated while its approval was in use.
        let same = same.min_by_key(|known| match known.status {
            ApprovalStatus::Refused => 0,
            ApprovalStatus::Approved => 1,
            ApprovalStatus::Waiting | ApprovalStatus::Void => 2,
        });
        if same.is_some() {
            return Ok(same.cloned());
        }
        let most = if self.version() >= KNOWN_VALUES { 3 } else { 2 };
        within("parts", parts.len(), most)?;
        for (at, part) in parts.iter().enumerate() {
            // The proposer has applied the capture limit, which may have changed since.
            let most = match at {
                0 if self.version() >= RELEASE_1_1 => SEALED_ARGUMENTS_BYTES,
                _ => limits::SEALED_BYTES,
            };
            within("arguments", part.len(), most)?;
            if sealed_by(part) != self.credentials.vault().and_then(VaultRow::newest) {
                return Err(CommandResult::Stale);
            }
        }
        let id =
            self.displaced_by(draft.grant, parts).and_then(|_| self.requests.next_id(draft.call));
        Ok(id.map(|id| ApprovalRequest { id, parts: parts.to_vec(), ..draft }))
    }
}

/// The options of one request for several rules. The owner may confirm only if every rule says so.
fn combined<'o>(rules: impl Iterator<Item = Option<&'o RuleOptions>> + Clone) -> ApprovalOptions {
    let proofs = rules.clone().map(|rule| rule?.owner);
    ApprovalOptions {
        owner: proofs
            .reduce(|all, one| Some(cmp::max_by_key(all?, one?, |it| it.strength())))
            .flatten(),
        wait_seconds: rules.flatten().map(|rule| rule.wait_seconds).max().unwrap_or(0),
        remembers: false,
    }
}
