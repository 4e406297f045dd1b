//! Validates the `value` of a `sql` condition.

use alloc::format;
use alloc::vec::Vec;

use tollbook_sql::{SqlDialect, SqlEdition, SqlNames, SqlRule, SqlStatementKind};

use super::fields::{Checker, quoted};
use crate::finding::code;
use crate::json::Value;
use crate::parsed::sql::SqlCondition;

impl<'d> Checker<'d> {
    pub(super) fn sql(&mut self, value: Value<'d>) -> Option<SqlCondition> {
        let what = "the `value` of a SQL condition";
        let [dialect, statements, tables, functions] =
            self.fields(value, what, ["dialect", "statements", "tables", "functions"])?;
        for (name, help) in [
            ("dialect", "add `\"dialect\"`: `postgres`, `mysql` or `sqlite`"),
            ("statements", "add the allowed kinds, such as `\"statements\": [\"select\"]`"),
        ] {
            if value.get(name).is_none() {
                let message = format!("{what} needs a field `{name}`");
                self.findings.error_with_help(code::MISSING_FIELD, value, message, help.into());
            }
        }
        let statements = statements.map(|list| self.sql_statements(list));
        let dialect = self.word(dialect?, "`dialect`", code::VALUE, &SqlDialect::NAMED)?;
        let tables = tables.map(|list| {
            let elements = self.filled_list(list, "`tables`");
            self.sql_names(&elements, "a table", dialect)
        });
        let functions = functions.map(|list| self.list(list, "`functions`"));
        Some(SqlCondition::new(SqlRule {
            edition: SqlEdition::Second,
            dialect,
            tables,
            functions: self.sql_names(&functions.unwrap_or_default(), "a function", dialect),
            statements: statements?,
        }))
    }

    fn sql_statements(&mut self, list: Value<'d>) -> Vec<SqlStatementKind> {
        let mut kinds = Vec::new();
        for element in self.filled_list(list, "`statements`") {
            let kind = self.word(element, "a statement", code::VALUE, &SqlStatementKind::NAMED);
            kinds.extend(kind.filter(|kind| !kinds.contains(kind)));
        }
        kinds
    }

    fn sql_names(&mut self, elements: &[Value<'d>], what: &str, dialect: SqlDialect) -> SqlNames {
        let mut names = SqlNames::default();
        for element in elements {
            if let Some(text) = self.text(*element, what)
                && !names.add(&text, dialect)
            {
                let message = format!("{} is not the name of {what}", quoted(&text));
                let help = "write `name`, `schema.name` or `schema.*`, with quotes as in SQL";
                self.findings.error_with_help(code::VALUE, *element, message, help.into());
            }
        }
        names
    }
}
