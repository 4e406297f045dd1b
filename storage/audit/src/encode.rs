//! The canonical encoding of records: compact JSON, with fields in the order of their declaration.
//!
//! Encoding cannot fail. A string over its limit is truncated at a character boundary and ends in
//! `…`. A list over its limit is truncated, and the number of omitted items follows as
//! `<name>_more`. Limits count encoded bytes, so the longest record is known in advance and stays
//! under `RECORD_BYTES_MAX`.

use alloc::vec::Vec;

use tollbook_text::Micros;

use crate::hex;
use crate::limits::{ID_BYTES_MAX, INTEGER_MAX};

/// Marks the end of a truncated string.
pub(crate) const CUT: &str = "…";

/// Whether a character is written as `\u` and four hex digits: the C0 and C1 controls, and
/// characters that break or reorder a line. This makes a record safe to print to a terminal.
pub(crate) const fn is_escaped(c: char) -> bool {
    matches!(
        c,
        '\0'..='\u{1f}'
            | '\u{7f}'..='\u{9f}'
            | '\u{61c}'
            | '\u{200e}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}'
            | '\u{feff}'
    )
}

/// The length of a prefix of plain ASCII, which needs no escaping. Further bytes may be plain too.
/// Checks eight bytes at a time, because this dominates the cost of reading a record.
#[inline]
pub(crate) fn plain_prefix(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    const HIGH: u64 = u64::from_le_bytes([0x80; 8]);
    let mut length = 0;
    for eight in bytes.as_chunks::<8>().0 {
        let word = u64::from_le_bytes(*eight);
        // Each term sets the high bit of the ASCII bytes that it detects, by making them wrap below
        // zero or exceed 0x7f.
        let is = |byte: u8| (word ^ (ONES * u64::from(byte))).wrapping_sub(ONES);
        let control = word.wrapping_sub(ONES * 0x20);
        let delete = (word & !HIGH) + ONES;
        let marks = (is(b'"') | is(b'\\') | control | delete | word) & HIGH;
        if marks != 0 {
            // A borrow can mark bytes after the first special byte, but never before it.
            return length + usize::try_from(marks.trailing_zeros() / 8).unwrap_or(0);
        }
        length += 8;
    }
    length
}

fn is_plain(text: &str) -> bool {
    // Without an early exit, the compiler checks many bytes at once.
    text.bytes().fold(true, |is_plain, byte| {
        is_plain & matches!(byte, 0x20..0x7f) & (byte != b'"') & (byte != b'\\')
    })
}

/// Whether `text` fits a field of `limit` encoded bytes without truncation.
#[must_use]
pub fn fits(text: &str, limit: usize) -> bool {
    text.len() <= limit && quote(text).len() <= limit + 2
}

/// `text` as a JSON string, escaped as in a record but never truncated.
pub(crate) fn quote(text: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len() + 2);
    RecordWriter { out: &mut out }.value_text(text, usize::MAX);
    out
}

/// The first `limit` items, and the number of the others.
pub(crate) fn first_items<T>(items: &[T], limit: usize) -> (&[T], u64) {
    let (first, others) = items.split_at(limit.min(items.len()));
    (first, others.len() as u64)
}

/// A record or a part of one, as `fields!` declares it.
pub(crate) trait WriteFields: Copy {
    /// Writes each field after a comma.
    fn write(&self, writer: &mut RecordWriter<'_>);
}

/// The limits of the strings of a list's item, in their order.
pub(crate) type ItemLimits<'l> = core::slice::Iter<'l, usize>;

pub(crate) trait WriteItem {
    fn write_item(&self, writer: &mut RecordWriter<'_>, limits: &mut ItemLimits<'_>);
}

impl WriteItem for &str {
    fn write_item(&self, writer: &mut RecordWriter<'_>, limits: &mut ItemLimits<'_>) {
        writer.value_text(self, limits.next().copied().unwrap_or(ID_BYTES_MAX));
    }
}

impl WriteItem for u64 {
    fn write_item(&self, writer: &mut RecordWriter<'_>, _: &mut ItemLimits<'_>) {
        writer.value_integer(*self);
    }
}

impl WriteItem for u32 {
    fn write_item(&self, writer: &mut RecordWriter<'_>, _: &mut ItemLimits<'_>) {
        writer.value_integer((*self).into());
    }
}

impl<A: WriteItem, B: WriteItem> WriteItem for (A, B) {
    fn write_item(&self, writer: &mut RecordWriter<'_>, limits: &mut ItemLimits<'_>) {
        writer.out.push(b'[');
        self.0.write_item(writer, limits);
        writer.out.push(b',');
        self.1.write_item(writer, limits);
        writer.out.push(b']');
    }
}

impl<A: WriteItem, B: WriteItem, C: WriteItem> WriteItem for (A, B, C) {
    fn write_item(&self, writer: &mut RecordWriter<'_>, limits: &mut ItemLimits<'_>) {
        writer.out.push(b'[');
        self.0.write_item(writer, limits);
        writer.out.push(b',');
        self.1.write_item(writer, limits);
        writer.out.push(b',');
        self.2.write_item(writer, limits);
        writer.out.push(b']');
    }
}

pub(crate) struct RecordWriter<'o> {
    pub(crate) out: &'o mut Vec<u8>,
}

