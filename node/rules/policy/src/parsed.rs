//! The conditions that parse their argument: `sql` and `shell`.

pub(crate) mod shell;
pub(crate) mod sql;

use alloc::string::String;

use self::shell::ShellCondition;
use self::sql::SqlCondition;
use crate::edition::ConditionEdition;
use crate::json::{Kind, Value};
use crate::path::{Found, PathStep, read_step};

/// Why a SQL statement or a shell command does not stay within a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Objection {
    /// The text cannot be parsed, or could be read in two ways.
    pub is_indeterminate: bool,
    /// Names the offending part. It has text from the call, so it must not be logged or recorded.
    pub message: String,
}

#[derive(Debug)]
pub(crate) enum ParsedLanguage {
    Shell(ShellCondition),
    Sql(SqlCondition),
}

/// The test of `sql`, `shell` or their negations.
#[derive(Debug)]
pub(crate) struct ParsedTest {
    pub(crate) language: ParsedLanguage,
    pub(crate) is_negated: bool,
    /// Whether the path is `args` itself.
    pub(crate) is_on_root: bool,
    /// Whether the rule has `ask`. A text that is not understood then matches, so that an approver
    /// can read it. An indeterminate rule would deny the call without a request.
    pub(crate) asks: bool,
}

impl ParsedTest {
    pub(crate) fn check(
        &self,
        value: Value<'_>,
        edition: ConditionEdition,
    ) -> Result<(), Objection> {
        match &self.language {
            ParsedLanguage::Shell(condition) => condition.check(value, edition),
            ParsedLanguage::Sql(condition) => condition.check(value, edition),
        }
    }

    /// `None` means indeterminate. Not inlined, so that the other operators do not pay for it.
    #[cold]
    #[inline(never)]
    pub(crate) fn holds(&self, value: Value<'_>, edition: ConditionEdition) -> Option<bool> {
        match self.check(value, edition) {
            Ok(()) => Some(!self.is_negated),
            Err(objection) if !objection.is_indeterminate => Some(self.is_negated),
            Err(_) => (self.asks && self.has_one_text(value)).then_some(true),
        }
    }

    /// Whether an approver and the server would certainly read the same text in this value.
    pub(crate) fn has_one_text(&self, value: Value<'_>) -> bool {
        let is_text = |name: &str| {
            let step = PathStep::Key { exact: name.into(), folded: name.into() };
            match read_step(value, &step) {
                Found::Absent => name != "command",
                Found::Indeterminate => false,
                Found::Value(field) => field.kind() == Kind::String,
            }
        };
        let is_shell = matches!(self.language, ParsedLanguage::Shell(_));
        value.kind() == Kind::String
            || (is_shell && ["command", "cwd", "workspace"].into_iter().all(is_text))
    }
}
