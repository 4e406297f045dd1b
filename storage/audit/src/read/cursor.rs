//! Reads the tokens of a record: literals, strings and integers, each in its only valid encoding.

use crate::encode::{is_escaped, plain_prefix};
use crate::limits::INTEGER_MAX;

use super::newer::UnknownFieldState;
use super::{RecordError, RecordText};

/// Reads a record from its beginning to its end.
pub(super) struct RecordCursor<'a> {
    pub(super) rest: &'a str,
    length: usize,
    /// The state for skipping unknown fields; set from record version 2 on.
    pub(super) newer: Option<UnknownFieldState>,
}

/// Methods that take a name are inlined, so that names are compared as constants.
impl<'a> RecordCursor<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self { rest: text, length: text.len(), newer: None }
    }

    pub(super) const fn at(&self) -> usize {
        self.length - self.rest.len()
    }

    /// The text consumed since `rest` was `before`.
    pub(super) fn since(&self, before: &'a str) -> &'a str {
        let length = before.len() - self.rest.len();
        before.get(..length).unwrap_or_default()
    }

    #[inline(always)]
    pub(super) fn literal(&mut self, literal: &str) -> bool {
        let rest = self.rest.strip_prefix(literal);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    #[inline(always)]
    pub(super) fn token(&mut self, token: &str) -> Option<()> {
        self.literal(token).then_some(())
    }

    /// Consumes `,"name":` if it is next. From version 2 on, unknown fields before it are skipped.
    #[inline(always)]
    pub(super) fn key(&mut self, name: &str) -> bool {
        self.is_next(name) || (self.newer.is_some() && self.is_behind(name))
    }

    #[inline(never)]
    fn is_behind(&mut self, name: &str) -> bool {
        self.pass_over() && self.is_next(name)
    }

    #[inline(always)]
    fn is_next(&mut self, name: &str) -> bool {
        let rest = self.rest.strip_prefix(",\"").and_then(|rest| rest.strip_prefix(name));
        let rest = rest.and_then(|rest| rest.strip_prefix("\":"));
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    #[inline(always)]
    pub(super) fn expect<T>(
        &mut self,
        name: &'static str,
        value: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Result<T, RecordError> {
        let at = self.at();
        value(self).ok_or(RecordError::Field { name, at })
    }

    #[inline(always)]
    pub(super) fn field<T>(
        &mut self,
        name: &'static str,
        value: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Result<T, RecordError> {
        self.expect(name, |c| if c.key(name) { value(c) } else { None })
    }

    #[inline(always)]
    pub(super) fn text(&mut self, name: &'static str) -> Result<RecordText<'a>, RecordError> {
        self.field(name, Self::value_text)
    }

    #[inline(always)]
    pub(super) fn optional(
        &mut self,
        name: &'static str,
    ) -> Result<Option<RecordText<'a>>, RecordError> {
        if self.key(name) { self.expect(name, Self::value_text).map(Some) } else { Ok(None) }
    }

    #[inline(always)]
    pub(super) fn integer(&mut self, name: &'static str) -> Result<u64, RecordError> {
        self.field(name, Self::value_integer)
    }

    #[inline(always)]
    pub(super) fn small(&mut self, name: &'static str) -> Result<u32, RecordError> {
        self.field(name, |c| u32::try_from(c.value_integer()?).ok())
    }

    pub(super) fn boolean(&mut self, name: &'static str) -> Result<bool, RecordError> {
        self.field(name, |c| {
            let value = c.literal("true");
            (value || c.literal("false")).then_some(value)
        })
    }

    /// Reads an optional count, which must not be zero.
    #[inline(always)]
    pub(super) fn more(&mut self, name: &'static str) -> Result<(), RecordError> {
        if !self.key(name) {
            return Ok(());
        }
        self.expect(name, |c| (c.value_integer()? > 0).then_some(()))
    }

    /// Reads an optional list, which must not be empty.
    #[inline(always)]
    pub(super) fn array(
        &mut self,
        name: &'static str,
        limit: usize,
        item: impl Fn(&mut Self) -> Option<()>,
    ) -> Result<(), RecordError> {
        if !self.key(name) {
            return Ok(());
        }
        self.expect(name, |c| {
            c.token("[")?;
            for _ in 0..limit {
                item(c)?;
                if c.literal("]") {
                    return Some(());
                }
                c.token(",")?;
            }
            None
        })
    }

    /// Reads an integer: digits up to `INTEGER_MAX`, and a quoted string of digits above it.
    pub(super) fn value_integer(&mut self) -> Option<u64> {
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

    pub(super) fn value_text(&mut self) -> Option<RecordText<'a>> {
        let rest = self.rest.strip_prefix('"')?;
        let plain = plain_prefix(rest.as_bytes());
        let end = if rest.as_bytes().get(plain) == Some(&b'"') {
            plain
        } else {
            end_of_text(rest, plain)?
        };
        let (raw, after) = rest.split_at_checked(end)?;
        self.rest = after.get(1..)?;
        Some(RecordText(raw))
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
