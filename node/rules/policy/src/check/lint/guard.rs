//! Evaluates all rules of a tool on a sample string, for the pattern warnings.

use alloc::borrow::ToOwned as _;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::Cell;
use core::fmt::Write as _;

use super::domain::{asked, is_cheap};
use super::{LintedTool, Placed, conditions};
use crate::json::{Json, ProfileLimits, parse_syntax};
use crate::model::{Condition, Predicate, Rule};
use crate::path::Path;

/// The most conditions on one path; with more, no samples are tried.
const CONDITIONS_MAX: usize = 64;
/// The budget of condition evaluations for one pattern, across all samples.
const EVALUATED_MAX: usize = 8_192;

/// The rules of a tool that test one path.
pub(super) struct Guard<'d> {
    require: Vec<&'d Predicate>,
    /// The `deny_if` rules that test no other path.
    deny_if: Vec<Vec<&'d Predicate>>,
    /// The number of condition evaluations so far.
    evaluated: Cell<usize>,
}

impl<'d> Guard<'d> {
    /// Returns `None` if the conditions are too many or too expensive to try samples on.
    pub(super) fn of(entry: &LintedTool<'d>, path: &Path) -> Option<Self> {
        let is_here = |condition: &&'d Condition| condition.path.steps == path.steps;
        let tests = |rule: &'d Rule| rule.conditions.iter().map(|condition| &condition.test);
        let all = entry.require.iter().flat_map(|rule| &rule.read.conditions);
        let require: Vec<&Predicate> = all.filter(is_here).map(|one| &one.test).collect();
        let deny_if: Vec<Vec<&Predicate>> = entry
            .deny_if
            .iter()
            .filter(|rule| rule.read.conditions.iter().all(|one| is_here(&one)))
            .map(|rule| tests(rule.read).collect())
            .collect();
        let count = require.len() + deny_if.iter().map(Vec::len).sum::<usize>();
        let mut tests = require.iter().chain(deny_if.iter().flatten());
        let cheap = tests.all(|test| is_cheap(test));
        (cheap && count <= CONDITIONS_MAX).then_some(Self {
            require,
            deny_if,
            evaluated: Cell::new(0),
        })
    }

    /// Whether the text passes all rules that test only this path.
    pub(super) fn passes(&self, text: &str) -> bool {
        let Some(json) = string(text) else {
            return false;
        };
        if !self.may_evaluate() {
            return false;
        }
        let value = json.root();
        let all = |test: &&Predicate| asked(test, value) == Some(true);
        self.require.iter().all(all) && !self.denies_json(&json)
    }

    /// Whether a `deny_if` that tests only this path denies the text.
    pub(super) fn denies(&self, text: &str) -> bool {
        string(text).is_none_or(|json| !self.may_evaluate() || self.denies_json(&json))
    }

    /// Charges the budget as if every condition were evaluated. Returns false once it is spent.
    fn may_evaluate(&self) -> bool {
        let all = self.require.len() + self.deny_if.iter().map(Vec::len).sum::<usize>();
        let evaluated = self.evaluated.get() + all;
        self.evaluated.set(evaluated);
        evaluated <= EVALUATED_MAX
    }

    /// The number of condition evaluations so far.
    pub(super) fn evaluated(&self) -> usize {
        self.evaluated.get()
    }

    fn denies_json(&self, json: &Json) -> bool {
        let not_false = |test: &&Predicate| asked(test, json.root()) != Some(false);
        self.deny_if.iter().any(|rule| rule.iter().all(not_false))
    }

    /// Whether the path has at most one condition in `require`.
    pub(super) fn is_alone(&self) -> bool {
        self.require.len() <= 1
    }
}

/// A condition, and its role in a decision.
#[derive(Clone, Copy)]
pub(super) struct GuardCondition<'d> {
    pub(super) condition: Placed<'d, Condition>,
    pub(super) in_require: bool,
    /// Whether this is its rule's only condition.
    pub(super) is_alone: bool,
}

/// All conditions of a tool, in evaluation order.
pub(super) fn all_conditions<'e, 'd>(
    entry: &'e LintedTool<'d>,
) -> impl Iterator<Item = GuardCondition<'d>> + 'e {
    let of = |rule: Placed<'d, Rule>, in_require| {
        conditions(rule).map(move |condition| GuardCondition {
            condition,
            in_require,
            is_alone: rule.read.conditions.len() == 1,
        })
    };
    let require = entry.require.iter().flat_map(move |rule| of(*rule, true));
    require.chain(entry.deny_if.iter().flat_map(move |rule| of(*rule, false)))
}

/// The text as a document of one JSON string.
pub(super) fn string(text: &str) -> Option<Json> {
    let mut json = "\"".to_owned();
    for c in text.chars() {
        match c {
            '"' | '\\' => json.extend(['\\', c]),
            c if c.is_control() => write!(json, "\\u{:04x}", u32::from(c)).ok()?,
            c => json.push(c),
        }
    }
    json.push('"');
    let json: String = json;
    parse_syntax(json, &ProfileLimits::CALL).ok()
}
