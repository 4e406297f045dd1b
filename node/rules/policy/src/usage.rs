//! Explains the part of a decision that depends on earlier calls, for traces. Nothing is counted
//! here: the state machine does that.

use alloc::string::String;

use crate::compile::{LimitRow, Policy};
use crate::explain::{Explanation, LimitCause};
use crate::inputs::CallInputs;
use crate::json::Value;
use crate::known::{SetDefinition, TestedValue, ValueTest};
use crate::marks::CallMarks;
use crate::verdict::{Charge, Deferred, Permit, Pin, Verdict};

/// The caller of a call, and what earlier calls have left.
pub trait CallerUsage {
    /// The caller and the time.
    fn inputs(&self) -> &CallInputs;
    /// The current value of a limit's counter.
    fn used(&self, limit: &LimitRow) -> u64;
    /// The bytes that the owner has received under a label.
    fn seen(&self, label: &str) -> u64;
    /// Whether a set has this value, which is in its normal form.
    fn is_known(&self, set: &SetDefinition, value: &str) -> bool;
    /// Whether an earlier call has left the mark with this text.
    fn has_mark(&self, text: &str) -> bool;
}

/// The first call of this caller.
impl CallerUsage for CallInputs {
    fn inputs(&self) -> &CallInputs {
        self
    }

    fn used(&self, _: &LimitRow) -> u64 {
        0
    }

    fn seen(&self, _: &str) -> u64 {
        0
    }

    fn is_known(&self, _: &SetDefinition, _: &str) -> bool {
        false
    }

    fn has_mark(&self, _: &str) -> bool {
        false
    }
}

impl dyn CallerUsage + '_ {
    /// The first tested value that no set has.
    pub(crate) fn first_unknown<'t>(&self, test: &'t ValueTest) -> Option<&'t TestedValue> {
        test.unknown(|set, value| self.is_known(set, value)).next()
    }

    /// The deferred rule that stops a permitted call. No approvals are granted here, and none is
    /// requested for a call that a limit would deny in every window.
    pub(crate) fn stopped_by<'p>(
        &self,
        policy: &Policy,
        permit: &'p Permit,
    ) -> Option<&'p Deferred> {
        let exceeds = |limit: u32| {
            let charge = permit.charges().iter().find(|charge| charge.limit == limit);
            let both = policy.limits().get(limit as usize).zip(charge);
            both.is_some_and(|(row, charge)| {
                self.denies(row, charge.amount) == Some(LimitCause::Spent)
            })
        };
        let matches =
            |rule: &&Deferred| self.matches(rule, permit.marks()) && rule.limit.is_none_or(exceeds);
        let asks = |rule: &&Deferred| {
            rule.ask.is_some() && !rule.indeterminate && !self.lacks_decision(rule)
        };
        let denies_anyway = |charge: &Charge| {
            let row = policy.limits().get(charge.limit as usize);
            row.is_some_and(|row| charge.amount.is_none_or(|amount| amount > row.max && !row.asks))
        };
        let first = permit.deferred().iter().filter(matches).min_by_key(asks);
        first.filter(|rule| !(asks(rule) && permit.charges().iter().any(denies_anyway)))
    }

    /// Whether a rule matches, apart from its limit. `left` has the call's own marks.
    pub(crate) fn matches(&self, rule: &Deferred, left: &[CallMarks]) -> bool {
        let is_marked = |text: String| {
            let own = left.iter().flat_map(CallMarks::hashed_texts);
            self.has_mark(&text) || own.filter(|it| *it == text).count() > 1
        };
        rule.seen.iter().all(|(label, least)| self.seen(label) >= *least)
            && rule.values.as_ref().is_none_or(|test| self.first_unknown(test).is_some())
            && rule.marked.as_ref().is_none_or(|test| test.marks.hashed_texts().any(is_marked))
            && rule
                .check
                .as_ref()
                .is_none_or(|it| self.inputs().decision_of(&it.check) != Some(true))
    }

    fn lacks_decision(&self, rule: &Deferred) -> bool {
        rule.check.as_ref().is_some_and(|it| self.inputs().decision_of(&it.check).is_none())
    }

    /// Why a limit would deny this amount.
    pub(crate) fn denies(&self, row: &LimitRow, amount: Option<u64>) -> Option<LimitCause> {
        let Some(amount) = amount else {
            return Some(LimitCause::Amount);
        };
        let total = self.used(row).checked_add(amount);
        total.is_none_or(|total| total > row.max).then_some(LimitCause::Spent)
    }

    /// The first limit that would deny a permitted call, and why.
    pub(crate) fn denying_limit(
        &self,
        policy: &Policy,
        permit: &Permit,
    ) -> Option<(u32, LimitCause)> {
        permit.charges().iter().find_map(|charge| {
            let row = policy.limits().get(charge.limit as usize)?;
            Some((charge.limit, self.denies(row, charge.amount)?))
        })
    }
}

impl Policy {
    /// Why a call would be denied after this usage, if it would.
    pub fn denial(
        &self,
        tool: &str,
        arguments: Option<Value<'_>>,
        pin: Pin<'_>,
        usage: &dyn CallerUsage,
    ) -> Option<Explanation> {
        if let Some(lock) = self.auto_locks().iter().find(|rule| rule.names(tool)) {
            let rule = lock.name();
            return Some(Explanation {
                pointer: Some(rule.clone()),
                rule,
                reason: Some("locked"),
                message: None,
            });
        }
        let permit = match self.decide_with(tool, arguments, pin, usage.inputs()) {
            Verdict::Allow(permit) => permit,
            Verdict::Deny(cause) => return Some(self.explain_call(cause, tool, arguments, pin)),
        };
        let Some(rule) = usage.stopped_by(self, &permit) else {
            let (limit, cause) = usage.denying_limit(self, &permit)?;
            return Some(self.explain_limit(limit, cause));
        };
        let denied = self.explain(rule.cause(), tool);
        let reason = if usage.lacks_decision(rule) {
            Some("check_failed")
        } else {
            denied.reason.or_else(|| rule.ask.map(|_| "ask"))
        };
        Some(Explanation { reason, ..denied })
    }
}
