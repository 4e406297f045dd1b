//! Converts a policy decision into the form used by the replicated state, which makes the final
//! decision.

mod facts;

use std::cell::LazyCell;

use smallvec::SmallVec;

use tollbook_policy::StackLayer;
use tollbook_policy::json::Value;
use tollbook_policy::{
    self as policy, ApproverKind, ApproverList, CallInputs, Deferred, LockTrigger, Permit,
    PolicyStack, ValueTest, Verdict,
};
use tollbook_state::ApprovalRequest;
use tollbook_state::command::{
    AdmissionControls, AutoLockRule, CallId, Cause, Charge, ContinuationDigests, Decision,
    DeferredRule, DenialThreshold, GrantId, Handle, IntentField, Micros, NamedApprovers,
    NotCaptured, OwnerProof, RuleOptions, ValueUse,
};
use tollbook_state::{ApprovalStatus, State};

use self::facts::PendingFacts;
use super::tools::PinnedTool;
use crate::known::NewValue;
use crate::known::lookup::SetLookup;

/// The policy's decision on one call.
#[derive(Debug)]
pub struct CallDecision {
    /// Private, so that an allow can be built only from a permit.
    decision: Decision,
    /// The hash of the tool definition that the call was evaluated against.
    pub(crate) definition: Option<[u8; 32]>,
    /// `None` under a policy without tool control, unless the tool is quarantined.
    pub(crate) controls: Option<Box<AdmissionControls>>,
    pub unrecorded: Option<Box<UnrecordedTexts>>,
    details: Option<Box<RuleDetails>>,
    /// `None` unless the call has marks or checks.
    pub(crate) facts: Option<Box<PendingFacts>>,
    /// Set if the call supplies input, and an approval may carry into it.
    pub(crate) continuation: Option<Box<ContinuationDigests>>,
    /// The policy that denies the call, if one does.
    pub denied_by: StackLayer,
}

/// What some deferred rules have beyond a [`DeferredRule`].
#[derive(Debug, Default)]
struct RuleDetails {
    options: Vec<RuleOptions>,
    /// The approvers that rules name, by their rows.
    named: Vec<(u32, NamedApprovers)>,
    /// The `not_known` conditions, by their rules' rows. After the lookup they have only the values
    /// that are not known.
    tests: Vec<(u32, ValueTest)>,
}

/// `None` for a rule that has only the defaults.
fn options_of(rule: &Deferred) -> Option<RuleOptions> {
    let ask = rule.ask?;
    let owner = match ask.approver {
        ApproverKind::Client => Some(OwnerProof::Client),
        ApproverKind::SignedInOwner => Some(OwnerProof::Session),
        ApproverKind::ReauthenticatedOwner => Some(OwnerProof::Fresh),
        ApproverKind::OtherUser => None,
    };
    (owner.is_some() || ask.wait_seconds > 0 || rule.limit.is_some()).then_some(RuleOptions {
        rule: rule.rule,
        owner,
        wait_seconds: ask.wait_seconds,
        limit: rule.limit,
    })
}

fn approvers_of(policy: &PolicyStack, rule: &Deferred) -> Option<(u32, NamedApprovers)> {
    let ask = rule.ask?;
    let ApproverList { users, groups, notify } = policy.approvers_of(rule)?.clone();
    Some((rule.rule, NamedApprovers { users, groups, count: ask.approver_count, notify }))
}

/// The row of the rule that denies the call, or that will because it cannot evaluate an argument.
fn doubted_rule(verdict: &Verdict, layer: StackLayer) -> Option<u32> {
    match verdict {
        Verdict::Allow(permit) => {
            permit.deferred().iter().find(|rule| rule.indeterminate).map(|rule| rule.rule)
        }
        Verdict::Deny(policy::Cause::Rule { rule, .. }) => Some(layer.row(*rule)),
        Verdict::Deny(_) => None,
    }
}

