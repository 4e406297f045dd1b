//! Scans the further syntax that a blocklist accepts. Its values are unknown, but every command in
//! it is found.

use super::scanner::{ScannedItem, ShellScanner, unparsable};
use super::words::{expansion, unclosed};
use crate::objection::ShellResult;

impl<'a> ShellScanner<'a> {
    /// Scans `$'…'`, `$((…))`, `${…}` or a special parameter after its `$`, if one follows.
    pub(super) fn bash_expansion(
        &mut self,
        item: &mut ScannedItem<'a>,
        start: &str,
        is_quoted: bool,
    ) -> ShellResult<bool> {
        if !is_quoted && self.eat("'") {
            while !self.eat("'") {
                match self.advance().ok_or_else(|| unclosed(start))? {
                    '\\' => drop(self.advance().inspect(|_| item.push_unknown(true))),
                    c => item.push(c),
                }
            }
            return Ok(true);
        }
        if self.rest.starts_with("((") {
            self.brackets(item, ['(', ')'])?;
        } else if self.rest.starts_with('{') {
            self.brackets(item, ['{', '}'])?;
        } else if self.rest.starts_with(|c: char| c.is_ascii_digit() || "@*#$!-".contains(c)) {
            self.advance();
        } else {
            return Ok(false);
        }
        item.push_unknown(is_quoted);
        Ok(true)
    }

    /// Scans from an opening bracket past its partner.
    fn brackets(&mut self, item: &mut ScannedItem<'a>, [open, close]: [char; 2]) -> ShellResult {
        let start = self.rest;
        let mut level = 0_usize;
        item.push_unknown(true);
        self.descend()?;
        loop {
            match self.expandable(item)?.ok_or_else(|| unparsable(start))? {
                c if c == open => level += 1,
                c if c == close && level == 1 => break,
                c if c == close => level -= 1,
                // A quote could hide a bracket.
                '\'' => return Err(expansion(start)),
                _ => {}
            }
        }
        self.depth -= 1;
        Ok(())
    }

    /// Scans one character, or the expansion that it begins. Quotes mean nothing here.
    fn expandable(&mut self, item: &mut ScannedItem<'a>) -> ShellResult<Option<char>> {
        let start = self.rest;
        let next = self.advance();
        match next {
            Some('\\') => drop(self.advance()),
            Some('$') => self.dollar(item, start, true)?,
            Some('`') => self.backticks(item, start, true)?,
            Some(_) | None => {}
        }
        Ok(next)
    }

    /// Finds the substitutions in a here-document whose delimiter has no quotes.
    pub(super) fn expand_document(&self, item: &mut ScannedItem<'a>, body: &'a str) -> ShellResult {
        let mut scanner = Self { rest: body, ..*self };
        while scanner.expandable(item)?.is_some() {}
        Ok(())
    }

    /// Scans what follows an opening backtick.
    pub(super) fn backticks(
        &mut self,
        item: &mut ScannedItem<'a>,
        start: &str,
        is_quoted: bool,
    ) -> ShellResult {
        // A backslash is removed before the inner command is read.
        let found = self.rest.split_once('`').filter(|it| self.is_bash() && !it.0.contains('\\'));
        let (inner, rest) = found.ok_or_else(|| expansion(start))?;
        let mut scanner = Self { rest: inner, ..*self };
        scanner.count_token()?;
        scanner.descend()?;
        item.substitutions.push(scanner.script(false)?);
        item.push_unknown(is_quoted);
        self.rest = rest;
        Ok(())
    }

    /// Scans the elements of `name=(…)`, past the closing parenthesis.
    pub(super) fn array(&mut self, item: &mut ScannedItem<'a>) -> ShellResult {
        item.push_unknown(true);
        self.words_until(")", item)
    }

    /// Scans the inside of `[[ … ]]` or an array, and keeps only its substitutions.
    pub(super) fn words_until(&mut self, end: &str, item: &mut ScannedItem<'a>) -> ShellResult {
        let start = self.rest;
        self.descend()?;
        while !self.eat(end) {
            self.count_token()?;
            if self.is_at_word_end() && !self.rest.starts_with("<(") {
                self.advance().ok_or_else(|| unparsable(start))?;
            } else {
                item.substitutions.append(&mut self.word()?.substitutions);
            }
        }
        self.depth -= 1;
        Ok(())
    }
}
