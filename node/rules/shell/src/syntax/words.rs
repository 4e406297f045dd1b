//! Scans one word: its quotes, wildcards and substitutions.

use alloc::string::String;
use alloc::vec::Vec;

use super::scanner::{
    ItemRole, ScannedItem, ShellScanner, ShellSyntax, WordPart, ambiguous, unparsable,
};
use crate::objection::{ShellObjection, ShellResult, unknown};
use crate::word::{WordForm, is_variable_name};

/// Stands in for each quoted part of a word.
const QUOTED: char = '"';

impl<'a> ScannedItem<'a> {
    pub(super) fn new(syntax: ShellSyntax) -> Self {
        Self {
            role: ItemRole::Word,
            substitutions: Vec::new(),
            source: "",
            text: String::new(),
            form: WordForm::Literal,
            parts: (syntax > ShellSyntax::Literal).then(Vec::new),
            has_wildcard: false,
        }
    }

    pub(super) fn push(&mut self, c: char) {
        if self.form == WordForm::Literal {
            self.text.push(c);
        }
        if let Some(parts) = &mut self.parts {
            match parts.last_mut() {
                Some(WordPart::Text(text)) => text.push(c),
                Some(_) | None => parts.push(WordPart::Text(c.into())),
            }
        }
    }

    pub(super) fn push_unknown(&mut self, is_single: bool) {
        self.push_part(WordPart::Unknown { is_single }, is_single);
    }

    fn push_part(&mut self, part: WordPart<'a>, is_single: bool) {
        self.form = self.form.with_unknown(is_single);
        if let Some(parts) = &mut self.parts {
            parts.push(part);
        }
    }
}

impl<'a> ShellScanner<'a> {
    pub(super) fn word(&mut self) -> ShellResult<ScannedItem<'a>> {
        let start = self.rest;
        let mut item = ScannedItem::new(self.syntax);
        if self.eat("<(") || (self.is_bash() && self.eat(">(")) {
            self.substitution(&mut item)?;
            // The real path differs, but is a pipe from a checked command too.
            let path = if start.starts_with('<') { "/dev/stdin" } else { "/dev/stdout" };
            path.chars().for_each(|c| item.push(c));
            if !self.is_at_word_end() {
                return Err(ambiguous(start));
            }
        }
        let mut unquoted = String::new();
        while !self.is_at_word_end() {
            let is_first = self.rest.len() == start.len();
            unquoted.push(self.piece(&mut item, is_first || unquoted.ends_with('='))?);
        }
        if self.is_bash() && unquoted.ends_with('=') && self.eat("(") {
            self.array(&mut item)?;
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
        match check_braces(item.source, &unquoted) {
            // What comes before the braces is known.
            Err(_) if self.is_bash() => item.push_unknown(false),
            result => result?,
        }
        item.has_wildcard = unquoted.contains(['*', '?', '[']) && item.source != "[";
        if item.has_wildcard {
            item.form = item.form.with_wildcard();
        }
        Ok(item)
    }

    pub(super) fn is_at_word_end(&self) -> bool {
        let is_operator = |c| matches!(c, '\n' | ';' | '&' | '|' | '(' | ')' | '<' | '>');
        self.peek().is_none_or(is_operator) || self.is_at_blank()
    }