/// The types of field; `record::declaration` describes them.
impl RecordWriter<'_> {
    #[inline]
    pub(crate) fn text(&mut self, key: &str, value: &str, limit: usize) {
        self.key(key);
        self.value_text(value, limit);
    }

    #[inline]
    pub(crate) fn group_text(&mut self, key: &str, value: &str, limit: usize) {
        self.text(key, value, limit);
    }

    #[inline]
    pub(crate) fn optional_text(&mut self, key: &str, value: Option<&str>, limit: usize) {
        if let Some(value) = value {
            self.text(key, value, limit);
        }
    }

    #[inline]
    pub(crate) fn integer(&mut self, key: &str, value: u64) {
        self.key(key);
        self.value_integer(value);
    }

    #[inline]
    pub(crate) fn small(&mut self, key: &str, value: u32) {
        self.integer(key, value.into());
    }

    #[inline]
    pub(crate) fn time(&mut self, key: &str, value: Micros) {
        self.integer(key, value.0);
    }

    pub(crate) fn port(&mut self, key: &str, value: Option<u16>) {
        if let Some(port) = value {
            self.integer(key, port.into());
        }
    }

    #[inline]
    pub(crate) fn count(&mut self, key: &str, count: u64) {
        if count > 0 {
            self.integer(key, count);
        }
    }

    pub(crate) fn boolean(&mut self, key: &str, value: bool) {
        self.key(key);
        self.out.extend_from_slice(if value { b"true" } else { b"false" });
    }

    #[inline]
    pub(crate) fn flag(&mut self, key: &str, is_set: bool) {
        if is_set {
            self.boolean(key, true);
        }
    }

    #[inline]
    pub(crate) fn list<T: WriteItem, const N: usize>(
        &mut self,
        key: &str,
        items: &[T],
        limit: usize,
        text_limits: [usize; N],
    ) {
        if items.is_empty() {
            return;
        }
        self.key(key);
        for (at, item) in items.iter().take(limit).enumerate() {
            self.out.push(if at == 0 { b'[' } else { b',' });
            item.write_item(self, &mut text_limits.iter());
        }
        self.out.push(b']');
    }

    #[inline]
    pub(crate) fn cut_list<T: WriteItem, const N: usize>(
        &mut self,
        [key, more_key]: [&str; 2],
        items: &[T],
        limit: usize,
        text_limits: [usize; N],
    ) {
        self.list(key, items, limit, text_limits);
        self.count(more_key, first_items(items, limit).1);
    }

    #[inline]
    pub(crate) fn group(&mut self, _: &str, fields: impl WriteFields) {
        fields.write(self);
    }

    #[inline]
    pub(crate) fn optional_group(&mut self, _: &str, fields: Option<impl WriteFields>) {
        if let Some(fields) = fields {
            fields.write(self);
        }
    }

    #[inline]
    pub(crate) fn optional_object(&mut self, key: &str, fields: Option<impl WriteFields>) {
        if let Some(fields) = fields {
            self.key(key);
            self.value_object(&fields);
        }
    }

    #[inline]
    pub(crate) fn sealed(
        &mut self,
        [key, commitment_key]: [&str; 2],
        value: Option<(&[u8; 32], &[u8])>,
        limit: usize,
    ) {
        if let Some((commitment, ciphertext)) = value {
            self.text(commitment_key, &hex(commitment), ID_BYTES_MAX);
            self.text(key, &hex(ciphertext), limit);
        }
    }
}

impl RecordWriter<'_> {
    /// Inlined with its callers, so that a constant name is stored without a call to copy it.
    #[inline]
    pub(crate) fn key(&mut self, name: &str) {
        self.out.extend_from_slice(b",\"");
        self.out.extend_from_slice(name.as_bytes());
        self.out.extend_from_slice(b"\":");
    }

    pub(crate) fn value_object(&mut self, fields: &impl WriteFields) {
        let start = self.out.len();
        fields.write(self);
        // The comma before the first field becomes the opening brace.
        if let Some(comma) = self.out.get_mut(start) {
            *comma = b'{';
        }
        self.out.push(b'}');
    }

    pub(crate) fn value_integer(&mut self, value: u64) {
        let quoted = value > INTEGER_MAX;
        if quoted {
            self.out.push(b'"');
        }
        let mut digits = [0; 20];
        let mut rest = value;
        let mut used = 0;
        for digit in digits.iter_mut().rev() {
            *digit = b'0' + u8::try_from(rest % 10).unwrap_or(0);
            rest /= 10;
            used += 1;
            if rest == 0 {
                break;
            }
        }
        self.out.extend_from_slice(digits.split_at(digits.len() - used).1);
        if quoted {
            self.out.push(b'"');
        }
    }

    /// `limit` counts the bytes between the quotes.
    fn value_text(&mut self, value: &str, limit: usize) {
        self.out.push(b'"');
        if value.len() <= limit && is_plain(value) {
            self.out.extend_from_slice(value.as_bytes());
            self.out.push(b'"');
            return;
        }
        let start = self.out.len();
        let mut fits = start;
        for c in value.chars() {
            if self.out.len() - start <= limit.saturating_sub(CUT.len()) {
                fits = self.out.len();
            }
            self.put_char(c);
            if self.out.len() - start > limit {
                self.out.truncate(fits);
                self.out.extend_from_slice(CUT.as_bytes());
                break;
            }
        }
        self.out.push(b'"');
    }

    fn put_char(&mut self, c: char) {
        if c == '"' || c == '\\' {
            self.out.push(b'\\');
            self.out.push(if c == '"' { b'"' } else { b'\\' });
        } else if is_escaped(c) {
            self.out.extend_from_slice(b"\\u");
            let mut units = [0; 2];
            for unit in c.encode_utf16(&mut units) {
                self.out.extend_from_slice(hex(&unit.to_be_bytes()).as_bytes());
            }
        } else {
            self.out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }
}
