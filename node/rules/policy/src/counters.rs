//! In-memory quota counters of one grant, for testing a policy offline. A node's real counters are
//! in the replicated state.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use crate::auto_lock::{AutoLock, DenialWindows};
use crate::compile::{LimitRow, Policy};
use crate::explain::{Explanation, LimitCause};
use crate::inputs::CallInputs;
use crate::json::Value;
use crate::known::{SetDefinition, TestedValue, ValueTest};
use crate::marks::CallMarks;
use crate::model::{Scope, Window};
use crate::verdict::{Cause, Charge, Deferred, Permit, Pin, Verdict};

/// The usage so far, for one grant, server and owner, at a fixed point in time.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    /// The caller and the time of the next call.
    pub inputs: CallInputs,
    used: BTreeMap<(Scope, Window, String), u64>,
    seen: BTreeMap<String, u64>,
    /// The values of each set, in their normal form.
    known: BTreeMap<String, BTreeSet<String>>,
    /// The texts of the marks that earlier calls have left.
    marks: BTreeSet<String>,
    denials: DenialWindows,
    /// The rule of `auto_lock` that has locked the grant.
    locked_by: Option<String>,
}

impl Counters {
    /// All counters at zero.
    pub fn new() -> Self {
        Self::default()
    }

    /// The bytes that the owner has received under a label.
    pub fn seen(&self, label: &str) -> u64 {
        self.seen.get(label).copied().unwrap_or(0)
    }

    /// Adds to a label's counter.
    pub fn add_seen(&mut self, label: String, bytes: u64) {
        let sum = self.seen.entry(label).or_default();
        *sum = sum.saturating_add(bytes);
    }

    /// Adds a value to a set. Returns false if the value is not of the set's kind.
    pub fn add_known(&mut self, set: &SetDefinition, value: &str) -> bool {
        let values = self.known.entry(set.name.clone()).or_default();
        set.kind.normalize(value).map(|normal| values.insert(normal)).is_some()
    }

    /// The first tested value that no set has.
    pub(crate) fn first_unknown<'t>(&self, test: &'t ValueTest) -> Option<&'t TestedValue> {
        let has = |set: &SetDefinition, value: &str| {
            self.known.get(&set.name).is_some_and(|all| all.contains(value))
        };
        test.unknown(has).next()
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
                self.with(row, charge.amount) == Err(LimitCause::Spent)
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
            self.marks.contains(&text) || own.filter(|it| *it == text).count() > 1
        };
        rule.seen.iter().all(|(label, least)| self.seen(label) >= *least)
            && rule.values.as_ref().is_none_or(|test| self.first_unknown(test).is_some())
            && rule.marked.as_ref().is_none_or(|test| test.marks.hashed_texts().any(is_marked))
            && rule.check.as_ref().is_none_or(|it| self.inputs.decision_of(&it.check) != Some(true))
    }

    fn lacks_decision(&self, rule: &Deferred) -> bool {
        rule.check.as_ref().is_some_and(|it| self.inputs.decision_of(&it.check).is_none())
    }

    /// Decides a call, and counts it if it passes.
    pub fn admit(
        &mut self,
        policy: &Policy,
        tool: &str,
        arguments: Option<Value<'_>>,
        pin: Pin<'_>,
    ) -> Result<(), Explanation> {
        let set_off = policy.auto_locks().iter().find(|rule| rule.names(tool));
        self.locked_by = self.locked_by.take().or_else(|| set_off.map(AutoLock::name));
        if let Some(rule) = self.locked_by.clone() {
            return Err(Explanation {
                pointer: Some(rule.clone()),
                rule,
                reason: Some("locked"),
                message: None,
            });
        }
        let permit = match policy.decide_with(tool, arguments, pin, &self.inputs) {
            Verdict::Allow(permit) => permit,
            Verdict::Deny(cause) => {
                if !matches!(cause, Cause::Pin { .. } | Cause::Schema { misfit: None, .. }) {
                    self.count_denial(policy);
                }
                return Err(policy.explain_call(cause, tool, arguments, pin));
            }
        };
        if let Some(rule) = self.stopped_by(policy, &permit) {
            if self.lacks_decision(rule) {
                return Err(Explanation {
                    reason: Some("check_failed"),
                    ..policy.explain(rule.cause(), tool)
                });
            }
            if rule.ask.is_none() || rule.indeterminate {
                self.count_denial(policy);
            }
            let denied = policy.explain(rule.cause(), tool);
            return Err(Explanation {
                reason: denied.reason.or_else(|| rule.ask.map(|_| "ask")),
                ..denied
            });
        }
        self.charge(policy, &permit)
            .map_err(|(limit, cause)| policy.explain_limit(limit, cause))?;
        self.marks.extend(permit.marks().iter().flat_map(CallMarks::hashed_texts));
        for label in policy.inspection(Some(tool)).labels() {
            self.add_seen(label.into(), 1);
        }
        Ok(())
    }

    fn count_denial(&mut self, policy: &Policy) {
        let reached = self.denials.count(policy.auto_locks(), 0);
        self.locked_by = reached.first().map(|rule| rule.name());
    }

    /// The current value of a limit's counter.
    pub fn used(&self, row: &LimitRow) -> u64 {
        let key = (row.scope, row.window, row.counter.clone());
        self.used.get(&key).copied().unwrap_or(0)
    }

    /// The value of a limit's counter after charging `amount`, or why the limit denies.
    pub(crate) fn with(&self, row: &LimitRow, amount: Option<u64>) -> Result<u64, LimitCause> {
        let amount = amount.ok_or(LimitCause::Amount)?;
        let total = self.used(row).checked_add(amount);
        total.filter(|total| *total <= row.max).ok_or(LimitCause::Spent)
    }

    /// Applies all of the permit's charges, or none. The error is the denying limit and the cause.
    ///
    /// # Panics
    /// If the permit comes from another policy.
    pub fn charge(&mut self, policy: &Policy, permit: &Permit) -> Result<(), (u32, LimitCause)> {
        // No call charges one counter twice: validation rejects such a policy.
        let mut totals = BTreeMap::new();
        for charge in permit.charges() {
            let index = charge.limit as usize;
            let row = policy.limits().get(index).expect("a permit is used with its own policy");
            let total = self.with(row, charge.amount);
            let key = (row.scope, row.window, row.counter.clone());
            totals.insert(key, total.map_err(|cause| (charge.limit, cause))?);
        }
        self.used.append(&mut totals);
        Ok(())
    }
}