/// The request for this very call on which approvers have decided.
fn decided_request(
    state: &State,
    now: Micros,
    grant: GrantId,
    digest: impl FnOnce() -> Option<[u8; 32]>,
) -> Option<&ApprovalRequest> {
    let digest = LazyCell::new(digest);
    state.requests.of_grant(grant).find(|request| {
        matches!(request.status, ApprovalStatus::Approved | ApprovalStatus::Refused)
            && now < request.until
            && !request.is_in_use()
            && Some(request.digest) == *digest
    })
}

/// What only the agent is told of a denial, because it can have data from the call.
#[derive(Debug, Default)]
pub struct UnrecordedTexts {
    /// Replaces the recorded message, if the rule in this row denies the call.
    pub message: Option<(u32, String)>,
    /// Names the arguments to drop or add.
    pub(crate) hint: Option<String>,
    /// The offending part of a statement or command, for each rule that may deny the call.
    pub(crate) objections: Vec<(u32, String)>,
}

impl CallDecision {
    pub fn of_tool(
        policy: &PolicyStack,
        tool: &str,
        arguments: Option<Value<'_>>,
        pinned: &PinnedTool,
        inputs: &CallInputs,
    ) -> Self {
        let (verdict, layer) = policy.decide_with(tool, arguments, pinned.pin(), inputs);
        let objections = policy.objections((&verdict, layer), tool, arguments, inputs);
        let doubted = doubted_rule(&verdict, layer);
        let mut ruled = match verdict {
            Verdict::Allow(permit) => {
                let mut ruled = Self::allow(&permit);
                for named in permit.deferred().iter().filter_map(|it| approvers_of(policy, it)) {
                    ruled.details.get_or_insert_default().named.push(named);
                }
                ruled
            }
            Verdict::Deny(cause) => {
                let mut ruled = Self::deny_in(layer, cause);
                let policy = policy.policy(layer);
                let pin = pinned.pin();
                ruled.unrecorded.get_or_insert_default().hint =
                    policy.argument_hint(cause, tool, arguments);
                let message = || policy.explain_call(cause, tool, arguments, pin).message;
                if let policy::Cause::Schema { misfit: Some(misfit), rule } = cause {
                    let recorded = misfit.recorded_message(pin.schema(), arguments);
                    ruled.controls().message = Some(recorded);
                    ruled.unrecorded.get_or_insert_default().message =
                        message().map(|text| (layer.row(rule), text));
                } else if matches!(cause, policy::Cause::Pin { .. } | policy::Cause::Schema { .. })
                {
                    ruled.controls().message = message();
                }
                ruled
            }
        };
        if !objections.is_empty() {
            ruled.unrecorded.get_or_insert_default().objections = objections;
        }
        if let Some(row) = doubted
            && let Some(reason) = policy.denial_reason(row, tool, arguments, inputs)
        {
            ruled.give_reason(policy, row, reason);
        }
        ruled.definition = pinned.hash;
        ruled
    }

    /// The record gets the reason in place of the rule's message. The agent gets both.
    fn give_reason(&mut self, policy: &PolicyStack, row: u32, reason: String) {
        self.controls().message = Some(reason.clone());
        let texts = self.unrecorded.get_or_insert_default();
        let on_deny = policy.rule(row).and_then(|rule| rule.message.clone());
        texts.message = Some((row, on_deny.unwrap_or_default()));
        if texts.hint.is_none() {
            texts.objections.push((row, reason));
        }
    }

