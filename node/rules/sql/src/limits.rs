//! The limits on one text, which bound the time and the stack that checking it takes.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::objection::{SqlObjection, at_most};

pub(crate) const TEXT_BYTES: usize = 256 * 1024;
pub(crate) const TOKENS: usize = 20_000;
pub(crate) const NAME_BYTES: usize = 256;
/// Postgres truncates longer names, so two different ones could mean the same object.
pub(crate) const POSTGRES_NAME_BYTES: usize = 63;
/// The parser's recursion: one level for each enclosing query, table and operand.
pub(crate) const NESTING: usize = 50;
/// How often the parser may begin an expression at one token, which bounds backtracking.
pub(crate) const ATTEMPTS: u8 = 16;
/// From the second edition on: how often it may do so in one statement, for each of its tokens.
pub(crate) const ATTEMPTS_PER_TOKEN: usize = 1;
/// The attempts that every statement has in addition.
pub(crate) const BASE_ATTEMPTS: usize = 512;
/// The most joins in a statement that may have the form `a JOIN b JOIN c ON … ON …`. The parser
/// recurses for each of them, without a limit of its own.
pub(crate) const NESTED_JOINS: usize = 32;
const OPERATORS: usize = 4_000;
/// The separate stack for parsing, whose pages are allocated only when used. Unoptimised, the
/// parser takes up to 170 KiB for a level, so a thread's 2 MiB cannot hold some ordinary queries.
pub(crate) const STACK_BYTES: usize = 32 * 1024 * 1024;

/// Bounds the chains that the parser builds in a loop, but that are visited and dropped by
/// recursion.
pub(crate) fn check_chains(tokens: &[TokenWithSpan]) -> Result<(), SqlObjection> {
    let operators = tokens.iter().filter(|each| is_operator(&each.token));
    at_most(operators.count(), OPERATORS, "keywords and operators")
}

fn is_operator(token: &Token) -> bool {
    if let Token::Word(word) = token {
        return !matches!(
            word.keyword,
            Keyword::NoKeyword | Keyword::NULL | Keyword::TRUE | Keyword::FALSE
        );
    }
    !matches!(
        token,
        Token::Number(..)
            | Token::SingleQuotedString(_)
            | Token::Placeholder(_)
            | Token::Comma
            | Token::Period
            | Token::LParen
            | Token::RParen
            | Token::RBracket
    )
}
