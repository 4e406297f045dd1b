//! Which facts about the caller and the time a policy reads for a call.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use crate::compile::Policy;
use crate::inputs::{CallInputs, CallerClaims, LocalTime};
use crate::json::{Kind, Value};
use crate::model::{Condition, Input};

/// The inputs that the rules of one tool read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NeededInputs<'p> {
    pub groups: bool,
    /// The names of top-level claims.
    pub claims: BTreeSet<&'p str>,
    pub time: bool,
}

impl Policy {
    /// Whether any rule reads the caller or the time.
    pub fn reads_inputs(&self) -> bool {
        self.needs.inputs
    }

    /// Whether any rule reads a claim.
    pub fn reads_claims(&self) -> bool {
        let conditions = self.plans().flat_map(|plan| plan.conditions());
        let mut tests = conditions.filter_map(Condition::input_test);
        tests.any(|test| test.input.claim().is_some())
    }

    /// The inputs that the rules for a tool read, besides the name.
    pub fn needed_inputs(&self, tool: &str) -> NeededInputs<'_> {
        let mut needed = NeededInputs::default();
        for test in self.conditions_of(tool).filter_map(Condition::input_test) {
            needed.groups |= test.input.is_groups();
            needed.time |= matches!(test.input, Input::Weekday | Input::TimeOfDay);
            needed.claims.extend(test.input.claim());
        }
        needed
    }

    /// A small subset of the caller's groups for which every condition has the same result on this
    /// call as for all of them.
    pub fn relevant_groups(
        &self,
        tool: &str,
        arguments: Option<Value<'_>>,
        groups: &[String],
    ) -> Vec<String> {
        let mut relevant = BTreeSet::new();
        for condition in self.conditions_of(tool) {
            if let Some(test) = condition.input_test() {
                test.add_deciding_groups(arguments, &condition.path, groups, &mut relevant);
            }
        }
        relevant.into_iter().map(String::from).collect()
    }

    /// The time in the policy's zone, for microseconds since the Unix epoch. `None` if the policy
    /// has no zone, or this build does not know it.
    pub fn local_time(&self, micros: u64) -> Option<LocalTime> {
        LocalTime::at(micros, self.time_zone.as_ref()?)
    }

    /// Reads the fields `user`, `time` and `checks` of a call that is evaluated offline. A policy
    /// without rules on the caller or the time ignores the first two.
    pub fn given_inputs(&self, call: Value<'_>) -> Result<CallInputs, &'static str> {
        let decisions = call.get("checks").into_iter().flat_map(Value::entries);
        let decisions =
            decisions.map(|(name, allows)| Some((name.as_str()?.into_owned(), allows.as_bool()?)));
        let decisions = decisions
            .collect::<Option<_>>()
            .ok_or("each decision in `checks` must be `true` or `false`")?;
        if !self.reads_inputs() {
            return Ok(CallInputs { decisions, ..CallInputs::default() });
        }
        let mut inputs = CallInputs { decisions, ..given_user(call.get("user"))? };
        if let Some(time) = call.get("time") {
            let time = time.as_str().and_then(|text| LocalTime::parse(&text));
            let time = time.ok_or("`time` must be a time such as `2026-03-30T09:00:00Z`")?;
            inputs.time = self.local_time(time.micros());
        }
        Ok(inputs)
    }

    fn conditions_of(&self, tool: &str) -> impl Iterator<Item = &Condition> {
        let plans = self.plan(tool).into_iter().chain([&self.star]);
        plans.flat_map(|plan| plan.conditions())
    }
}

fn given_user(user: Option<Value<'_>>) -> Result<CallInputs, &'static str> {
    const FORM: &str = "`user` must be an object with any of `name` (a string), `groups` (an array \
                        of strings) and `claims` (an object)";
    let mut inputs = CallInputs::default();
    if user.is_some_and(|user| user.kind() != Kind::Object) {
        return Err(FORM);
    }
    let text = |value: Value<'_>| value.as_str().map(String::from).ok_or(FORM);
    for (key, value) in user.into_iter().flat_map(Value::entries) {
        if key.is_str("name") {
            inputs.name = Some(text(value)?);
        } else if key.is_str("groups") && value.kind() == Kind::Array {
            inputs.groups = Some(value.elements().map(text).collect::<Result<_, _>>()?);
        } else if key.is_str("claims") {
            inputs.claims = Some(CallerClaims::parse(value.raw().into()).ok_or(FORM)?);
        } else {
            return Err(FORM);
        }
    }
    Ok(inputs)
}
