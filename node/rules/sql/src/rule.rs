//! A rule, and what it says about one statement, table or function.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::dialect::SqlDialect;
use crate::functions::{SCHEMA_PRAGMAS, VALUE_PRAGMAS, is_harmless};
use crate::names::SqlNames;
use crate::objection::SqlObjection;

/// A kind of statement that a rule can allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlStatementKind {
    Select,
    Insert,
    Update,
    Delete,
    /// `EXPLAIN` of a statement that is itself allowed.
    Explain,
    /// `SHOW`, `DESCRIBE` and the pragmas that describe the schema.
    Show,
}

impl SqlStatementKind {
    /// Each kind with its name in policies.
    pub const NAMED: [(&'static str, Self); 6] = [
        ("select", Self::Select),
        ("insert", Self::Insert),
        ("update", Self::Update),
        ("delete", Self::Delete),
        ("explain", Self::Explain),
        ("show", Self::Show),
    ];
}

/// The meaning of a rule. A correction makes a new edition, because audits repeat old decisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SqlEdition {
    /// Up to release 1.0.0.
    First,
    #[default]
    Second,
}

/// What a text may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlRule {
    pub edition: SqlEdition,
    pub dialect: SqlDialect,
    pub statements: Vec<SqlStatementKind>,
    /// `None` allows every table.
    pub tables: Option<SqlNames>,
    /// The functions that are allowed besides the dialect's harmless ones.
    pub functions: SqlNames,
}

impl SqlRule {
    pub(crate) fn check_statement(
        &self,
        kind: SqlStatementKind,
        name: &str,
    ) -> Result<(), SqlObjection> {
        match self.statements.contains(&kind) {
            true => Ok(()),
            false => Err(SqlObjection::forbidden("the statement", name)),
        }
    }

    /// Checks a clause that has the effect of another kind of statement.
    pub(crate) fn check_clause(
        &self,
        kind: SqlStatementKind,
        name: &str,
    ) -> Result<(), SqlObjection> {
        self.check_statement(kind, name).map_err(|_| SqlObjection::forbidden("the clause", name))
    }

    pub(crate) fn check_table(&self, name: &[String]) -> Result<(), SqlObjection> {
        // Reading such a table runs the pragma, and `pragma_optimize` writes.
        let is_pragma = name.last().is_some_and(|last| last.starts_with("pragma_"));
        if self.dialect == SqlDialect::Sqlite && is_pragma {
            return self.check_table_function(name);
        }
        allow_if(self.tables.as_ref().is_none_or(|tables| tables.contains(name)), "table", name)
    }

    pub(crate) fn check_function(&self, name: &[String]) -> Result<(), SqlObjection> {
        let is_harmless = match (self.dialect, name) {
            (SqlDialect::MySql, [name]) => {
                let name = name.to_ascii_lowercase();
                is_harmless(&name, self.dialect) || self.functions.contains(&[name])
            }
            (_, [name]) => self.allows_built_in(name),
            (SqlDialect::Postgres, [schema, name]) => {
                schema == "pg_catalog" && self.allows_built_in(name)
            }
            _ => false,
        };
        allow_if(is_harmless || self.functions.contains(name), "function", name)
    }

    fn allows_built_in(&self, name: &str) -> bool {
        let is_corrected = self.dialect == SqlDialect::Postgres && self.edition > SqlEdition::First;
        match name {
            "pg_options_to_table" => is_corrected,
            "pg_get_functiondef" => is_corrected && self.may_read_schema(),
            // Settings can hold secrets, so this needs what `SHOW` needs.
            "current_setting" => is_corrected && self.statements.contains(&SqlStatementKind::Show),
            _ => is_harmless(name, self.dialect),
        }
    }

    fn may_read_schema(&self) -> bool {
        self.tables.is_none() || self.statements.contains(&SqlStatementKind::Show)
    }

    /// Whether the pragma only returns a value, provided that it gets no argument.
    pub(crate) fn is_value_pragma(&self, name: &str) -> bool {
        self.edition > SqlEdition::First && VALUE_PRAGMAS.contains(&name)
    }

    pub(crate) fn check_table_function(&self, name: &[String]) -> Result<(), SqlObjection> {
        let is_harmless = match (self.dialect, name) {
            (SqlDialect::Postgres, _) => return self.check_function(name),
            // SQLite looks these up among tables: `FROM log()` reads the table `log`.
            (SqlDialect::Sqlite, [name]) => match name.strip_prefix("pragma_") {
                // As a function, a pragma takes no argument that would set its value.
                Some(pragma) => {
                    (SCHEMA_PRAGMAS.contains(&pragma) || self.is_value_pragma(pragma))
                        && self.may_read_schema()
                }
                None => matches!(&**name, "generate_series" | "json_each" | "json_tree"),
            },
            _ => false,
        };
        allow_if(is_harmless || self.functions.contains(name), "function", name)
    }
}

fn allow_if(is_allowed: bool, what: &str, name: &[String]) -> Result<(), SqlObjection> {
    match is_allowed {
        true => Ok(()),
        false => Err(SqlObjection::forbidden(&format!("the {what}"), &name.join("."))),
    }
}
