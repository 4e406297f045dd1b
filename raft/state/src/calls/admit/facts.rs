//! Admission's part in marks and external checks: completes the rules that depend on them, and
//! leaves the marks of admitted calls.

use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::hex;
use tollbook_audit::limits::{CHECK_REASON_BYTES_MAX, CHECKS_MAX, MARKS_MAX};
use tollbook_audit::record::{RecordedChecks, RecordedContext, RecordedDecision};

use super::rulings::cause_ruling;
use super::{DenialDetails, EvaluatedElement};
use crate::apply_helpers::within;
use crate::audit::entry::Entry;
use crate::command::{
    CallId, Cause, CheckAnswer, DeferredRule, GrantId, Handle, IntentParts, Mark, MarkUse, Micros,
    RuleFacts, SetHolder, ValueHash,
};
use crate::effects::{Bound, CommandResult, DeniedBy};
use crate::planted::{self, Bug};
use crate::rows::Grant;
use crate::{State, limits};

/// The texts that an intent record has of a call's facts.
pub(super) struct FactTexts<'a> {
    facts: &'a RuleFacts,
    key: Option<String>,
    marks: Vec<(String, u64)>,
}

fn expiry(now: Micros, seconds: u32) -> Micros {
    let end = now.0.saturating_add(u64::from(seconds).saturating_mul(1_000_000));
    Micros(end.min(limits::TIME_US_MAX))
}

/// Each mark that a call leaves at this time, with its expiry.
fn left_at(used: &MarkUse, now: Micros) -> impl Iterator<Item = (ValueHash, Micros)> {
    used.left
        .iter()
        .flat_map(move |it| it.hashes.iter().map(move |hash| (*hash, expiry(now, it.seconds))))
}

/// The marks of an intent's calls, up to and including this one.
fn uses_until(parts: &IntentParts, call: CallId) -> impl Iterator<Item = &MarkUse> {
    let end =
        parts.facts.iter().position(|(of, _)| *of == call).map_or(0, |at| at.saturating_add(1));
    parts.facts.iter().take(end).filter_map(|(_, facts)| facts.marks.as_ref())
}

impl<'a> FactTexts<'a> {
    pub(super) fn new(facts: &'a RuleFacts, verdict: &RecordedDecision<'_>, now: Micros) -> Self {
        let is_admitted = matches!(verdict, RecordedDecision::Allow);
        let stored = if is_admitted { facts.marks.as_ref() } else { None };
        let left = stored.into_iter().flat_map(|it| left_at(it, now));
        let marks = left.map(|(hash, until)| (hex(&hash.0), until.0)).collect();
        Self { facts, key: facts.marks.as_ref().map(|it| hex(&it.key)), marks }
    }

    /// The lists that a record borrows.
    pub(super) fn lists(&self) -> FactLists<'_> {
        let marks = self.marks.iter().map(|(hash, until)| (&**hash, *until)).collect();
        FactLists { texts: self, marks, decisions: self.facts.checks.words() }
    }
}

pub(super) struct FactLists<'a> {
    texts: &'a FactTexts<'a>,
    marks: Vec<(&'a str, u64)>,
    decisions: Vec<(&'a str, &'a str)>,
}

impl FactLists<'_> {
    pub(super) fn context(&self) -> RecordedContext<'_> {
        let reason = self.texts.facts.checks.recorded_reason();
        RecordedContext {
            mark_key: self.texts.key.as_deref(),
            marks: &self.marks,
            checks: RecordedChecks { decisions: &self.decisions, reason },
            ..RecordedContext::default()
        }
    }
}

/// The marks whose authors may not approve the call: a rule would deny it if they made it.
pub(super) fn barring_marks(facts: Option<&RuleFacts>, open: &[DeferredRule]) -> Vec<ValueHash> {
    let used = facts.and_then(|facts| facts.marks.as_ref());
    let denying = open.iter().filter(|rule| rule.ask.is_none());
    let tests = denying.filter_map(|rule| used?.test_of(rule.rule)).filter(|test| test.is_own);
    tests.flat_map(|test| &test.hashes).copied().collect()
}

impl State {
    fn mark_holder(&self, grant: &GrantId) -> SetHolder {
        self.directory.holder_of(grant).unwrap_or(SetHolder::Grant(*grant))
    }

    /// Whether the marks and the decision let a deferred rule of a single call match.
    #[must_use]
    pub fn facts_match(
        &self,
        grant: &GrantId,
        facts: &RuleFacts,
        rule: u32,
        resumes: Option<Handle>,
    ) -> bool {
        let resumed = resumes.and_then(|asks| Some(self.rounds.rows.get(&(*grant, asks))?.call));
        self.facts_match_after(grant, facts, rule, resumed, &[])
    }

    /// As [`Self::facts_match`], for a call of an intent.
    pub(super) fn facts_match_in(&self, parts: &IntentParts, call: CallId, rule: u32) -> bool {
        parts.facts_of(call).is_none_or(|facts| {
            let mut earlier = Vec::from_iter(uses_until(parts, call));
            earlier.pop();
            let resumed = self.rounds.resumed_by(&parts.asked).map(|round| round.call);
            self.facts_match_after(&parts.asked.intent.grant, facts, rule, resumed, &earlier)
        })
    }

