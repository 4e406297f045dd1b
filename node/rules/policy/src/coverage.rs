//! What a policy reads of calls. A rule that reads nothing passes every call, so an auditor's test
//! counts the calls that had each path.

use core::ops::ControlFlow;

use alloc::string::String;
use alloc::vec::Vec;

use crate::compile::{Plan, Policy, RulePlan};
use crate::decide::{Truth, holds_somewhere};
use crate::inputs::CallInputs;
use crate::json::Value;
use crate::model::{Amount, Condition, Operator, Predicate, RuleSubject};
use crate::path::{Found, Path, PathEnd, PathStep, for_each, root};
use crate::place::Directories;
use crate::replay::paths_of;

/// What one entry of `tools` or `hide` reads.
#[derive(Debug, Default)]
pub struct EntryCoverage<'p> {
    /// `*` for the entry of all tools.
    pub tool: &'p str,
    /// Each path once.
    pub paths: Vec<ReadPath<'p>>,
    /// The marks that its rules test.
    pub tested_marks: Vec<&'p str>,
    /// The rows of its limits that count only some calls.
    pub conditional_limits: Vec<u32>,
    /// Whether its calls leave marks, labels or charges, on which later calls depend.
    pub has_effects: bool,
}

/// A path into the arguments.
#[derive(Clone, Copy, Debug)]
pub struct ReadPath<'p>(&'p Path, &'p [PathStep]);

impl<'p> ReadPath<'p> {
    /// The path as it is written. That of a sum ends at its array.
    pub fn text(self) -> &'p str {
        &self.0.text
    }

    /// Whether the arguments have anything at this path.
    pub fn is_in(self, arguments: Value<'_>) -> bool {
        let mut stop_at_value = |end| match end {
            PathEnd::At(Found::Value(_) | Found::Indeterminate) => ControlFlow::Break(()),
            PathEnd::At(Found::Absent) | PathEnd::NoElements => ControlFlow::Continue(()),
        };
        for_each(root(Some(arguments)), &self.0.steps, &mut stop_at_value).is_break()
    }

    /// The values at this path, or the parts of its sum.
    pub fn values(self, arguments: Value<'_>) -> Vec<Value<'_>> {
        let mut values = Vec::new();
        _ = for_each(root(Some(arguments)), &self.0.steps, &mut |end| {
            let PathEnd::At(found) = end else { return ControlFlow::Continue(()) };
            for_each(found, self.1, &mut |part| {
                if let PathEnd::At(Found::Value(value)) = part {
                    values.push(value);
                }
                ControlFlow::Continue(())
            })
        });
        values
    }
}

/// The path of a condition that compares an argument with a bound.
fn bounded_path(condition: &Condition) -> Option<ReadPath<'_>> {
    let is_bound =
        [Operator::Gt, Operator::Gte, Operator::Lt, Operator::Lte].contains(&condition.operator);
    let parts =
        if let Predicate::Amount(test) = &condition.test { &*test.reading.parts } else { &[] };
    (is_bound && condition.seen().is_none() && condition.input_test().is_none())
        .then_some(ReadPath(&condition.path, parts))
}

impl<'p> EntryCoverage<'p> {
    fn of(tool: &'p str, plan: &'p Plan) -> Self {
        let paths = paths_of(plan).filter(|path| !path.steps.is_empty());
        let mut paths = Vec::from_iter(paths.map(|path| ReadPath(path, &[])));
        paths.sort_by_key(|path| path.text());
        paths.dedup_by_key(|path| path.text());
        let tested_marks =
            plan.deferred.iter().filter_map(|rule| match rule.subject.as_deref()? {
                RuleSubject::Mark(mark, _) => Some(&*mark.definition.name),
                RuleSubject::Check(_) => None,
            });
        let has_effects =
            !(plan.marks.is_empty() && plan.labels.is_empty() && plan.limits.is_empty());
        let conditional = plan.limits.iter().filter(|limit| !limit.conditions.is_empty());
        let conditional_limits = conditional.map(|limit| limit.row).collect();
        Self { tool, paths, tested_marks: tested_marks.collect(), conditional_limits, has_effects }
    }
}

