//! Decodes the escapes of a JSON string.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;
use core::str::Chars;

use crate::scan;

const BLOCK_BYTES: usize = 32;

/// The decoded characters of a JSON string. A lone surrogate or a malformed escape yields U+FFFD,
/// but the parser and the profile reject those first.
#[derive(Clone, Debug)]
pub struct Unescaped<'d> {
    rest: Chars<'d>,
}

impl<'d> Unescaped<'d> {
    pub(super) fn new(inner: &'d str) -> Self {
        Self { rest: inner.chars() }
    }

    /// All characters. JSON in a string has an escape every few bytes, so the pieces between them
    /// are copied as whole blocks, which needs no call.
    pub(crate) fn into_text(self) -> String {
        let source = self.rest.as_str().as_bytes();
        let mut text = vec![0; source.len() + BLOCK_BYTES];
        let mut from = 0;
        let mut end = 0;
        self.each_escape(|written, meaning| {
            let piece = written.start - from;
            let block = source.split_at(from).1.first_chunk::<BLOCK_BYTES>();
            match block.zip(text.split_at_mut(end).1.first_chunk_mut()) {
                Some((block, place)) if piece <= BLOCK_BYTES => *place = *block,
                Some(_) | None => copy(&mut text, end, source.get(from..written.start)),
            }
            end += piece;
            match (u8::try_from(meaning), text.get_mut(end)) {
                (Ok(ascii @ ..0x80), Some(place)) => *place = ascii,
                _ => copy(&mut text, end, Some(meaning.encode_utf8(&mut [0; 4]).as_bytes())),
            }
            end += meaning.len_utf8();
            from = written.end;
        });
        text.truncate(end);
        text.extend_from_slice(source.split_at(from).1);
        String::from_utf8(text).expect("escapes begin and end between characters")
    }

    /// The decoded length in UTF-8 bytes.
    pub(crate) fn utf8_bytes(self) -> usize {
        let mut bytes = self.source_left();
        self.each_escape(|written, meaning| bytes = bytes + meaning.len_utf8() - written.len());
        bytes
    }

    /// Calls `show` with the range and the character of each escape.
    #[inline(always)]
    fn each_escape(self, mut show: impl FnMut(Range<usize>, char)) {
        let (source, mut end) = (self.rest.as_str(), 0);
        for at in scan::places(source.as_bytes(), |block| scan::equal(block, b'\\')) {
            // This backslash may be part of the previous escape.
            if at < end {
                continue;
            }
            let (meaning, length) = match source.as_bytes().get(at + 1) {
                Some(b'"') => ('"', 2),
                Some(b'n') => ('\n', 2),
                Some(_) | None => any_escape(source.split_at(at).1),
            };
            end = at + length;
            show(at..end, meaning);
        }
    }

    /// Bytes of the source that were not read yet, escapes as written.
    pub(crate) fn source_left(&self) -> usize {
        self.rest.as_str().len()
    }
}

impl Iterator for Unescaped<'_> {
    type Item = char;

    fn next(&mut self) -> Option<char> {
        match self.rest.next()? {
            '\\' => Some(escape(&mut self.rest).unwrap_or(char::REPLACEMENT_CHARACTER)),
            plain => Some(plain),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (0, self.rest.size_hint().1)
    }
}

/// Not inlined, or the compiler would merge the copy of a block with this one of any length.
#[inline(never)]
fn copy(text: &mut Vec<u8>, at: usize, bytes: Option<&[u8]>) {
    let bytes = bytes.unwrap_or_default();
    // Only the replacement of a malformed escape is longer than its source.
    text.resize(text.len().max(at + bytes.len()), 0);
    text.split_at_mut(at).1.split_at_mut(bytes.len()).0.copy_from_slice(bytes);
}

/// The character and the length of the escape that a text begins with.
fn any_escape(text: &str) -> (char, usize) {
    let mut rest = text.split_at(1).1.chars();
    let meaning = escape(&mut rest).unwrap_or(char::REPLACEMENT_CHARACTER);
    (meaning, text.len() - rest.as_str().len())
}

/// The character of the escape whose backslash was just read.
#[inline(always)]
fn escape(rest: &mut Chars<'_>) -> Result<char, EscapeFault> {
    match rest.next() {
        Some(same @ ('"' | '\\' | '/')) => Ok(same),
        Some('b') => Ok('\u{8}'),
        Some('f') => Ok('\u{c}'),
        Some('n') => Ok('\n'),
        Some('r') => Ok('\r'),
        Some('t') => Ok('\t'),
        Some('u') => unicode_escape(rest),
        Some(_) | None => Err(EscapeFault::Malformed),
    }
}

/// The character of a `\u` that was just read, or of the pair that it begins.
fn unicode_escape(rest: &mut Chars<'_>) -> Result<char, EscapeFault> {
    let first = hex4(rest)?;
    if !(0xD800..=0xDBFF).contains(&first) {
        return char::from_u32(first).ok_or(EscapeFault::LoneSurrogate);
    }
    let mut ahead = rest.clone();
    if (ahead.next(), ahead.next()) != (Some('\\'), Some('u')) {
        return Err(EscapeFault::LoneSurrogate);
    }
    let second = hex4(&mut ahead)?;
    if !(0xDC00..=0xDFFF).contains(&second) {
        return Err(EscapeFault::LoneSurrogate);
    }
    *rest = ahead;
    let code = 0x10000 + ((first - 0xD800) << 10) + (second - 0xDC00);
    char::from_u32(code).ok_or(EscapeFault::LoneSurrogate)
}

fn hex4(rest: &mut Chars<'_>) -> Result<u32, EscapeFault> {
    let mut code = 0;
    for _ in 0..4 {
        let digit = rest.next().and_then(|c| c.to_digit(16)).ok_or(EscapeFault::Malformed)?;
        code = code << 4 | digit;
    }
    Ok(code)
}

/// Why an escape is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EscapeFault {
    LoneSurrogate,
    Malformed,
}

/// Finds the first invalid escape in `inner`, with the offset of its backslash.
pub(super) fn escape_fault(inner: &str) -> Option<(usize, EscapeFault)> {
    let mut rest = inner;
    while let Some((_, after)) = rest.split_once('\\') {
        let at = inner.len() - after.len() - 1;
        let mut chars = after.chars();
        if let Err(fault) = escape(&mut chars) {
            return Some((at, fault));
        }
        rest = chars.as_str();
    }
    None
}

/// Appends a text as a JSON string.
pub(crate) fn push_quoted(json: &mut String, text: &str) {
    json.push('"');
    let mut from = 0;
    for at in scan::places(text.as_bytes(), scan::needing_escape) {
        json.push_str(text.get(from..at).unwrap_or_default());
        from = at + 1;
        match text.as_bytes().get(at) {
            Some(b'"') => json.push_str("\\\""),
            Some(b'\\') => json.push_str("\\\\"),
            Some(b'\n') => json.push_str("\\n"),
            Some(b'\r') => json.push_str("\\r"),
            Some(b'\t') => json.push_str("\\t"),
            Some(control) => json.push_str(&alloc::format!("\\u{control:04x}")),
            None => {}
        }
    }
    json.push_str(text.get(from..).unwrap_or_default());
    json.push('"');
}
