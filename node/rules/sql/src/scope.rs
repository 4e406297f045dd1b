//! The names that one query defines: common table expressions (CTEs) and aliases of functions.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use sqlparser::ast::{Expr, LimitClause, Query, SetExpr};

use crate::dialect::SqlDialect;
use crate::names::fold;
use crate::rule::{SqlEdition, SqlRule};

#[derive(Default)]
pub(crate) struct QueryScope {
    /// Each CTE's position in the `WITH` clause.
    ctes: BTreeMap<String, usize>,
    cte_count: usize,
    is_recursive: bool,
    /// Whether the query has the form `(body) ORDER BY …`, whose clauses see the body's aliases.
    is_wrapper: bool,
    /// How many direct subqueries have been visited. The CTEs come first, and then the body.
    subqueries: usize,
    /// The functions in `FROM` that may return a scalar, by alias, each with its declared column.
    scalars: BTreeMap<String, Option<String>>,
    /// Every `alias.name` in the query and its subqueries.
    references: BTreeSet<(String, String)>,
}

/// Whether the name certainly means a CTE, in the last of these nested queries.
pub(crate) fn is_cte(scopes: &[QueryScope], name: &str, dialect: SqlDialect) -> bool {
    for scope in scopes.iter().rev() {
        let visible = match (dialect, scope.is_recursive) {
            (SqlDialect::Sqlite, _) | (SqlDialect::Postgres, true) => scope.cte_count,
            (SqlDialect::MySql, true) => scope.subqueries + 1,
            (SqlDialect::Postgres | SqlDialect::MySql, false) => scope.subqueries,
        };
        if scope.ctes.get(name).is_some_and(|position| *position < visible) {
            return true;
        }
        // Within a CTE, MariaDB can miss those of an outer `WITH`, and read a table instead.
        if dialect == SqlDialect::MySql && scope.subqueries < scope.cte_count {
            return false;
        }
    }
    false
}

/// Whether `sqlite` may rewrite the query so that a part of it reads a table in place of a CTE. It
/// drops the `WITH` before the `VALUES` of an insert. It also moves a compound query that has
/// `ORDER BY … COLLATE` into a subquery, and leaves the `LIMIT` outside.
fn may_lose_ctes(query: &Query) -> bool {
    let is_literal = |value: &Expr| matches!(value, Expr::Value(_));
    let has_plain_limit = query.limit_clause.as_ref().is_none_or(|clause| match clause {
        LimitClause::LimitOffset { limit, offset, .. } => {
            limit.iter().chain(offset.iter().map(|offset| &offset.value)).all(is_literal)
        }
        LimitClause::OffsetCommaLimit { offset, limit } => is_literal(offset) && is_literal(limit),
    });
    let is_compound = matches!(*query.body, SetExpr::SetOperation { .. });
    matches!(*query.body, SetExpr::Values(_))
        || (is_compound && query.order_by.is_some() && !has_plain_limit)
}

impl QueryScope {
    pub(crate) fn new(query: &Query, rule: &SqlRule) -> Self {
        let ctes = query.with.iter().flat_map(|with| &with.cte_tables);
        let names =
            ctes.map(|cte| fold(&cte.alias.name.value, cte.alias.name.quote_style, rule.dialect));
        let hides_nothing = rule.dialect == SqlDialect::Sqlite
            && rule.edition > SqlEdition::First
            && may_lose_ctes(query);
        Self {
            cte_count: query.with.as_ref().map_or(0, |with| with.cte_tables.len()),
            ctes: if hides_nothing { BTreeMap::new() } else { names.zip(0..).collect() },
            is_recursive: query.with.as_ref().is_some_and(|with| with.recursive),
            is_wrapper: matches!(*query.body, SetExpr::Query(_)),
            ..Self::default()
        }
    }

    pub(crate) fn finish_subquery(&mut self, subquery: Self) {
        if self.is_wrapper && self.subqueries == self.cte_count {
            self.scalars = subquery.scalars;
        }
        self.subqueries += 1;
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
