//! Describes a denial in words, matching what the audit log records.

use alloc::borrow::ToOwned as _;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::ControlFlow;

use crate::compile::{Policy, RulePlan};
use crate::decide::{is_oversized, matching_elements, or_empty, steps_in_element};
use crate::finding::escaped;
use crate::inputs::CallInputs;
use crate::json::Value;
use crate::limits::MARKS_PER_CALL;
use crate::limits::{PARSED_BYTES, PARSED_VALUES};
use crate::model::Condition;
use crate::parsed::ParsedTest;
use crate::path::{Found, Path, PathStep, read};
use crate::path::{PathEnd, for_each};
use crate::verdict::{Cause, Pin, Verdict};

/// The most arguments that a hint names, and the most characters of each.
const HINTED_MAX: usize = 16;
const HINTED_CHARS_MAX: usize = 64;
const HELD: &str = "This tool is new or has changed. A person has to look at it first.";
const NO_SCHEMA: &str = "The tool has no accepted schema that its arguments can be checked by.";

/// Why a call is denied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The rule's human-readable name.
    pub rule: String,
    /// A JSON pointer (RFC 6901) into the policy; `None` if no single place in it is the cause.
    pub pointer: Option<String>,
    /// A word such as `indeterminate` or `limit`; none for a plain match.
    pub reason: Option<&'static str>,
    /// The policy's `on_deny`.
    pub message: Option<String>,
}

/// Why a limit denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitCause {
    /// The amount to charge could not be read.
    Amount,
    /// Only in a trace: one of its conditions cannot be evaluated.
    Condition,
    /// The amount would take the counter over its `max`.
    Spent,
}

impl Policy {
    /// Why a call of `tool` was denied.
    ///
    /// # Panics
    /// If the cause comes from another policy.
    pub fn explain(&self, cause: Cause, tool: &str) -> Explanation {
        self.explain_call(cause, tool, None, Pin::Free(None))
    }

    /// Like [`Self::explain`], but names the location in the arguments that violates a schema. That
    /// message is for the caller only: audit records use [`crate::Misfit::recorded_message`].
    ///
    /// # Panics
    /// If the cause comes from another policy.
    pub fn explain_call(
        &self,
        cause: Cause,
        tool: &str,
        arguments: Option<Value<'_>>,
        pin: Pin<'_>,
    ) -> Explanation {
        let place = |rule: &str, pointer: &str| Explanation {
            rule: rule.to_owned(),
            pointer: Some(pointer.to_owned()),
            reason: None,
            message: None,
        };
        match cause {
            Cause::Default | Cause::Method { listed: false } => place("/default", "/default"),
            // The rule names the tool. The pointer has no index, because records do not store one.
            Cause::Hidden => place(&format!("/hide/{tool}"), "/hide"),
            Cause::Method { listed: true } => place("/methods/deny", "/methods/deny"),
            Cause::NoPolicy => without_policy(),
            Cause::Pin { changed } => Explanation {
                rule: format!("/pin/{tool}"),
                pointer: None,
                reason: Some(if changed { "changed" } else { "new" }),
                message: Some(HELD.into()),
            },
            Cause::Schema { rule, misfit } => {
                let indeterminate = misfit.is_some_and(|misfit| misfit.indeterminate);
                let row = self.explain(Cause::Rule { rule, indeterminate }, tool);
                let (reason, message) = match misfit {
                    Some(misfit) => (row.reason, misfit.message(pin.schema(), or_empty(arguments))),
                    None => (Some("no_schema"), NO_SCHEMA.into()),
                };
                Explanation { reason, message: Some(message), ..row }
            }
            Cause::Rule { rule, indeterminate } => {
                let row = self.rules().get(rule as usize).expect("a cause names a row of its own");
                Explanation {
                    rule: row.rule.clone(),
                    pointer: Some(row.pointer.clone()),
                    reason: indeterminate.then_some("indeterminate"),
                    message: row.message.clone(),
                }
            }
        }
    }

    /// Names the arguments that a denied call must drop or add, if that is why a rule
    /// denies it. The text has keys of the call, so it is for the caller only.
    pub fn argument_hint(
        &self,
        cause: Cause,
        tool: &str,
        arguments: Option<Value<'_>>,
    ) -> Option<String> {
        let Cause::Rule { rule, .. } = cause else {
            return None;
        };
        let own = self.plan(tool);
        if let Some(only) = own.and_then(|plan| plan.only.as_ref()).filter(|only| only.row == rule)
        {
            let keys = arguments?.entries().filter_map(|(key, _)| key.as_str());
            let extra = keys.filter(|key| only.keys.iter().all(|allowed| **allowed != **key));
            let extra = extra
                .take(HINTED_MAX)
                .map(|key| format!("`{}`", key.chars().take(HINTED_CHARS_MAX).collect::<String>()));
            return Some(format!(
                "Leave out these arguments: {}.",
                Vec::from_iter(extra).join(", ")
            ));
        }
        let mut marks = self.plans_of(tool).flat_map(|plan| &plan.marks);
        if marks.any(|(row, mark)| *row == rule && mark.is_too_long(arguments)) {
            return Some(format!("A call can have at most {MARKS_PER_CALL} items; split it."));
        }
        let rules = self.plans_of(tool).flat_map(|plan| &plan.require);
        let limits = self.plans_of(tool).flat_map(|plan| &plan.limits);
        let of_limits = limits.flat_map(|limit| &limit.conditions).map(|(row, it)| (*row, it));
        let conditions = rules.flat_map(|plan| (plan.row..).zip(&plan.conditions)).chain(of_limits);
        let is_missing = |path: &Path| {
            !path.has_every() && matches!(read(arguments, &path.steps), Found::Absent)
        };
        let path = &conditions.into_iter().find(|(row, _)| *row == rule)?.1.path;
        let name = path.text.strip_prefix("args.")?;
        if !is_missing(path) {
            return None;
        }
        Some(format!("The argument `{name}` is missing."))
    }