    /// Scans one unquoted character and returns it, or one quoted part or expansion.
    fn piece(&mut self, item: &mut ScannedItem<'a>, may_be_home: bool) -> ShellResult<char> {
        let start = self.rest;
        match self.advance().ok_or_else(|| unparsable(start))? {
            '\'' => {
                let (text, rest) = self.rest.split_once('\'').ok_or_else(|| unclosed(start))?;
                text.chars().for_each(|c| item.push(c));
                self.rest = rest;
            }
            '"' => self.double_quoted(item, start)?,
            '\\' if self.is_bash() && self.eat("\n") => {}
            '\\' => {
                let escaped = self.advance().filter(|c| *c != '\n');
                item.push(escaped.ok_or_else(|| ambiguous(start))?);
            }
            '$' => self.dollar(item, start, false)?,
            '`' => self.backticks(item, start, false)?,
            // zsh evaluates what follows `~[`.
            '~' if self.peek() == Some('[') => return Err(expansion(start)),
            '~' if may_be_home && (self.is_at_word_end() || self.peek() == Some('/')) => {
                item.push_part(WordPart::Tilde, true);
            }
            '~' if item.text.is_empty() || item.text.ends_with(['=', ':']) => {
                item.push_unknown(true);
            }
            // zsh replaces `=ls` with the program's path.
            '=' if item.text.is_empty() && !self.is_at_word_end() && !self.is_bash() => {
                item.push_unknown(true);
            }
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
                '`' => self.backticks(item, here, true)?,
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
    pub(super) fn dollar(
        &mut self,
        item: &mut ScannedItem<'a>,
        start: &str,
        is_quoted: bool,
    ) -> ShellResult {
        if let Some(name) = self.variable() {
            item.push_part(WordPart::Variable { name, is_quoted }, is_quoted);
            return self.check_no_modifier(start);
        }
        if self.is_bash() && self.bash_expansion(item, start, is_quoted)? {
            return Ok(());
        }
        if self.rest.starts_with("((") || self.rest.starts_with("\\\n") {
            return Err(expansion(start));
        }
        if self.eat("(") {
            item.push_unknown(is_quoted);
            return self.substitution(item);
        }
        if self.eat("?") {
            item.push_unknown(true);
            return match self.rest.starts_with(':') && !self.is_bash() {
                true => Err(expansion(start)),
                false => self.check_no_modifier(start),
            };
        }
        let is_plain = |c| " \t\n/|),.;".contains(c) || (is_quoted && "\"'\\".contains(c));
        if !self.peek().is_none_or(is_plain) && !self.is_bash() {
            return Err(expansion(start));
        }
        item.push('$');
        Ok(())
    }

    /// Scans `NAME` or `{NAME}`, if variables are followed.
    fn variable(&mut self) -> Option<&'a str> {
        let inner = self.rest.strip_prefix('{');
        let text = inner.unwrap_or(self.rest);
        let after = text.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
        let name = text.get(..text.len() - after.len()).filter(|name| is_variable_name(name))?;
        let after = if inner.is_some() { after.strip_prefix('}')? } else { after };
        (self.syntax > ShellSyntax::Literal).then(|| {
            self.rest = after;
            name
        })
    }

    /// After a variable, zsh reads a subscript, a modifier or more letters of any alphabet.
    fn check_no_modifier(&self, start: &str) -> ShellResult {
        let modifier = self.rest.strip_prefix(':');
        let is_modifier = modifier.is_some_and(|it| {
            it.starts_with(|c: char| c.is_ascii_alphabetic() || "&\\".contains(c))
        });
        let goes_on = self.rest.starts_with('[')
            || self.rest.starts_with("\\\n")
            || (!start.starts_with("$?") && self.peek().is_some_and(|c| !c.is_ascii()));
        match (is_modifier || goes_on) && !self.is_bash() {
            true => Err(expansion(start)),
            false => Ok(()),
        }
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
    if open == 0 { Ok(()) } else { Err(ambiguous(source)) }
}

/// Whether the character separates words in some locale. The list does not follow Unicode's
/// versions.
fn is_wide_space(c: char) -> bool {
    matches!(c, '\u{a0}' | '\u{1680}' | '\u{205f}' | '\u{3000}')
        || matches!(c, '\u{2000}'..='\u{200b}' | '\u{2028}'..='\u{202f}')
}

pub(super) fn expansion(start: &str) -> ShellObjection {
    let part = start.split([' ', '\n', '"']).next().unwrap_or(start);
    unknown(part, "is an expansion that cannot be checked")
}

pub(super) fn unclosed(start: &str) -> ShellObjection {
    unknown(start, "has no closing quote")
}
