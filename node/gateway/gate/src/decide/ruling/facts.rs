//! The marks and the decisions that complete a call's deferred rules.

use tollbook_audit::commitment::{MARK, value_hash};
use tollbook_audit::limits::CHECKS_MAX;
use tollbook_policy::{CallMarks, CheckQuestion, Deferred, MarkTest, Permit, team_of_set};
use tollbook_state::State;
use tollbook_state::command::{
    CheckAnswer, CheckDecision, GrantId, Handle, LeftMarks, MarkUse, RuleFacts, TestedMarks,
    ValueHash,
};

use super::{CallDecision, decided_request};
use crate::checks::CheckResponse;
use crate::known::ValueKey;

/// The facts of a call, and what is needed to find them.
#[derive(Debug, Default)]
pub(crate) struct PendingFacts {
    left: Vec<CallMarks>,
    /// By their rules' rows.
    tested: Vec<(u32, MarkTest)>,
    /// One for each decision.
    questions: Vec<CheckQuestion>,
    /// The checks' reasons. The ledger encrypts them.
    pub(crate) reasons: String,
    pub(crate) found: RuleFacts,
    /// The row of a rule that tests a lost mark.
    pub(super) lost_mark: Option<u32>,
}

impl PendingFacts {
    /// `None` if the permit has no marks or checks.
    pub(super) fn of(permit: &Permit) -> Option<Box<Self>> {
        let has_subject = |rule: &Deferred| rule.marked.is_some() || rule.check.is_some();
        if permit.marks().is_empty() && !permit.deferred().iter().any(has_subject) {
            return None;
        }
        let mut facts = Self { left: permit.marks().to_vec(), ..Self::default() };
        for rule in permit.deferred() {
            facts.tested.extend(rule.marked.as_deref().map(|test| (rule.rule, test.clone())));
            if let Some(question) = rule.check.as_deref()
                && facts.questions.len() < CHECKS_MAX
            {
                let check = question.check.clone();
                let decision = CheckDecision { rule: rule.rule, check, ..CheckDecision::default() };
                facts.found.checks.decisions.push(decision);
                facts.questions.push(question.clone());
            }
        }
        Some(Box::new(facts))
    }

    /// Whether the rule names a check whose decision the audit record would have no room for.
    pub(super) fn cannot_ask(&self, rule: &Deferred) -> bool {
        rule.check.is_some() && self.found.checks.decision_of(rule.rule).is_none()
    }
}

impl CallDecision {
    pub(crate) fn has_marks(&self) -> bool {
        self.facts.as_ref().is_some_and(|it| !it.left.is_empty() || !it.tested.is_empty())
    }

    /// Replaces the values of the marks with their hashes under the marks' key.
    pub fn hash_marks(&mut self, key: &ValueKey) {
        let has_marks = self.has_marks();
        let Some(facts) = self.facts.as_mut() else { return };
        if !has_marks {
            return;
        }
        let hashes = |marks: &CallMarks| {
            marks
                .hashed_texts()
                .map(|text| ValueHash(value_hash(key.hashing_key(), MARK, &text)))
                .collect()
        };
        let left = facts.left.iter().map(|marks| LeftMarks {
            rule: marks.rule,
            seconds: marks.expires_seconds,
            hashes: hashes(marks),
        });
        let tested = facts.tested.iter().map(|(rule, test)| TestedMarks {
            rule: *rule,
            is_own: test.is_own,
            hashes: hashes(&test.marks),
        });
        facts.found.marks =
            Some(MarkUse { key: key.stored.id, left: left.collect(), tested: tested.collect() });
    }

    /// Notes a rule that cannot be evaluated, because a restore has lost the marks that it tests.
    pub(crate) fn find_lost_mark(&mut self, lost: &[String]) {
        let Some(facts) = &mut self.facts else { return };
        let is_lost = |marks: &CallMarks| {
            let (_, name) = team_of_set(&marks.name);
            !marks.values.is_empty() && lost.iter().any(|lost| lost == name)
        };
        let test = facts.tested.iter().find(|(_, test)| is_lost(&test.marks));
        facts.lost_mark = test.map(|(rule, _)| *rule);
    }

    /// What the call's rules ask external checks.
    pub fn questions(&self) -> &[CheckQuestion] {
        self.facts.as_ref().map_or(&[], |facts| &facts.questions)
    }

    /// Whether the call is denied in this state, whatever checks and approvers say.
    pub(crate) fn is_denied_in(
        &self,
        state: &State,
        grant: &GrantId,
        resumes: Option<Handle>,
    ) -> bool {
        !self.allows()
            || self.facts.as_ref().is_some_and(|facts| facts.lost_mark.is_some())
            || self
                .matching(state, grant, resumes)
                .iter()
                .any(|rule| rule.ask.is_none() || rule.indeterminate)
    }

    /// Takes one response for each question. A call whose request was decided keeps that request's
    /// rules, so that it uses its approval up, or stays rejected.
    pub fn take_decisions(
        &mut self,
        state: &State,
        grant: GrantId,
        digest: impl FnOnce() -> Option<[u8; 32]>,
        responses: Vec<CheckResponse>,
    ) {
        let Some((facts, controls)) = self.facts.as_mut().zip(self.controls.as_mut()) else {
            return;
        };
        let decided = decided_request(state, state.now(), grant, digest);
        for (decision, response) in facts.found.checks.decisions.iter_mut().zip(responses) {
            response.add_reason_to(&mut facts.reasons);
            let rule = decision.rule;
            let is_decided = decided.is_some_and(|request| request.rules.contains(&rule));
            *decision = CheckDecision { rule, is_decided, ..response.decision };
            // A failure denies, and never asks.
            for open in controls.open.iter_mut().filter(|open| open.rule == rule) {
                open.indeterminate = decision.answer == CheckAnswer::Failed && !decision.passes();
            }
        }
    }
}
