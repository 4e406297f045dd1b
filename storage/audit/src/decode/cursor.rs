//! Reads the tokens of a record: literals, strings and integers, each in its only valid encoding.

use crate::encode::{is_escaped, plain_prefix};
use crate::limits::INTEGER_MAX;

use super::newer::UnknownFieldState;
use super::{RecordError, RecordText};

/// Reads a record from its beginning to its end.
pub(crate) struct RecordCursor<'a> {
    pub(crate) rest: &'a str,
    /// The whole record.
    pub(crate) text: &'a str,
    /// What precedes the next key: a comma, or the brace that opens an object.
    pub(crate) separator: u8,
    /// The state for skipping unknown fields; set from record version 2 on.
    pub(crate) newer: Option<UnknownFieldState>,
}

/// Methods that take a name are inlined, so that names are compared as constants.
impl<'a> RecordCursor<'a> {
    pub(crate) const fn new(text: &'a str) -> Self {
        Self { rest: text, text, separator: b',', newer: None }
    }

    pub(crate) const fn at(&self) -> usize {
        self.text.len() - self.rest.len()
    }

    /// The text consumed since `rest` was `before`.
    pub(crate) fn since(&self, before: &'a str) -> &'a str {
        let length = before.len() - self.rest.len();
        before.get(..length).unwrap_or_default()
    }

    #[inline(always)]
    pub(crate) fn literal(&mut self, literal: &str) -> bool {
        let rest = self.rest.strip_prefix(literal);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    #[inline(always)]
    pub(crate) fn token(&mut self, token: &str) -> Option<()> {
        self.literal(token).then_some(())
    }

    /// Consumes `,"name":` if it is next. From version 2 on, unknown fields before it are skipped.
    #[inline(always)]
    pub(crate) fn key(&mut self, name: &str) -> bool {
        self.is_next(name) || (self.newer.is_some() && self.is_behind(name))
    }

    #[inline(never)]
    fn is_behind(&mut self, name: &str) -> bool {
        self.pass_over() && self.is_next(name)
    }

    #[inline(always)]
    fn is_next(&mut self, name: &str) -> bool {
        if self.rest.as_bytes().first() != Some(&self.separator) {
            return false;
        }
        let rest = self.rest.get(1..).and_then(|rest| rest.strip_prefix('"')?.strip_prefix(name));
        let Some(rest) = rest.and_then(|rest| rest.strip_prefix("\":")) else {
            return false;
        };
        self.rest = rest;
        self.separator = b',';
        true
    }

    #[inline(always)]
    pub(crate) fn expect<T>(
        &mut self,
        name: &'static str,
        value: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Result<T, RecordError> {
        let at = self.at();
        value(self).ok_or(RecordError::Field { name, at })
    }

    #[inline(always)]
    pub(crate) fn field<T>(
        &mut self,
        name: &'static str,
        value: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Result<T, RecordError> {
        self.expect(name, |c| if c.key(name) { value(c) } else { None })
    }

    #[inline(always)]
    pub(crate) fn optional<T>(
        &mut self,
        name: &'static str,
        value: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Result<Option<T>, RecordError> {
        if self.key(name) { self.expect(name, value).map(Some) } else { Ok(None) }
    }

    #[inline(always)]
    pub(crate) fn raw_text(&mut self, name: &'static str) -> Result<RecordText<'a>, RecordError> {
        self.field(name, Self::value_text)
    }

    /// Reads an integer: digits up to `INTEGER_MAX`, and a quoted string of digits above it.
    pub(crate) fn value_integer(&mut self) -> Option<u64> {
        let quoted = self.literal("\"");
        let mut value = 0_u64;
        let mut length = 0;
        for byte in self.rest.bytes().take_while(u8::is_ascii_digit) {
            value = value.checked_mul(10)?.checked_add(u64::from(byte - b'0'))?;
            length += 1;
        }
        let (digits, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        if quoted {
            self.token("\"")?;
        }
        let one_spelling = length == 1 || (length > 1 && !digits.starts_with('0'));
        (one_spelling && quoted == (value > INTEGER_MAX)).then_some(value)
    }

    pub(crate) fn value_text(&mut self) -> Option<RecordText<'a>> {
        self.scan_text().map(|(text, _)| text)
    }

    /// Reads a string, and tells whether it is certain to have no escapes.
    pub(crate) fn scan_text(&mut self) -> Option<(RecordText<'a>, bool)> {
        let rest = self.rest.strip_prefix('"')?;
        let plain = plain_prefix(rest.as_bytes());
        let end = if rest.as_bytes().get(plain) == Some(&b'"') {
            plain
        } else {
            end_of_text(rest, plain)?
        };
        let (raw, after) = rest.split_at_checked(end)?;
        self.rest = after.get(1..)?;
        Some((RecordText(raw), end == plain))
    }
}

/// The offset of a string's closing quote, given that it is plain up to `at`. `None` if the string
/// is not canonically encoded.
fn end_of_text(text: &str, mut at: usize) -> Option<usize> {
    let bytes = text.as_bytes();
    let mut ascii = true;
    loop {
        at += plain_prefix(bytes.get(at..)?);
        match *bytes.get(at)? {
            b'"' => break,
            b'\\' => at += unescape(text.get(at..)?)?.1,
            0..0x20 | 0x7f => return None,
            byte => {
                ascii &= byte.is_ascii();
                at += 1;
            }
        }
    }
    (ascii || !text.get(..at)?.chars().any(is_escaped)).then_some(at)
}

/// The character of the escape that `text` begins with, and the escape's length. Accepts only the
/// escapes that the encoder writes.
pub(super) fn unescape(text: &str) -> Option<(char, usize)> {
    let escape = text.strip_prefix('\\')?;
    if escape.starts_with(['"', '\\']) {
        return Some((escape.chars().next()?, 2));
    }
    let hex = escape.strip_prefix('u')?.get(..4)?;
    let lower = hex.bytes().all(|b| b.is_ascii_digit() || matches!(b, b'a'..=b'f'));
    let c = char::from_u32(u32::from_str_radix(hex, 16).ok()?)?;
    (lower && is_escaped(c)).then_some((c, 6))
}
