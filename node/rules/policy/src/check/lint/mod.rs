//! Policy lints: warnings about valid policies that may not do what was intended.
//!
//! Lints run on an error-free document and its source text. Every example value in a warning has
//! been tested against the actual rules.

mod control;
mod domain;
mod guard;
mod limits;
mod literals;
mod pattern;
mod policy_wide;
mod rules;
mod subject;
mod texts;

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use self::pattern::Patterns;
use crate::finding::{Findings, Severity, code};
use crate::json::Value;
use crate::model::{Document, Limit, Rule, ToolRules};

/// A parsed item, such as a rule, with the JSON value that it was parsed from.
struct Placed<'d, T> {
    value: Value<'d>,
    read: &'d T,
}

impl<T> Clone for Placed<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Placed<'_, T> {}

/// A tool's rules and limits, with their source locations.
struct LintedTool<'d> {
    /// The tool's key in `tools`.
    name: Value<'d>,
    value: Value<'d>,
    tool: &'d ToolRules,
    require: Vec<Placed<'d, Rule>>,
    /// The `deny_if` rules that depend only on the arguments.
    deny_if: Vec<Placed<'d, Rule>>,
    /// The `deny_if` rules with `seen` or `ask`.
    deferred: Vec<Placed<'d, Rule>>,
    limits: Vec<Placed<'d, Limit>>,
}

impl<'d> LintedTool<'d> {
    fn of(field: (Value<'d>, Value<'d>), tool: &'d ToolRules) -> Self {
        let (name, value) = field;
        let (deferred, deny_if) = placed(value, "deny_if", &tool.deny_if)
            .into_iter()
            .partition(|rule| rule.read.is_deferred());
        Self {
            name,
            value,
            tool,
            require: placed(value, "require", &tool.require),
            deny_if,
            deferred,
            limits: placed(value, "limits", &tool.limits),
        }
    }

    fn is_star(&self) -> bool {
        *self.tool.name == *"*"
    }

    /// The total number of conditions in the tool's rules.
    fn conditions(&self) -> usize {
        let rules = self.tool.require.iter().chain(&self.tool.deny_if);
        rules.map(|rule| rule.conditions.len()).sum()
    }

    /// Whether the tool's rules are ever evaluated: it is neither hidden nor denied outright.
    fn is_reached(&self, hidden: &BTreeSet<&str>) -> bool {
        self.tool.deny.is_none() && !hidden.contains(&*self.tool.name)
    }
}

/// Pairs parsed items with their JSON values. They match one to one in an error-free document.
fn placed<'d, T>(tool: Value<'d>, list: &str, read: &'d [T]) -> Vec<Placed<'d, T>> {
    let values = tool.get(list).into_iter().flat_map(Value::elements);
    values.zip(read).map(|(value, read)| Placed { value, read }).collect()
}

/// The conditions of a rule, with their source locations.
fn conditions<'d>(
    rule: Placed<'d, Rule>,
) -> impl Iterator<Item = Placed<'d, crate::model::Condition>> {
    let values = rule.value.get("conditions").into_iter();
    values
        .flat_map(Value::elements)
        .zip(&rule.read.conditions)
        .map(|(value, read)| Placed { value, read })
}

/// Runs all lints on an error-free document.
pub(super) fn lint<'d>(
    findings: &mut Findings<'d>,
    root: Value<'d>,
    document: &'d Document,
    is_brought: &dyn Fn(&str) -> bool,
) {
    let hidden: BTreeSet<&str> = document.hide.iter().map(Box::as_ref).collect();
    let tools = root.get("tools").into_iter().flat_map(Value::entries);
    let entries: Vec<LintedTool<'d>> =
        tools.zip(&document.tools).map(|(entry, tool)| LintedTool::of(entry, tool)).collect();
    policy_wide::lint(findings, root, document, &entries, &hidden);
    literals::tool_names(findings, root);
    limits::lint(findings, &entries, &hidden);
    control::lint(findings, &entries, is_brought);
    let mut patterns = Patterns::of(&entries);
    let star = entries.iter().find(|entry| entry.is_star());
    let mut comparisons = rules::Comparisons::default();
    for entry in &entries {
        if findings.is_full(Severity::Warning) {
            return;
        }
        if hidden.contains(&*entry.tool.name) {
            let message = "this tool is hidden, so its rules are never evaluated";
            let help = "remove it from `hide` or from `tools`";
            findings.warning(code::WARN_UNREACHED, entry.name, message, help);
        } else if entry.tool.deny.is_some() {
            rules::beside_deny(findings, entry);
        }
        texts::lint(findings, entry);
        literals::lint(findings, entry);
        if entry.is_reached(&hidden) {
            let star = if entry.is_star() { None } else { star };
            rules::parsed_denylists(findings, entry);
            patterns.lint(findings, entry);
            rules::lint(findings, entry, star, &mut comparisons);
        }
    }
}
