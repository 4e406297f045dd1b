//! What a JSON string means: its characters once the escapes are resolved.

use alloc::string::String;
use core::str::Chars;

/// Characters of a string's inner text. An escape that means no character (a lone surrogate, a
/// malformed one) yields U+FFFD; the parser and the profile refuse those before anyone reads.
#[derive(Clone, Debug)]
pub struct Unescaped<'d> {
    rest: Chars<'d>,
}

impl<'d> Unescaped<'d> {
    pub(super) fn new(inner: &'d str) -> Self {
        Self {
            rest: inner.chars(),
        }
    }

    /// Appends all characters. What stands between two escapes is copied in one piece.
    pub(crate) fn append_to(mut self, text: &mut String) {
        text.reserve(self.source_left());
        let source = self.rest.as_str();
        for at in memchr::memchr_iter(b'\\', source.as_bytes()) {
            // The escape before may have had this backslash in it.
            let Some(plain) = source.get(source.len() - self.source_left()..at) else {
                continue;
            };
            text.push_str(plain);
            self.rest = source.split_at(at + 1).1.chars();
            text.push(escape(&mut self.rest).unwrap_or(char::REPLACEMENT_CHARACTER));
        }
        text.push_str(self.rest.as_str());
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
fn escape(rest: &mut Chars<'_>) -> Result<char, EscapeFault> {
    match rest.next() {
        Some(same @ ('"' | '\\' | '/')) => Ok(same),
        Some('b') => Ok('\u{8}'),
        Some('f') => Ok('\u{c}'),
        Some('n') => Ok('\n'),
        Some('r') => Ok('\r'),
        Some('t') => Ok('\t'),
        Some('u') => {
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
        Some(_) | None => Err(EscapeFault::Malformed),
    }
}

fn hex4(rest: &mut Chars<'_>) -> Result<u32, EscapeFault> {
    let mut code = 0;
    for _ in 0..4 {
        let digit = rest
            .next()
            .and_then(|c| c.to_digit(16))
            .ok_or(EscapeFault::Malformed)?;
        code = code << 4 | digit;
    }
    Ok(code)
}

/// Why an escape means nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EscapeFault {
    LoneSurrogate,
    Malformed,
}

/// Bytes of the escape that `text` begins with, if it means a character.
#[inline]
pub(super) fn escape_len(text: &str) -> Option<u32> {
    match text.as_bytes().get(1)? {
        b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't' => Some(2),
        b'u' => {
            let mut rest = text.get(1..)?.chars();
            escape(&mut rest).ok()?;
            u32::try_from(text.len() - rest.as_str().len()).ok()
        }
        _ => None,
    }
}

/// Looks for an escape of `inner` that means no character; the offset is its backslash's.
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

/// How many bytes at the beginning of a text stand for themselves in a JSON string.
fn plain_length(text: &str) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let (words, tail) = text.as_bytes().as_chunks::<8>();
    for (index, word) in words.iter().copied().map(u64::from_le_bytes).enumerate() {
        // A byte's high bit is set where it falls below zero. A borrow only marks later bytes.
        let is = |byte: u8| (word ^ (ONES * u64::from(byte))).wrapping_sub(ONES);
        let marks = (is(b'"') | is(b'\\') | word.wrapping_sub(ONES * 0x20)) & !word & (ONES << 7);
        if marks != 0 {
            return index * 8 + marks.trailing_zeros() as usize / 8;
        }
    }
    let is_plain = |byte: &&u8| !matches!(byte, 0..0x20 | b'"' | b'\\');
    words.len() * 8 + tail.iter().take_while(is_plain).count()
}

/// Appends a text as a JSON string.
pub(crate) fn push_quoted(json: &mut String, mut text: &str) {
    json.push('"');
    loop {
        let (plain, rest) = text.split_at(plain_length(text));
        json.push_str(plain);
        let mut rest = rest.chars();
        match rest.next() {
            None => return json.push('"'),
            Some('"') => json.push_str("\\\""),
            Some('\\') => json.push_str("\\\\"),
            Some('\n') => json.push_str("\\n"),
            Some('\r') => json.push_str("\\r"),
            Some('\t') => json.push_str("\\t"),
            Some(c) => json.push_str(&alloc::format!("\\u{:04x}", u32::from(c))),
        }
        text = rest.as_str();
    }
}
