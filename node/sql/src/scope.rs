//! The names that one query defines: common table expressions (CTEs) and aliases of functions.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use sqlparser::ast::With;

use crate::dialect::SqlDialect;
use crate::names::fold;

#[derive(Default)]
pub(crate) struct QueryScope {
    /// Each CTE's position in the `WITH` clause.
    ctes: BTreeMap<String, usize>,
    /// How many CTEs, from the first, can be referred to at the node being visited.
    visible: usize,
    /// The functions in `FROM` that may return a scalar, by alias, each with its declared column.
    scalars: BTreeMap<String, Option<String>>,
    /// Every `alias.name` in the query and its subqueries.
    references: BTreeSet<(String, String)>,
}

impl QueryScope {
    pub(crate) fn new(with: Option<&With>, dialect: SqlDialect) -> Self {
        let Some(with) = with else {
            return Self::default();
        };
        let names = with.cte_tables.iter().map(|cte| &cte.alias.name);
        Self {
            ctes: names
                .map(|name| fold(&name.value, name.quote_style, dialect))
                .zip(0..)
                .collect(),
            visible: match (dialect, with.recursive) {
                (SqlDialect::Sqlite, _) | (SqlDialect::Postgres, true) => with.cte_tables.len(),
                (SqlDialect::MySql, true) => 1,
                (SqlDialect::Postgres | SqlDialect::MySql, false) => 0,
            },
            ..Self::default()
        }
    }

    pub(crate) fn has_cte(&self, name: &str) -> bool {
        self.ctes
            .get(name)
            .is_some_and(|position| *position < self.visible)
    }

    /// A query's first subqueries are its CTEs, in order, so each one makes another name visible.
    pub(crate) fn finish_subquery(&mut self, subquery: Self) {
        self.visible += 1;
        self.references.extend(subquery.references);
    }

    pub(crate) fn add_scalar(&mut self, alias: String, column: Option<&String>) {
        let declared = self.scalars.entry(alias).or_insert_with(|| column.cloned());
        declared.take_if(|declared| Some(&*declared) != column);
    }

    pub(crate) fn add_reference(&mut self, alias: String, name: String) {
        self.references.insert((alias, name));
    }

    /// The names that Postgres may read as functions: with `FROM abs(9) x`, it reads `x.pg_sleep`
    /// as `pg_sleep(x)`.
    pub(crate) fn possible_calls(&self) -> impl Iterator<Item = &String> {
        self.references.iter().filter_map(|(alias, name)| {
            (self.scalars.get(alias)?.as_ref() != Some(name)).then_some(name)
        })
    }
}
