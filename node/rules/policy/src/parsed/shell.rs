//! The `shell` operator: finds the command in an argument, and matches its paths and patterns.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use tollbook_shell::{PathAccess, ShellEdition, ShellMatchers, ShellRule, ShellStart};

use super::Objection;
use super::sql::SqlCondition;
use crate::edition::ConditionEdition;
use crate::fold::folded;
use crate::goregex::GoRegex;
use crate::json::{Kind, Value};
use crate::path::{Found, PathStep, read_step};
use crate::place::Directories;

/// Parsing SQL costs far more than matching a regular expression.
const SQL_STEPS: usize = 4_096;
const SQL_STEPS_PER_BYTE: usize = 128;

/// What an argument can be tested with.
#[derive(Debug)]
pub(crate) enum ShellPattern {
    Regex(Arc<GoRegex>),
    /// Matches the statements that stay within this rule.
    Sql(Box<SqlCondition>),
}

#[derive(Debug)]
pub(crate) struct ShellCondition {
    pub(crate) rule: ShellRule,
    pub(crate) read: Option<Directories>,
    pub(crate) write: Option<Directories>,
    pub(crate) patterns: BTreeMap<String, ShellPattern>,
}

impl ShellCondition {
    /// Checks a command, or an object with the fields `command`, `cwd` and `workspace`.
    pub(crate) fn check(
        &self,
        value: Value<'_>,
        edition: ConditionEdition,
    ) -> Result<(), Objection> {
        if value.kind() != Kind::Object {
            let command = value.as_str().ok_or_else(|| not_a_string("command"))?;
            return self.check_from(
                &command,
                ShellStart { cwd: Some("."), workspace: Some(".") },
                edition,
            );
        }
        let command = field(value, "command")?.ok_or_else(|| not_a_string("command"))?;
        let cwd = field(value, "cwd")?.filter(|path| is_resolved(path));
        let workspace = field(value, "workspace")?.filter(|path| is_resolved(path));
        let start = ShellStart { cwd: cwd.as_deref(), workspace: workspace.as_deref() };
        self.check_from(&command, start, edition)
    }

    fn check_from(
        &self,
        command: &str,
        start: ShellStart<'_>,
        edition: ConditionEdition,
    ) -> Result<(), Objection> {
        let edition = match edition {
            ConditionEdition::First => ShellEdition::First,
            ConditionEdition::Second | ConditionEdition::Third => ShellEdition::Second,
            ConditionEdition::Fourth => ShellEdition::Fourth,
        };
        tollbook_shell::check(command, start, &self.rule, self, edition).map_err(|objection| {
            Objection { is_indeterminate: objection.is_indeterminate, message: objection.message }
        })
    }
}

impl ShellMatchers for ShellCondition {
    fn allows(&self, access: PathAccess, path: &str) -> bool {
        let is_in = |list: &Option<Directories>| list.as_ref().is_some_and(|it| it.have(path));
        let is_unlimited = access == PathAccess::Read || self.write.is_none();
        (self.rule.is_blocklist() && is_unlimited)
            || (access == PathAccess::Read && is_in(&self.read))
            || is_in(&self.write)
    }

    fn matches(&self, pattern: &str, text: &str) -> Option<bool> {
        match self.patterns.get(pattern)? {
            ShellPattern::Regex(regex) => regex.is_match(text),
            ShellPattern::Sql(condition) => Some(condition.allows(text)),
        }
    }

    fn steps(&self, pattern: &str, bytes: usize) -> usize {
        match self.patterns.get(pattern) {
            Some(ShellPattern::Sql(_)) => SQL_STEPS + bytes.saturating_mul(SQL_STEPS_PER_BYTE),
            Some(ShellPattern::Regex(_)) | None => bytes,
        }
    }
}

fn is_resolved(path: &str) -> bool {
    path.starts_with('/') && !path.split('/').any(|name| name == "..")
}

fn field<'d>(object: Value<'d>, name: &str) -> Result<Option<Cow<'d, str>>, Objection> {
    let step = PathStep::Key { exact: name.into(), folded: folded(name).into() };
    match read_step(object, &step) {
        Found::Absent => Ok(None),
        Found::Indeterminate => Err(not_a_string(name)),
        Found::Value(value) => value.as_str().map(Some).ok_or_else(|| not_a_string(name)),
    }
}

fn not_a_string(name: &str) -> Objection {
    Objection { is_indeterminate: true, message: format!("`{name}` must be exactly one string") }
}
