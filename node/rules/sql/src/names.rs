//! Names of tables and functions, compared as the database compares them.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use sqlparser::tokenizer::Token;

use crate::dialect::SqlDialect;
use crate::lexer::tokenize;

/// The tables or the functions that a rule lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SqlNames {
    names: BTreeSet<Vec<String>>,
    /// The schemas that were given as `schema.*`.
    schemas: BTreeSet<Vec<String>>,
}

impl SqlNames {
    /// Adds `name`, `schema.name` or `schema.*`, written as in SQL. Returns false for other text.
    #[must_use]
    pub fn add(&mut self, text: &str, dialect: SqlDialect) -> bool {
        let (set, text) = match text.strip_suffix(".*") {
            Some(schema) => (&mut self.schemas, schema),
            None => (&mut self.names, text),
        };
        let tokens = tokenize(text, dialect).unwrap_or_default();
        let parts = tokens.split(|each| each.token == Token::Period).map(|part| {
            let [only] = part else { return None };
            let Token::Word(word) = &only.token else {
                return None;
            };
            Some(fold(&word.value, word.quote_style, dialect))
        });
        parts.collect::<Option<_>>().map(|name| set.insert(name)).is_some()
    }

    /// The search path is unknown, so a qualified name never matches an unqualified one.
    pub(crate) fn contains(&self, name: &[String]) -> bool {
        self.names.contains(name)
            || name.split_last().is_some_and(|(_, schema)| self.schemas.contains(schema))
    }
}

/// One part of a name, in a form that is equal only for names of the same object.
pub(crate) fn fold(part: &str, quote_style: Option<char>, dialect: SqlDialect) -> String {
    match (dialect, quote_style) {
        // In MySQL, the server's file system decides whether case matters.
        (SqlDialect::Postgres, Some('"')) | (SqlDialect::MySql, _) => part.into(),
        (SqlDialect::Postgres | SqlDialect::Sqlite, _) => part.to_ascii_lowercase(),
    }
}