    pub(crate) fn allow(permit: &Permit) -> Self {
        let charges = permit
            .charges()
            .iter()
            .map(|charge| Charge { limit: charge.limit, amount: charge.amount });
        let mut ruled = Self::new(Decision::Allow { charges: charges.collect() });
        ruled.facts = PendingFacts::of(permit);
        if ruled.facts.is_some() {
            ruled.controls();
        }
        for rule in permit.deferred() {
            let cannot_ask = ruled.facts.as_ref().is_some_and(|facts| facts.cannot_ask(rule));
            let mut seen = SmallVec::new();
            for (label, least) in &*rule.seen {
                seen.push((label.into(), *least));
            }
            ruled.controls().open.push(DeferredRule {
                rule: rule.rule,
                indeterminate: rule.indeterminate || cannot_ask,
                seen,
                ask: rule.ask.map(|ask| (ask.seconds, ask.approver_count)),
            });
            if let Some(options) = options_of(rule) {
                ruled.details.get_or_insert_default().options.push(options);
            }
            if let Some(test) = &rule.values {
                ruled.details.get_or_insert_default().tests.push((rule.rule, (**test).clone()));
            }
        }
        ruled
    }

    pub(crate) fn value_tests(&self) -> &[(u32, ValueTest)] {
        self.details.as_ref().map_or(&[], |details| &details.tests)
    }

    /// Drops the deferred rules whose values are all known. A call whose request was decided keeps
    /// that request's rules, so that it uses its approval up, or stays rejected.
    pub fn look_up(
        &mut self,
        state: &State,
        now: Micros,
        grant: GrantId,
        lookup: &SetLookup,
        digest: impl FnOnce() -> Option<[u8; 32]>,
        used: &mut ValueUse,
    ) {
        let Some((details, controls)) = self.details.as_mut().zip(self.controls.as_mut()) else {
            return;
        };
        let decided = decided_request(state, now, grant, digest);
        for (rule, test) in &mut details.tests {
            lookup.remove_known(state, test, now, used);
            if test.values.is_empty() && decided.is_none_or(|request| !request.rules.contains(rule))
            {
                controls.open.retain(|open| open.rule != *rule);
                details.options.retain(|options| options.rule != *rule);
            }
        }
    }

    /// The unknown values of the rules that ask for approval in this state. `None` if none asks.
    pub fn asks(&self, state: &State, grant: &GrantId) -> Option<Vec<NewValue>> {
        let mut matching = self.matching(state, grant, None);
        matching.retain(|rule| rule.ask.is_some());
        matching.first()?;
        let tests =
            self.value_tests().iter().filter(|(row, _)| matching.iter().any(|it| it.rule == *row));
        Some(tests.flat_map(|(_, test)| NewValue::all_of(test)).collect())
    }

    /// The deferred rules that match in this state, without the marks of the round in `resumes`.
    fn matching(
        &self,
        state: &State,
        grant: &GrantId,
        resumes: Option<Handle>,
    ) -> Vec<&DeferredRule> {
        let open = self.controls.as_ref().map_or(&[][..], |controls| &controls.open);
        let mut matching = state.matching_rules(grant, open, &[]);
        let facts = self.facts.as_deref().map(|facts| &facts.found);
        matching.retain(|rule| {
            facts.is_none_or(|facts| state.facts_match(grant, facts, rule.rule, resumes))
        });
        matching.retain(|rule| {
            let limit = self.options().find(|it| it.rule == rule.rule).and_then(|it| it.limit);
            limit
                .zip(state.grants.get(grant))
                .is_none_or(|(row, grant)| state.exceeds_limit(grant, &self.decision, row))
        });
        matching
    }

    /// Drops the rules that match, and returns their rows, if the client may confirm all of them.
    /// Only a recorded approval lets a call exceed a limit. Admission still checks the other rules.
    pub(crate) fn leave_to_prompt(&mut self, state: &State, grant: &GrantId) -> Option<Vec<u32>> {
        let matching = self.matching(state, grant, None);
        let is_confirmable = |rule: &&DeferredRule| {
            let options = self.options().find(|it| it.rule == rule.rule);
            !rule.indeterminate
                && options
                    .is_some_and(|it| it.owner == Some(OwnerProof::Client) && it.limit.is_none())
        };
        if matching.is_empty() || !matching.iter().all(is_confirmable) {
            return None;
        }
        let rows = Vec::from_iter(matching.iter().map(|rule| rule.rule));
        self.controls().open.retain(|open| !rows.contains(&open.rule));
        Some(rows)
    }

