//! The usage of one grant at one instant, for tests of policies that make several calls.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_policy::json::Value;
use tollbook_policy::{
    CallInputs, CallMarks, CallerUsage, Explanation, LimitCause, LimitRow, Permit, Pin, Policy,
    Scope, SetDefinition, Verdict, Window,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    pub(crate) inputs: CallInputs,
    used: BTreeMap<(Scope, Window, String), u64>,
    seen: BTreeMap<String, u64>,
    known: BTreeSet<(String, String)>,
    marks: BTreeSet<String>,
}

impl CallerUsage for Counters {
    fn inputs(&self) -> &CallInputs {
        &self.inputs
    }

    fn used(&self, limit: &LimitRow) -> u64 {
        self.used.get(&(limit.scope, limit.window, limit.counter.clone())).copied().unwrap_or(0)
    }

    fn seen(&self, label: &str) -> u64 {
        self.seen.get(label).copied().unwrap_or(0)
    }

    fn is_known(&self, set: &SetDefinition, value: &str) -> bool {
        self.known.contains(&(set.name.clone(), value.to_owned()))
    }

    fn has_mark(&self, text: &str) -> bool {
        self.marks.contains(text)
    }
}

impl Counters {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) fn add_seen(&mut self, label: String, bytes: u64) {
        let sum = self.seen.entry(label).or_default();
        *sum = sum.saturating_add(bytes);
    }

    /// Returns false if the value is not of the set's kind.
    pub(crate) fn add_known(&mut self, set: &SetDefinition, value: &str) -> bool {
        let normal = set.kind.normalize(value);
        normal.map(|normal| self.known.insert((set.name.clone(), normal))).is_some()
    }

    /// Applies all of a permit's charges, or returns the limit that denies.
    pub(crate) fn charge(
        &mut self,
        policy: &Policy,
        permit: &Permit,
    ) -> Result<(), (u32, LimitCause)> {
        let mut totals = BTreeMap::new();
        for charge in permit.charges() {
            let limit = &policy.limits()[charge.limit as usize];
            let amount = charge.amount.ok_or((charge.limit, LimitCause::Amount))?;
            let total = self.used(limit).checked_add(amount).filter(|total| *total <= limit.max);
            let key = (limit.scope, limit.window, limit.counter.clone());
            totals.insert(key, total.ok_or((charge.limit, LimitCause::Spent))?);
        }
        self.used.append(&mut totals);
        Ok(())
    }

    /// Decides a call, and counts it if it passes.
    pub(crate) fn admit(
        &mut self,
        policy: &Policy,
        tool: &str,
        arguments: Option<Value<'_>>,
        pin: Pin<'_>,
    ) -> Result<(), Explanation> {
        if let Some(denial) = policy.denial(tool, arguments, pin, self) {
            return Err(denial);
        }
        let Verdict::Allow(permit) = policy.decide_with(tool, arguments, pin, &self.inputs) else {
            panic!("a call without a denial is permitted");
        };
        self.charge(policy, &permit).expect("no limit has denied it");
        self.marks.extend(permit.marks().iter().flat_map(CallMarks::hashed_texts));
        for label in policy.inspection(Some(tool)).labels() {
            self.add_seen(label.into(), 1);
        }
        Ok(())
    }
}