    /// The offending part of a SQL statement or shell command, for each row of [`Self::rules`] that
    /// denies the call or may still do so. The texts quote the call, so they are for its caller.
    #[inline]
    pub fn objections(
        &self,
        verdict: &Verdict,
        tool: &str,
        arguments: Option<Value<'_>>,
        inputs: &CallInputs,
    ) -> Vec<(u32, String)> {
        if !self.has_objections() {
            return Vec::new();
        }
        let of_row = |row| Some((row, self.objection(row, tool, arguments, inputs)?));
        match verdict {
            Verdict::Allow(permit) => {
                permit.deferred().iter().filter_map(|it| of_row(it.rule)).collect()
            }
            Verdict::Deny(Cause::Rule { rule, .. }) => Vec::from_iter(of_row(*rule)),
            Verdict::Deny(_) => Vec::new(),
        }
    }

    pub(crate) fn has_objections(&self) -> bool {
        self.needs.parsers
    }

    pub(crate) fn objection(
        &self,
        row: u32,
        tool: &str,
        arguments: Option<Value<'_>>,
        inputs: &CallInputs,
    ) -> Option<String> {
        let plans = self.plan(tool).into_iter().chain([&self.star]);
        let index = |rule: &RulePlan| {
            let index = row.checked_sub(rule.row)? as usize;
            (index < rule.conditions.len()).then_some(index)
        };
        for rule in plans.clone().flat_map(|plan| &plan.require) {
            if let Some(index) = index(rule) {
                return objection_of(rule, rule.conditions.get(index)?, arguments, inputs);
            }
        }
        // A `deny_if` rule is named by one condition, but all of them have matched.
        let mut rules = plans.flat_map(|plan| plan.deny_if.iter().chain(&plan.deferred));
        let rule = rules.find(|rule| index(rule).is_some())?;
        rule.conditions
            .iter()
            .find_map(|condition| objection_of(rule, condition, arguments, inputs))
    }

    /// Why the limit of row `limit` denied a call.
    ///
    /// # Panics
    /// If the row belongs to another policy.
    pub fn explain_limit(&self, limit: u32, cause: LimitCause) -> Explanation {
        let row = self.limits().get(limit as usize).expect("a charge names a row of its own");
        Explanation {
            rule: row.rule.clone(),
            pointer: Some(row.pointer.clone()),
            reason: Some(match cause {
                LimitCause::Amount => "amount",
                LimitCause::Condition => "indeterminate",
                LimitCause::Spent => "limit",
            }),
            message: row.message.clone(),
        }
    }
}

fn objection_of(
    rule: &RulePlan,
    condition: &Condition,
    arguments: Option<Value<'_>>,
    inputs: &CallInputs,
) -> Option<String> {
    let test = condition.parsed()?;
    if is_oversized(condition, arguments) {
        return Some(format!(
            "one call can have at most {PARSED_VALUES} statements or commands, of {} KiB together",
            PARSED_BYTES >> 10
        ));
    }
    let Some(steps) = steps_in_element(rule, condition) else {
        return first_objection(
            test,
            Found::Value(or_empty(arguments)),
            &condition.path.steps,
            inputs,
        );
    };
    let mut first = None;
    matching_elements(rule, arguments, inputs, &mut |element, _| {
        first = first.take().or_else(|| first_objection(test, element, steps, inputs));
    });
    first
}

/// The objection to the first value at a path that has one, without control characters.
pub(crate) fn first_objection(
    test: &ParsedTest,
    from: Found<'_>,
    steps: &[PathStep],
    inputs: &CallInputs,
) -> Option<String> {
    let mut first = None;
    _ = for_each(from, steps, &mut |end| {
        if let PathEnd::At(Found::Value(value)) = end
            && let Err(objection) = test.check(value, inputs.edition)
        {
            first = Some(escaped(&objection.message));
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    });
    first
}

/// The explanation for a grant without a policy, which is denied everything.
pub fn without_policy() -> Explanation {
    Explanation {
        rule: "/default".to_owned(),
        pointer: None,
        reason: Some("no_policy"),
        message: None,
    }
}
