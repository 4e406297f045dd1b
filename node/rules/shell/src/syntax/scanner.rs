//! The scanner's position, and what it produces.

use alloc::string::String;
use alloc::vec::Vec;
use core::cell::Cell;

use brush_parser::ast;

use crate::limits;
use crate::objection::{ShellObjection, ShellResult, over_limit, unknown};
use crate::word::{ShellWord, WordForm};

/// How much of the language a rule reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ShellSyntax {
    /// What bash, dash and zsh agree on, without variables and loops.
    Literal,
    WithVariables,
    /// Also what only bash has, or what other shells read differently.
    Bash,
}

/// A piece of a word, whose value may depend on earlier commands.
pub(crate) enum WordPart<'a> {
    Text(String),
    Variable {
        name: &'a str,
        is_quoted: bool,
    },
    /// A `~` that is the home directory at the start of a word or an assigned value.
    Tilde,
    Unknown {
        is_single: bool,
    },
}

/// A command line, or the inside of a substitution.
pub(crate) struct ShellScript<'a> {
    pub(crate) source: &'a str,
    /// Each of its words is an index into `items`.
    pub(crate) tree: ast::Program,
    pub(super) items: Vec<ScannedItem<'a>>,
}

/// A word, or a redirection with its target.
pub(crate) struct ScannedItem<'a> {
    pub(crate) role: ItemRole,
    pub(crate) substitutions: Vec<ShellScript<'a>>,
    pub(super) source: &'a str,
    pub(super) text: String,
    pub(super) form: WordForm,
    /// `None` unless variables are followed.
    pub(crate) parts: Option<Vec<WordPart<'a>>>,
    pub(crate) has_wildcard: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ItemRole {
    Word,
    InputFile,
    OutputFile,
    /// A here-document or here-string.
    InputText,
    /// Such as `2>&1`.
    Duplicate,
}

impl<'a> ShellScript<'a> {
    pub(crate) fn item(&self, word: &str) -> ShellResult<&ScannedItem<'a>> {
        let index = word.parse::<usize>().ok();
        index.and_then(|index| self.items.get(index)).ok_or_else(|| self.unsupported())
    }

    pub(crate) fn unsupported(&self) -> ShellObjection {
        unknown(self.source, "uses syntax that cannot be checked")
    }
}

impl ScannedItem<'_> {
    pub(crate) fn word(&self) -> ShellWord<'_> {
        ShellWord { source: self.source, text: &self.text, form: self.form }
    }
}

pub(super) struct ShellScanner<'a> {
    pub(super) rest: &'a str,
    pub(super) depth: usize,
    pub(super) tokens: &'a Cell<usize>,
    pub(super) syntax: ShellSyntax,
}

impl<'a> ShellScanner<'a> {
    pub(super) fn is_bash(&self) -> bool {
        self.syntax == ShellSyntax::Bash
    }

    pub(super) fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    pub(super) fn advance(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let next = chars.next();
        self.rest = chars.as_str();
        next
    }

    pub(super) fn eat(&mut self, text: &str) -> bool {
        let after = self.rest.strip_prefix(text);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    /// The text that was consumed since `rest` was `start`.
    pub(super) fn since(&self, start: &'a str) -> &'a str {
        start.get(..start.len() - self.rest.len()).unwrap_or_default()
    }

    /// Skips blanks, and the line continuations next to them. Others could join two tokens.
    pub(super) fn skip_blanks(&mut self) {
        if self.is_at_blank() {
            while self.eat(" ") || self.eat("\t") || self.eat("\\\n") {}
        }
    }

    pub(super) fn is_at_blank(&self) -> bool {
        let rest = self.rest.strip_prefix("\\\n").unwrap_or(self.rest);
        rest.starts_with([' ', '\t'])
    }

    pub(super) fn count_token(&self) -> ShellResult {
        self.tokens.set(self.tokens.get() + 1);
        match self.tokens.get() > limits::TOKENS {
            true => Err(over_limit(limits::TOKENS, "words and operators")),
            false => Ok(()),
        }
    }

    pub(super) fn descend(&mut self) -> ShellResult {
        self.depth += 1;
        match self.depth > limits::DEPTH {
            true => Err(over_limit(limits::DEPTH, "levels of nesting")),
            false => Ok(()),
        }
    }
}

pub(super) fn ambiguous(part: &str) -> ShellObjection {
    unknown(part, "may be read differently by different shells")
}

pub(super) fn unparsable(part: &str) -> ShellObjection {
    unknown(part, "cannot be parsed")
}
