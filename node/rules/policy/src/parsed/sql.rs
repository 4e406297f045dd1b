//! Evaluates the `sql` condition.

use alloc::format;

use tollbook_sql::{SqlEdition, SqlRule};

use super::Objection;
use crate::edition::ConditionEdition;
use crate::json::Value;

#[derive(Debug)]
pub(crate) struct SqlCondition {
    first: SqlRule,
    second: SqlRule,
}

impl SqlCondition {
    pub(crate) fn new(rule: SqlRule) -> Self {
        Self { first: SqlRule { edition: SqlEdition::First, ..rule.clone() }, second: rule }
    }

    /// For a statement in a shell command, which the first edition could not test.
    pub(crate) fn allows(&self, text: &str) -> bool {
        self.second.check(text).is_ok()
    }

    pub(crate) fn check(
        &self,
        value: Value<'_>,
        edition: ConditionEdition,
    ) -> Result<(), Objection> {
        let text = value.as_str().ok_or_else(|| Objection {
            is_indeterminate: true,
            message: format!("the SQL must be a string, not {}", value.kind().name()),
        })?;
        let rule = match edition {
            ConditionEdition::First => &self.first,
            ConditionEdition::Second | ConditionEdition::Third | ConditionEdition::Fourth => {
                &self.second
            }
        };
        rule.check(&text).map_err(|objection| Objection {
            is_indeterminate: objection.is_indeterminate,
            message: objection.message,
        })
    }
}