    fn options(&self) -> impl Iterator<Item = &RuleOptions> {
        self.details.as_ref().map_or(&[][..], |details| &details.options).iter()
    }

    /// The intent's fields for the options and the facts of this call's rules.
    pub fn option_fields(&self, call: CallId) -> impl Iterator<Item = IntentField> {
        let named = self.details.iter().flat_map(|details| &details.named);
        let named =
            named.map(move |(row, it)| IntentField::Approvers(call, *row, it.clone().into()));
        let facts =
            self.facts.iter().map(move |it| IntentField::Facts(call, it.found.clone().into()));
        let lost_mark = self.facts.as_ref().and_then(|facts| facts.lost_mark);
        self.options()
            .map(move |options| IntentField::Rule(call, *options))
            .chain(named)
            .chain(facts)
            .chain(lost_mark.map(|rule| IntentField::LostMark(call, rule)))
            .chain(self.continuation.clone().map(IntentField::Continuation))
    }

    pub(crate) fn deny(cause: policy::Cause) -> Self {
        Self::deny_in(StackLayer::OWN, cause)
    }

    /// `cause` is that of the policy in this layer.
    pub(crate) fn deny_in(layer: StackLayer, cause: policy::Cause) -> Self {
        let decision = Decision::Deny(match cause {
            policy::Cause::Default => Cause::Default,
            policy::Cause::Hidden => Cause::Hidden,
            policy::Cause::Method { listed } => Cause::Method { listed },
            policy::Cause::NoPolicy => Cause::NoPolicy,
            policy::Cause::Pin { changed } => Cause::Pin { changed },
            policy::Cause::Rule { rule, indeterminate } => {
                Cause::Rule { rule: layer.row(rule), indeterminate }
            }
            policy::Cause::Schema { rule, misfit } => {
                let rule = layer.row(rule);
                misfit.map_or(Cause::NoSchema(rule), |misfit| Cause::Rule {
                    rule,
                    indeterminate: misfit.indeterminate,
                })
            }
        });
        Self { denied_by: layer, ..Self::new(decision) }
    }

    /// Denies a call whose arguments must be captured but cannot be. An earlier denial keeps its
    /// rule.
    pub(crate) fn deny_uncaptured(&mut self, why: NotCaptured) {
        if self.allows() {
            self.decision = Decision::Deny(Cause::NotCaptured(why));
            self.controls = None;
        }
    }

    /// The rules of the policy's `auto_lock` that this call may set off.
    pub fn auto_locks<'a>(
        &'a self,
        policy: &'a PolicyStack,
        call: CallId,
        tool: &'a str,
    ) -> impl Iterator<Item = AutoLockRule> + 'a {
        policy.auto_locks().filter_map(move |(index, rule)| {
            let is_deferred = self.controls.as_ref().is_some_and(|it| !it.open.is_empty());
            let threshold = match rule.trigger {
                LockTrigger::Denials { count, seconds } if is_deferred || !self.allows() => {
                    Some(DenialThreshold { denials: count, seconds })
                }
                LockTrigger::Tools(_) if rule.names(tool) => None,
                LockTrigger::Denials { .. } | LockTrigger::Tools(_) => return None,
            };
            Some(AutoLockRule {
                call,
                index,
                threshold,
                locks_user: rule.locks_user,
                seconds: rule.seconds,
            })
        })
    }

    fn new(decision: Decision) -> Self {
        Self {
            decision,
            definition: None,
            controls: None,
            unrecorded: None,
            details: None,
            facts: None,
            continuation: None,
            denied_by: StackLayer::OWN,
        }
    }

    pub fn controls(&mut self) -> &mut AdmissionControls {
        self.controls.get_or_insert_default()
    }

    pub(crate) fn allows(&self) -> bool {
        matches!(self.decision, Decision::Allow { .. })
    }

    pub fn into_decision(self) -> Decision {
        self.decision
    }
}
