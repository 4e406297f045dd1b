//! A word of a command, and what is known about its value.

use alloc::string::String;

use crate::objection::{QUOTED_CHARS, ShellObjection, ShellResult, unknown};

pub(crate) const WILDCARDS: [char; 4] = ['*', '?', '[', ']'];

/// What a word becomes when the shell expands it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WordForm {
    /// One argument: the text.
    Literal,
    /// The paths that the text matches, or else the text.
    Glob,
    /// One argument that begins with the text.
    Unknown,
    /// Any number of unknown arguments.
    Split,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ShellWord<'a> {
    /// As it was written.
    pub(crate) source: &'a str,
    /// Without quotes.
    pub(crate) text: &'a str,
    pub(crate) form: WordForm,
}

impl<'a> ShellWord<'a> {
    pub(crate) const fn of(text: &'a str) -> Self {
        Self { source: text, text, form: WordForm::Literal }
    }

    pub(crate) fn is_literal(self) -> bool {
        self.form == WordForm::Literal
    }

    pub(crate) fn is_single(self) -> bool {
        matches!(self.form, WordForm::Literal | WordForm::Unknown)
    }

    pub(crate) fn literal(self) -> ShellResult<&'a str> {
        self.is_literal().then_some(self.text).ok_or_else(|| self.unknown())
    }

    pub(crate) fn unknown(self) -> ShellObjection {
        unknown(self.source, "has a value that is not known before the command runs")
    }

    /// The text with which every argument from this word begins.
    pub(crate) fn prefix(self) -> &'a str {
        match self.form {
            WordForm::Literal | WordForm::Unknown => self.text,
            WordForm::Glob => self.text.split(WILDCARDS).next().unwrap_or_default(),
            WordForm::Split => "",
        }
    }
}

impl WordForm {
    /// The form once a part with an unknown value is added.
    pub(crate) fn with_unknown(self, is_single: bool) -> Self {
        match is_single && self != Self::Split {
            true => Self::Unknown,
            false => Self::Split,
        }
    }

    /// The form of a word that also has a wildcard.
    pub(crate) const fn with_wildcard(self) -> Self {
        match self {
            Self::Literal | Self::Glob => Self::Glob,
            Self::Unknown | Self::Split => Self::Split,
        }
    }
}

/// The words as they were written, as far as a message shows them.
pub(crate) fn joined(words: &[ShellWord<'_>]) -> String {
    let parts = words.iter().flat_map(|word| [" ", word.source]);
    parts.skip(1).flat_map(str::chars).take(QUOTED_CHARS + 1).collect()
}

/// Whether the text can name a shell variable.
pub fn is_variable_name(text: &str) -> bool {
    text.starts_with(|c: char| !c.is_ascii_digit())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// The name in `NAME=value`.
pub(crate) fn assigned_name(text: &str) -> Option<&str> {
    let (name, _) = text.split_once('=')?;
    is_variable_name(name).then_some(name)
}
