//! Checks SQL text against a rule that lists the allowed statements, tables and functions.
//!
//! 1. `lexer` splits the text into tokens. It accepts only what the database reads in one way in
//!    all common modes, and marks only the keywords of supported constructs.
//! 2. `statement` recognises each statement by its first words.
//! 3. `parser` has `sqlparser` build the tree of a query or a change, with bounded work and stack.
//! 4. `tree` compares every node with the rule.
//!
//! Recorded decisions are repeated years later, so the decisions of a [`SqlEdition`] must never
//! change. That includes the limits and the lists of keywords and functions.
//! `tests/sql/decisions.txt` has examples.
#![no_std]

extern crate alloc;

mod dialect;
mod functions;
mod keywords;
mod lexer;
mod limits;
mod names;
mod objection;
mod parser;
mod rule;
mod scope;
mod statement;
mod tree;

pub use self::dialect::SqlDialect;
pub use self::names::SqlNames;
pub use self::objection::SqlObjection;
pub use self::rule::{SqlEdition, SqlRule, SqlStatementKind};
