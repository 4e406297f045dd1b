//! Evaluates the `sql` condition.

use alloc::format;

use tollbook_sql::SqlRule;

use super::Objection;
use crate::json::Value;

#[derive(Debug)]
pub(crate) struct SqlCondition(pub(crate) SqlRule);

impl SqlCondition {
    pub(crate) fn check(&self, value: Value<'_>) -> Result<(), Objection> {
        let text = value.as_str().ok_or_else(|| Objection {
            is_indeterminate: true,
            message: format!("the SQL must be a string, not {}", value.kind().name()),
        })?;
        self.0.check(&text).map_err(|objection| Objection {
            is_indeterminate: objection.is_indeterminate,
            message: objection.message,
        })
    }
}