    /// A call does not repeat the round that it resumes, but it does repeat `earlier` calls of its
    /// batch.
    fn facts_match_after(
        &self,
        grant: &GrantId,
        facts: &RuleFacts,
        rule: u32,
        resumed: Option<CallId>,
        earlier: &[&MarkUse],
    ) -> bool {
        if let Some(decision) = facts.checks.decision_of(rule) {
            return decision.answer != CheckAnswer::NotAsked
                && (decision.is_decided || !decision.passes());
        }
        let Some((used, test)) = facts.marks.as_ref().and_then(|it| Some((it, it.test_of(rule)?)))
        else {
            return true;
        };
        let holder = test.is_own.then(|| self.mark_holder(grant));
        test.hashes.iter().any(|hash| {
            self.calls_marking(*hash, holder).any(|call| Some(call) != resumed)
                || earlier.iter().any(|other| other.hashes().any(|it| it == hash))
                || used.hashes().filter(|it| *it == hash).count() > 1
        })
    }

    /// Checks that the facts are within their limits, and rest on the present key and checks.
    pub(super) fn check_facts(&self, parts: &IntentParts) -> Result<(), CommandResult> {
        within("facts", parts.facts.len(), parts.asked.intent.elements.len())?;
        let key = || self.known.holder_key(SetHolder::Marks).map(|key| key.id);
        for (_, facts) in &parts.facts {
            let RuleFacts { marks, checks } = &**facts;
            within("marks", marks.as_ref().map_or(0, |it| it.hashes().count()), MARKS_MAX)?;
            within("checks", checks.decisions.len(), CHECKS_MAX)?;
            let reason = checks.recorded_reason().map_or(0, |(_, bytes)| bytes.len());
            within("reason", reason, CHECK_REASON_BYTES_MAX / 2)?;
            let mut asked = checks.decisions.iter().filter(|it| it.answer != CheckAnswer::NotAsked);
            let is_current = asked.all(|decision| {
                let check = self.checks.get(&decision.check);
                let present =
                    check.map_or((0, false), |it| (it.revision, it.settings.is_record_only));
                present == (decision.revision, decision.is_record_only)
            });
            if !is_current || marks.as_ref().is_some_and(|it| Some(it.key) != key()) {
                return Err(CommandResult::Stale);
            }
        }
        Ok(())
    }

    /// Names failed checks in denials. Denies the calls that test a lost mark, and those whose user
    /// has no room for their marks. No call is admitted without all of its decisions.
    pub(super) fn apply_facts(
        &self,
        grant: &Grant,
        parts: &IntentParts,
        evaluated: &mut [EvaluatedElement],
    ) -> Result<(), CommandResult> {
        let stored = self.marks.count_of(self.mark_holder(&grant.id));
        let mut added = 0_usize;
        for (element, evaluated) in parts.asked.intent.elements.iter().zip(&mut *evaluated) {
            let Some(facts) = parts.facts_of(element.call) else { continue };
            if let EvaluatedElement::Deny(denial) = evaluated {
                name_failed_check(denial, facts);
                continue;
            }
            if let Some((_, rule)) = parts.lost_marks.iter().find(|it| it.0 == element.call) {
                let cause = Cause::Rule { rule: *rule, indeterminate: false };
                // The rule's own message would say that the mark exists.
                *evaluated = EvaluatedElement::Deny(DenialDetails {
                    reason: Some("marks_lost"),
                    message: None,
                    hint: None,
                    ..cause_ruling(&self.stack_of(grant), element, cause, 0)?
                });
                continue;
            }
            for left in facts.marks.iter().flat_map(|used| &used.left) {
                added = added.saturating_add(left.hashes.len());
                if !left.hashes.is_empty()
                    && stored.saturating_add(added) > self.limit(Bound::MarksOfUser).max
                {
                    let cause = Cause::Rule { rule: left.rule, indeterminate: false };
                    let denial = cause_ruling(&self.stack_of(grant), element, cause, 0)?;
                    *evaluated = EvaluatedElement::Deny(DenialDetails {
                        reason: Some("marks_full"),
                        ..denial
                    });
                }
            }
        }
        let mut decisions = parts.facts.iter().flat_map(|(_, facts)| &facts.checks.decisions);
        if evaluated.iter().any(|it| matches!(it, EvaluatedElement::Deny(_))) {
            Ok(())
        } else if decisions.any(|decision| decision.answer == CheckAnswer::NotAsked) {
            Err(CommandResult::Stale)
        } else if added > 0 && !self.has_room(Bound::Marks, added) {
            Err(self.full(Bound::Marks))
        } else {
            Ok(())
        }
    }

    /// Stores the marks of admitted calls. A resumed call takes over those of its last round.
    pub(super) fn leave_marks(&mut self, entry: &mut Entry, parts: &IntentParts) {
        let holder = self.mark_holder(&parts.asked.intent.grant);
        let resumed = self.rounds.resumed_by(&parts.asked).map(|round| round.call);
        let now = entry.t;
        for (call, facts) in &parts.facts {
            for (hash, until) in facts.marks.iter().flat_map(|used| left_at(used, now)) {
                if let Some(resumed) = resumed {
                    self.marks.remove(entry, (resumed, hash));
                }
                if !planted::is(Bug::DropMarks) {
                    self.marks.insert(entry, Mark { call: *call, hash, holder, until });
                }
            }
        }
    }
}

/// A failure is not the agent's doing, so it has its own reason, and not the rule's message.
fn name_failed_check(denial: &mut DenialDetails, facts: &RuleFacts) {
    if let DeniedBy::Policy(Cause::Rule { rule, indeterminate: true }) = denial.by
        && facts.checks.decision_of(rule).is_some()
    {
        (denial.reason, denial.message, denial.hint) = (Some("check_failed"), None, None);
    }
}
