//! Says why a rule denies a call, where the rule's own message would mislead: an argument is
//! missing, has the wrong type, or is another spelling of a listed value. The text names no value
//! of the call, so the audit log can have it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::compile::{Policy, RulePlan};
use crate::inputs::CallInputs;
use crate::json::{Kind, Value};
use crate::model::{Condition, Predicate};
use crate::trace::{IndeterminateReason, Over, TracedValue, look};

impl Policy {
    /// `None` if the rule in this row denies for a plain match, or is a `sql` or `shell` condition,
    /// which has an objection.
    pub fn denial_reason(
        &self,
        row: u32,
        tool: &str,
        arguments: Option<Value<'_>>,
        inputs: &CallInputs,
    ) -> Option<String> {
        let plans = || self.plans_of(tool);
        let is_in = |rule: &&RulePlan| (rule.row..).take(rule.conditions.len()).any(|it| it == row);
        let own = |rule: &'_ RulePlan| (row - rule.row) as usize;
        let of_limits = plans().flat_map(|plan| &plan.limits).flat_map(|limit| &limit.conditions);
        let mut required = Vec::from_iter(of_limits.filter(|it| it.0 == row).map(|it| &it.1));
        if let Some(rule) = plans().flat_map(|plan| &plan.require).find(is_in) {
            required.extend(rule.conditions.get(own(rule)));
        }
        let reason = |condition, over| self.reason_of(condition, row, over, arguments, inputs);
        if let Some(condition) = required.first() {
            return reason(condition, Over::All);
        }
        // A `deny_if` rule is named by its first indeterminate condition, or else by its first.
        let rule =
            plans().flat_map(|plan| plan.deny_if.iter().chain(&plan.deferred)).find(is_in)?;
        rule.conditions.iter().skip(own(rule)).find_map(|condition| reason(condition, Over::Any))
    }

    fn reason_of(
        &self,
        condition: &Condition,
        row: u32,
        over: Over,
        arguments: Option<Value<'_>>,
        inputs: &CallInputs,
    ) -> Option<String> {
        // Evaluating these again is costly, and they take any type or have an objection.
        if matches!(condition.test, Predicate::Has(_) | Predicate::Parsed(_)) {
            return None;
        }
        let row = self.rules().get(row as usize)?;
        let traced = look(row, condition, over, arguments, true, inputs);
        let path = traced.path;
        match (traced.why, traced.seen, needed_type(condition)) {
            (
                Some(IndeterminateReason::WrongType | IndeterminateReason::NotAmount),
                TracedValue::Value(value),
                needed,
            ) if !needed.contains(&value.kind()) && !needed.is_empty() => {
                let needed = Vec::from_iter(needed.iter().map(|kind| kind.name())).join(" or ");
                Some(format!("`{path}` is {}, but the rule needs {needed}", value.kind().name()))
            }
            (Some(why), ..) => Some(format!("`{path}` cannot be evaluated: {}", why.text())),
            (None, TracedValue::Absent, _) if over == Over::All => {
                Some(format!("`{path}` is missing"))
            }
            (None, ..) => traced.objection.map(|objection| format!("`{path}`: {objection}")),
        }
    }
}

/// The types that a condition can evaluate. Empty if that is not simple to say.
fn needed_type(condition: &Condition) -> Vec<Kind> {
    let test = if let Predicate::Not(test) = &condition.test { test } else { &condition.test };
    match test {
        Predicate::Equals(constant) => [constant.kind()].into(),
        Predicate::MemberOf(members) => members.kinds(),
        Predicate::Greater(_) | Predicate::Less(_) | Predicate::Integer(_) => [Kind::Number].into(),
        Predicate::Matches(_) | Predicate::PathIn(_) | Predicate::UrlIn(_) => [Kind::String].into(),
        Predicate::Contains(constant) if constant.kind() == Kind::String => {
            [Kind::String, Kind::Array].into()
        }
        Predicate::Contains(_) => [Kind::Array].into(),
        Predicate::Amount(test) if test.reading.is_string && test.reading.parts.is_empty() => {
            [Kind::String].into()
        }
        Predicate::Amount(_)
        | Predicate::Exists(_)
        | Predicate::Has(_)
        | Predicate::Input(_)
        | Predicate::Not(_)
        | Predicate::NotKnown(_)
        | Predicate::Parsed(_)
        | Predicate::Seen(_) => Vec::new(),
    }
}
