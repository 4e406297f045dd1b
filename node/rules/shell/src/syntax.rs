//! Reads a command line into a syntax tree.
//!
//! The grammar is brush-parser's, in its POSIX mode. Its tokenizer and word parser are not used:
//! they recurse without a limit, keep words in a global cache, and accept text on which shells
//! disagree. The scanner here refuses such text. It gives the grammar a number in place of each
//! word, so no part of a command reaches the library's debug log.

mod bash;
mod scanner;
mod tokens;
mod words;

pub(crate) use self::scanner::{ItemRole, ScannedItem, ShellScript, ShellSyntax, WordPart};
pub(crate) use self::tokens::{is_reserved, parse};