impl Policy {
    /// What each entry reads.
    pub fn coverage(&self) -> Vec<EntryCoverage<'_>> {
        let hidden = self.hide.iter().filter(|tool| self.plan(tool).is_none());
        let hidden = hidden.map(|tool| EntryCoverage { tool, ..EntryCoverage::default() });
        let named = self.tools.iter().map(|(tool, plan)| (&**tool, plan));
        let entries = named.chain([("*", &self.star)]);
        entries.map(|(tool, plan)| EntryCoverage::of(tool, plan)).chain(hidden).collect()
    }

    /// The directories that this tool's `path_in` and `not_path_in` conditions list.
    pub fn listed_directories(&self, tool: &str) -> Vec<String> {
        let conditions = self.plans_of(tool).flat_map(Plan::conditions);
        let tests =
            conditions.map(|it| if let Predicate::Not(test) = &it.test { test } else { &it.test });
        let lists =
            tests.filter_map(|it| if let Predicate::PathIn(list) = it { Some(list) } else { None });
        lists.flat_map(Directories::texts).collect()
    }

    /// The tool and the path of each condition that tests a value against this set.
    pub fn tests_of_set(&self, name: &str) -> Vec<(&str, &str)> {
        let entries = self.tools.iter().map(|(tool, plan)| (&**tool, plan));
        let tests = entries.chain([("*", &self.star)]).flat_map(|(tool, plan)| {
            let has_set = |it: &&Condition| {
                it.sets().is_some_and(|all| all.iter().any(|set| set.name == name))
            };
            plan.conditions().filter(has_set).map(move |it| (tool, &*it.path.text))
        });
        tests.collect()
    }

    /// The missing arguments without which a bound of this tool says nothing, such as the amount
    /// of a full refund. A path is left out if the policy tests whether it exists.
    pub fn missing_bounded<'p>(
        &'p self,
        tool: &str,
        arguments: Value<'_>,
        inputs: &CallInputs,
    ) -> Vec<&'p str> {
        let is_expected = |path: &Path| {
            let mut all = self.plans_of(tool).flat_map(Plan::conditions);
            all.any(|it| it.operator == Operator::Exists && it.path.steps == path.steps)
        };
        let missing = |condition: &'p Condition| {
            bounded_path(condition).filter(|path| !path.is_in(arguments) && !is_expected(path.0))
        };
        let could_match = |rule: &&'p RulePlan| {
            rule.conditions.iter().any(|it| missing(it).is_some())
                && rule.conditions.iter().all(|it| {
                    missing(it).is_some()
                        || holds_somewhere(it, Some(arguments), inputs) != Truth::False
                })
        };
        let rules =
            self.plan(tool).into_iter().flat_map(|it| it.deny_if.iter().chain(&it.deferred));
        let conditions = rules.filter(could_match).flat_map(|rule| &rule.conditions);
        conditions.filter_map(missing).map(ReadPath::text).collect()
    }

    /// What the policy treats as this tool's amount: the first argument that a limit adds up, or
    /// else the first that a rule compares with a bound.
    pub fn amount_path(&self, tool: &str) -> Option<ReadPath<'_>> {
        let mut limits = self.plans_of(tool).flat_map(|plan| &plan.limits);
        let added = limits.find_map(|limit| match &limit.amount {
            Amount::From(path) => Some(ReadPath(path, &[])),
            Amount::Read(path, reading) => Some(ReadPath(path, &reading.parts)),
            Amount::Fixed(_) | Amount::Bytes(_) => None,
        });
        added.or_else(|| self.plans_of(tool).flat_map(Plan::conditions).find_map(bounded_path))
    }
}
