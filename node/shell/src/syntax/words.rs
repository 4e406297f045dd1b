//! Scans one word: its quotes, wildcards and substitutions.

use alloc::string::String;
use alloc::vec::Vec;

use super::scanner::{ItemRole, ScannedItem, ShellScanner, ambiguous, unparsable};
use crate::objection::{ShellObjection, ShellResult, unknown};
use crate::word::WordForm;

/// Stands in for each quoted part of a word.
const QUOTED: char = '"';

impl ScannedItem<'_> {
    fn push(&mut self, c: char) {
        if self.form == WordForm::Literal {
            self.text.push(c);
        }
    }

    fn push_unknown(&mut self, is_single: bool) {
        self.form = match is_single && self.form != WordForm::Split {
            true => WordForm::Unknown,
            false => WordForm::Split,
        };
    }
}

impl<'a> ShellScanner<'a> {
    pub(super) fn word(&mut self) -> ShellResult<ScannedItem<'a>> {
        let start = self.rest;
        let mut item = ScannedItem {
            role: ItemRole::Word,
            substitutions: Vec::new(),
            source: "",
            text: String::new(),
            form: WordForm::Literal,
        };
        if self.eat("<(") {
            self.substitution(&mut item)?;
            // The real path differs, but is a pipe from a checked command too.
            item.text.push_str("/dev/stdin");
            if !self.is_at_word_end() {
                return Err(ambiguous(start));
            }
        }
        let mut unquoted = String::new();
        while !self.is_at_word_end() {
            unquoted.push(self.piece(&mut item)?);
        }
        item.source = self.since(start);
        if item.source.is_empty() {
            return Err(unparsable(start));
        }
        // Functions, arrays, extended globs, zsh's glob qualifiers and bash's `{name}>file`.
        if self.rest.starts_with('(')
            || self.rest.starts_with("<(")
            || (unquoted.ends_with('}') && self.rest.starts_with(['<', '>']))
        {
            return Err(unknown(start, "uses syntax that cannot be checked"));
        }
        check_braces(item.source, &unquoted)?;
        if unquoted.contains(['*', '?', '[']) && item.source != "[" {
            item.form = match item.form {
                WordForm::Literal | WordForm::Glob => WordForm::Glob,
                WordForm::Unknown | WordForm::Split => WordForm::Split,
            };
        }
        Ok(item)
    }

    fn is_at_word_end(&self) -> bool {
        let is_operator = |c| matches!(c, '\n' | ';' | '&' | '|' | '(' | ')' | '<' | '>');
        self.peek().is_none_or(is_operator) || self.is_at_blank()
    }

    /// Scans one unquoted character and returns it, or one quoted part or expansion.
    fn piece(&mut self, item: &mut ScannedItem<'a>) -> ShellResult<char> {
        let start = self.rest;
        match self.advance().ok_or_else(|| unparsable(start))? {
            '\'' => {
                let (text, rest) = self.rest.split_once('\'').ok_or_else(|| unclosed(start))?;
                text.chars().for_each(|c| item.push(c));
                self.rest = rest;
            }
            '"' => self.double_quoted(item, start)?,
            '\\' => {
                let escaped = self.advance().filter(|c| *c != '\n');
                item.push(escaped.ok_or_else(|| ambiguous(start))?);
            }
            '$' => self.dollar(item, start, false)?,
            '`' => return Err(expansion(start)),
            // zsh evaluates what follows `~[`.
            '~' if self.peek() == Some('[') => return Err(expansion(start)),
            '~' if item.text.is_empty() || item.text.ends_with(['=', ':']) => {
                item.push_unknown(true);
            }
            // zsh replaces `=ls` with the program's path.
            '=' if item.text.is_empty() && !self.is_at_word_end() => item.push_unknown(true),
            c if c.is_control() || is_wide_space(c) => return Err(ambiguous(start)),
            c => {
                item.push(c);
                return Ok(c);
            }
        }
        Ok(QUOTED)
    }

    fn double_quoted(&mut self, item: &mut ScannedItem<'a>, start: &str) -> ShellResult {
        loop {
            let here = self.rest;
            match self.advance().ok_or_else(|| unclosed(start))? {
                '"' => return Ok(()),
                '$' => self.dollar(item, here, true)?,
                '`' => return Err(expansion(here)),
                '\\' => match self.advance().ok_or_else(|| unclosed(start))? {
                    '\n' => {}
                    c @ ('$' | '`' | '"' | '\\') => item.push(c),
                    c => {
                        item.push('\\');
                        item.push(c);
                    }
                },
                c => item.push(c),
            }
        }
    }

    /// Scans what follows a `$`.
    fn dollar(&mut self, item: &mut ScannedItem<'a>, start: &str, is_quoted: bool) -> ShellResult {
        if self.rest.starts_with("((") || self.rest.starts_with("\\\n") {
            return Err(expansion(start));
        }
        if self.eat("(") {
            item.push_unknown(is_quoted);
            return self.substitution(item);
        }
        if self.eat("?") {
            item.push_unknown(true);
            // zsh reads a subscript or a modifier here.
            return match self.rest.starts_with(['[', ':']) || self.rest.starts_with("\\\n") {
                true => Err(expansion(start)),
                false => Ok(()),
            };
        }
        let is_plain = |c| " \t\n/|),.;".contains(c) || (is_quoted && "\"'\\".contains(c));
        if !self.peek().is_none_or(is_plain) {
            return Err(expansion(start));
        }
        item.push('$');
        Ok(())
    }

    fn substitution(&mut self, item: &mut ScannedItem<'a>) -> ShellResult {
        if self.rest.starts_with('(') {
            return Err(ambiguous(self.rest));
        }
        self.count_token()?;
        self.descend()?;
        item.substitutions.push(self.script(true)?);
        self.depth -= 1;
        Ok(())
    }
}

/// Accepts braces that no shell expands or takes for a group, as in `{}` and `stash@{0}`.
fn check_braces(source: &str, unquoted: &str) -> ShellResult {
    if matches!(source, "{" | "}") {
        return Ok(());
    }
    let mut open = 0_usize;
    let mut previous = ' ';
    for c in unquoted.chars() {
        match (previous, c) {
            (_, '{') => open += 1,
            (_, '}') => open = open.checked_sub(1).ok_or_else(|| ambiguous(source))?,
            (_, ',' | QUOTED) | ('.', '.') if open > 0 => return Err(expansion(source)),
            _ => {}
        }
        previous = c;
    }
    (open == 0).then_some(()).ok_or_else(|| ambiguous(source))
}

/// Whether the character separates words in some locale. The list does not follow Unicode's
/// versions.
fn is_wide_space(c: char) -> bool {
    matches!(c, '\u{a0}' | '\u{1680}' | '\u{205f}' | '\u{3000}')
        || matches!(c, '\u{2000}'..='\u{200b}' | '\u{2028}'..='\u{202f}')
}

fn expansion(start: &str) -> ShellObjection {
    let part = start.split([' ', '\n', '"']).next().unwrap_or(start);
    unknown(part, "is an expansion that cannot be checked")
}

fn unclosed(start: &str) -> ShellObjection {
    unknown(start, "has no closing quote")
}
