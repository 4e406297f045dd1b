//! Decodes the escapes of a JSON string.

use alloc::string::String;
use core::str::Chars;

use crate::scan;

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

    /// Appends all characters.
    pub(crate) fn append_to(self, text: &mut String) {
        text.reserve(self.source_left());
        self.each_piece(|plain, escaped| {
            text.push_str(plain);
            if let Some(escaped) = escaped {
                text.push(escaped);
            }
        });
    }

    /// The decoded length in UTF-8 bytes.
    pub(crate) fn utf8_bytes(self) -> usize {
        let mut bytes = 0;
        self.each_piece(|plain, escaped| bytes += plain.len() + escaped.map_or(0, char::len_utf8));
        bytes
    }

    /// Calls `show` with the plain text before each escape and the escape's character, and finally
    /// with the remaining text and `None`.
    #[inline]
    fn each_piece(self, mut show: impl FnMut(&str, Option<char>)) {
        let (source, mut from) = (self.rest.as_str(), 0);
        for at in scan::places(source.as_bytes(), |block| scan::equal(block, b'\\')) {
            // This backslash may be part of the previous escape.
            let Some(plain) = source.get(from..at) else {
                continue;
            };
            let mut rest = source.split_at(at + 1).1.chars();
            let escaped = escape(&mut rest).unwrap_or(char::REPLACEMENT_CHARACTER);
            from = source.len() - rest.as_str().len();
            show(plain, Some(escaped));
        }
        show(source.split_at(from).1, None);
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
