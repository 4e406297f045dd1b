//! Runs `sqlparser` with a fixed set of optional syntax, and with bounded work.

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;
use core::any::TypeId;
use core::cell::Cell;

use sqlparser::ast::{Expr, Query};
use sqlparser::dialect::{Dialect, MySqlDialect, PostgreSqlDialect, SQLiteDialect};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use crate::dialect::SqlDialect::{self, MySql, Postgres, Sqlite};
use crate::keywords::{is_reserved, keyword_of};
use crate::lexer::unexpected;
use crate::limits;
use crate::objection::SqlObjection;
use crate::rule::{SqlEdition, SqlRule};

/// Parses all the tokens as one query, `INSERT`, `UPDATE`, `DELETE` or `MERGE`.
pub(crate) fn parse(
    text: &str,
    tokens: Vec<TokenWithSpan>,
    rule: &SqlRule,
) -> Result<Box<Query>, SqlObjection> {
    let joins = tokens.iter().filter(|each| keyword_of(&each.token) == Keyword::JOIN).count();
    let is_corrected = rule.edition > SqlEdition::First;
    let budget = limits::BASE_ATTEMPTS + limits::ATTEMPTS_PER_TOKEN * tokens.len();
    let grammar = SqlGrammar {
        dialect: rule.dialect,
        nests_joins: is_corrected && rule.dialect != Sqlite && joins <= limits::NESTED_JOINS,
        attempts_left: Cell::new(if is_corrected { budget } else { usize::MAX }),
        attempts: vec![Cell::new(0); tokens.len()],
        is_exhausted: Cell::new(false),
    };
    let mut parser = Parser::new(&grammar)
        .with_recursion_limit(limits::NESTING)
        .with_tokens_with_locations(tokens);
    let parsed = parser.parse_query();
    let next = parser.peek_token_ref();
    match (parsed, grammar.is_exhausted.get()) {
        (Err(ParserError::RecursionLimitExceeded), _) | (_, true) => {
            Err(SqlObjection::indeterminate(
                "the SQL is nested too deeply; move subqueries into `WITH`",
            ))
        }
        (Ok(query), _) if next.token == Token::EOF => Ok(query),
        (Ok(_), _) => Err(unexpected(text, next.span.start)),
        (Err(ParserError::ParserError(message) | ParserError::TokenizerError(message)), _) => {
            Err(unexpected(text, location(&message).unwrap_or(next.span.start)))
        }
    }
}

/// The parser reports an error's location only at the end of its message.
fn location(message: &str) -> Option<Location> {
    let (_, column) = message.rsplit_once("Column: ")?;
    Some(Location::new(1, column.parse().ok()?))
}

/// Replaces the parser's own dialects, which cannot limit backtracking, and which recurse without
/// a limit on joins that have no condition.
#[derive(Debug)]
struct SqlGrammar {
    dialect: SqlDialect,
    nests_joins: bool,
    /// How many more expressions may begin, at any token.
    attempts_left: Cell<usize>,
    /// How often an expression has begun at each token.
    attempts: Vec<Cell<u8>>,
    is_exhausted: Cell<bool>,
}

macro_rules! options {
    ($($option:ident: $dialects:pat,)*) => {
        $(fn $option(&self) -> bool { matches!(self.dialect, $dialects) })*
    };
}

impl Dialect for SqlGrammar {
    fn dialect(&self) -> TypeId {
        match self.dialect {
            Postgres => TypeId::of::<PostgreSqlDialect>(),
            MySql => TypeId::of::<MySqlDialect>(),
            Sqlite => TypeId::of::<SQLiteDialect>(),
        }
    }

    // Only the parser's tokenizer, which is not used, asks about characters.
    fn is_identifier_start(&self, _: char) -> bool {
        false
    }

    fn is_identifier_part(&self, _: char) -> bool {
        false
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        let attempts = self.attempts.get(parser.index())?;
        let left = self.attempts_left.replace(self.attempts_left.get().saturating_sub(1));
        if self.is_exhausted.get()
            || left == 0
            || attempts.replace(attempts.get() + 1) == limits::ATTEMPTS
        {
            self.is_exhausted.set(true);
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
        // The parser would read the subquery `TABLE "a"` as a literal of the type `TABLE`.
        let first = parser.peek_token_ref();
        let keyword = keyword_of(&first.token);
        (is_reserved(keyword) && !matches!(keyword, Keyword::CASE | Keyword::NOT))
            .then(|| parser.expected_ref("an expression", first))
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        // A colon separates the bounds of a slice, and is not an operator.
        (parser.peek_token_ref().token == Token::Colon).then_some(Ok(self.prec_unknown()))
    }

    fn supports_left_associative_joins_without_parens(&self) -> bool {
        !self.nests_joins
    }

    fn is_reserved_for_identifier(&self, keyword: Keyword) -> bool {
        is_reserved(keyword) || matches!(keyword, Keyword::CAST | Keyword::EXISTS)
    }

    fn is_table_factor_alias(
        &self,
        is_explicit: bool,
        keyword: &Keyword,
        parser: &mut Parser<'_>,
    ) -> bool {
        let begins_clause = matches!(
            keyword,
            Keyword::FORCE
                | Keyword::IGNORE
                | Keyword::INDEXED
                | Keyword::NOT
                | Keyword::STRAIGHT_JOIN
                | Keyword::USE
        );
        is_explicit || (!begins_clause && self.is_table_alias(keyword, parser))
    }

    fn is_custom_type_typed_string(&self, first: Keyword, _: bool) -> bool {
        self.dialect == Postgres && first == Keyword::NoKeyword
    }

    options! {
        allow_extract_custom: Postgres | MySql,
        allow_extract_single_quotes: Postgres,
        require_interval_qualifier: MySql,
        supports_array_typedef_with_brackets: Postgres,
        supports_binary_kw_as_cast: MySql,
        supports_comma_separated_trim: Postgres,
        supports_cross_join_constraint: MySql | Sqlite,
        supports_cte_materialization: Postgres | Sqlite,
        supports_empty_projections: Postgres,
        supports_filter_during_aggregation: Postgres | Sqlite,
        supports_group_by_expr: Postgres,
        supports_group_by_with_modifier: MySql,
        supports_in_empty_list: Sqlite,
        supports_in_table_expression: Sqlite,
        supports_indexed_by: Sqlite,
        supports_insert_set: MySql,
        supports_insert_table_alias: Postgres | Sqlite,
        supports_is_operator: Sqlite,
        supports_limit_comma: MySql | Sqlite,
        supports_match_against: MySql,
        supports_notnull_operator: Postgres | Sqlite,
        supports_parens_around_table_factor: MySql | Sqlite,
        supports_select_modifiers: MySql,
        supports_table_hints: MySql,
        supports_table_inheritance_markers: Postgres,
        supports_table_partitions: MySql,
        supports_update_order_by: MySql | Sqlite,
    }
}
