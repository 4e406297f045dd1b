//! A library entry's rules for arguments, and the `deny_if` rules that they become.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::document::{condition, set};
use crate::labels::UNTRUSTED;

/// The time allowed for an approval and the repeated call together.
pub(crate) const ASK_WITHIN: &str = "1h";

/// The patterns that rules share, by name.
static PATTERNS: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_str(include_str!("patterns.json")).expect("a test reads the patterns")
});

/// One condition, checked separately for each of several arguments.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LibraryRule {
    message: String,
    action: LibraryAction,
    op: String,
    #[serde(default)]
    value: Value,
    /// A name in [`PATTERNS`], in place of `value`.
    pattern: Option<String>,
    /// Further conditions, which must all be true.
    #[serde(default)]
    and: Vec<Value>,
    /// The rule parses what the tool runs, so it decides in place of the classes `execute` and
    /// `destroy`.
    #[serde(default)]
    restricts_execution: bool,
    /// Paths below `args`, each with the tools in which it is checked.
    arguments: BTreeMap<String, BTreeSet<String>>,
}

/// The action for a call that matches the rule.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum LibraryAction {
    Deny,
    Ask,
    /// The argument can send data out, like a tool of the class `send`.
    AskAfterReading,
    /// The argument changes something, so a read-only policy denies it.
    AskToWrite,
}

/// The condition that the user's agents have read data with this label.
pub(crate) fn seen(label: &str) -> Value {
    condition(&format!("seen.{label}"), "gt", 0)
}

/// A rule that asks the grant's owner, once untrusted text was read.
pub(crate) fn confirm_after_reading(mut conditions: Vec<Value>, message: &str) -> Value {
    conditions.push(seen(UNTRUSTED));
    json!({"conditions": conditions, "ask": ASK_WITHIN, "approvers": "owner", "on_deny": message})
}

impl LibraryRule {
    pub(crate) fn restricts_execution(&self, tool: &str) -> bool {
        self.restricts_execution && self.arguments.values().any(|tools| tools.contains(tool))
    }

    /// The top-level arguments that the rule tests in this tool.
    pub(crate) fn arguments_of(&self, tool: &str) -> impl Iterator<Item = &str> {
        let paths = self.arguments.iter().filter(move |(_, tools)| tools.contains(tool));
        paths.filter_map(|(path, _)| path.split(['.', '[']).next())
    }

    /// The dialect of SQL that the rule parses.
    pub(crate) fn dialect(&self) -> Option<&str> {
        self.value.get("dialect")?.as_str()
    }

    /// A `deny_if` rule for each argument that is checked in this tool.
    pub(crate) fn of_tool(&self, tool: &str, read_only: bool) -> impl Iterator<Item = Value> {
        let arguments = self.arguments.iter();
        arguments
            .filter(move |(_, tools)| tools.contains(tool))
            .map(move |(argument, _)| self.deny_if(&format!("args.{argument}"), read_only))
    }

    fn deny_if(&self, path: &str, read_only: bool) -> Value {
        let shared = |name: &String| PATTERNS.get(name)?.get("regex");
        let value = self.pattern.as_ref().and_then(shared);
        // A denial is named after the first condition.
        let mut conditions = vec![condition(path, &self.op, value.unwrap_or(&self.value).clone())];
        // Without this condition, `policy check` warns that a missing argument passes.
        if self.op != "exists" {
            let whole = path.split_once("[*]").map_or(path, |(list, _)| list);
            conditions.push(condition(whole, "exists", true));
        }
        conditions.extend_from_slice(&self.and);
        let mut rule = json!({"on_deny": self.message});
        match self.action {
            LibraryAction::Deny => {}
            LibraryAction::AskToWrite if read_only => {
                let message = format!("`{path}` makes changes, and this policy is read-only.");
                set(&mut rule, "on_deny", message);
            }
            LibraryAction::Ask | LibraryAction::AskToWrite => set(&mut rule, "ask", ASK_WITHIN),
            LibraryAction::AskAfterReading => {
                return confirm_after_reading(conditions, &self.message);
            }
        }
        set(&mut rule, "conditions", conditions);
        rule
    }
}
