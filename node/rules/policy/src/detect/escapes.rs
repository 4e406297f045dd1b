//! Decodes the escapes in a text, and maps positions back to the original.
//!
//! Servers write JSON, HTML, URLs and terminal output into their texts. There a line break is
//! `\n` and a quote is `&quot;`, so what stands next to them looks like part of a longer word.

use alloc::borrow::Cow;
use alloc::string::String;
use core::ops::Range;

use super::hidden::{MAY_BEGIN_IGNORABLE, is_ignorable, is_invisible};
use super::{Show, after, part, run_end};
use crate::scan::{self, ByteClass};

/// The most nested encodings that are resolved, as in `\u0026amp;quot;`.
const LAYERS_MAX: usize = 4;
/// The most bytes in the parameters of a colour code.
const COLOUR_BYTES_MAX: usize = 40;
const ESC: char = '\x1b';

/// Which escapes are resolved. From `Backslash` on, each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Encodings {
    /// Only invisible characters and colour codes, escaped or not. They are dropped.
    Invisible,
    /// The escapes of one JSON string, exactly.
    Json,
    /// The backslash escapes of JSON and most programming languages, at any depth of quoting.
    Backslash,
    /// HTML entities. A terminal's colour code reads as a space.
    Markup,
    /// Percent-encoding.
    All,
    /// Colour codes and escaped invisible characters are dropped, joining the text around them.
    Joined,
}

/// One escape sequence, and the character that it stands for.
pub(super) struct EscapeSequence {
    pub(super) written: Range<usize>,
    meaning: Option<char>,
}

/// A text with its escapes decoded, together with the original.
pub(crate) struct Decoded<'t> {
    written: &'t str,
    encodings: Encodings,
    pub(crate) text: Cow<'t, str>,
}

impl<'t> Decoded<'t> {
    pub(crate) fn of(written: &'t str, encodings: Encodings) -> Self {
        let mut text = String::new();
        let mut copied = 0;
        for escape in sequences(written, encodings) {
            text.reserve(written.len() - copied);
            text.extend(written.get(copied..escape.written.start));
            text.extend(escape.meaning);
            copied = escape.written.end;
        }
        let text = match written.get(copied..) {
            Some(rest) if copied > 0 => Cow::Owned(text + rest),
            Some(_) | None => Cow::Borrowed(written),
        };
        Self { written, encodings, text }
    }

    /// The text as a reader sees it.
    pub(crate) fn visible(written: &'t str) -> Self {
        Self::of(written, Encodings::Invisible)
    }

    /// Maps offsets in the original, which must not decrease, to those in the decoded text.
    pub(super) fn decoded_offsets(&self) -> impl FnMut(usize) -> usize {
        let mut escapes = sequences(self.written, self.encodings).peekable();
        let mut removed = 0;
        move |at| {
            while let Some(escape) = escapes.next_if(|escape| escape.written.start < at) {
                removed += escape.written.len() - escape.meaning.map_or(0, char::len_utf8);
            }
            self.text.floor_char_boundary(at.saturating_sub(removed))
        }
    }

    pub(crate) fn has_escapes(&self) -> bool {
        matches!(self.text, Cow::Owned(_))
    }

    /// Runs `find` on the decoded text, and reports each match's range in the original. `find` must
    /// report its matches in order and without overlap.
    pub(crate) fn search(&self, find: impl FnOnce(&str, Show<'_>), show: Show<'_>) {
        if !self.has_escapes() {
            return find(self.written, show);
        }
        let mut escapes = sequences(self.written, self.encodings).peekable();
        let mut written = 0;
        let mut decoded = 0;
        let mut place = |at: usize, is_start: bool| {
            while let Some(escape) = escapes.next_if(|escape| {
                let start = decoded + escape.written.start - written;
                start < at || (start == at && is_start && escape.meaning.is_none())
            }) {
                decoded += escape.written.start - written;
                decoded += escape.meaning.map_or(0, char::len_utf8);
                written = escape.written.end;
            }
            written + at.saturating_sub(decoded)
        };
        find(&self.text, &mut |found| {
            show(place(found.start, true)..place(found.end, false));
        });
    }
}

/// The escape sequences of a text, from left to right.
pub(super) fn sequences(text: &str, encodings: Encodings) -> impl Iterator<Item = EscapeSequence> {
    let mut from = 0;
    let class = if encodings == Encodings::Invisible {
        &const { MAY_BEGIN_IGNORABLE.with(b"\\%&") }
    } else {
        &const { ByteClass::of(b"\\%&[\x1b") }
    };
    let starts = scan::places(text.as_bytes(), class);
    starts.filter_map(move |at| {
        let escape = match encodings {
            _ if at < from => return None,
            Encodings::Invisible => invisible_at(text, at),
            Encodings::Json => json_escape_at(text.as_bytes(), at),
            Encodings::Backslash | Encodings::Markup | Encodings::All | Encodings::Joined => {
                sequence_at(text.as_bytes(), at, encodings)
            }
        }?;
        from = escape.written.end;
        // A visible escape is read only to skip it, which keeps a run of backslashes linear.
        let is_kept = encodings == Encodings::Invisible && escape.meaning.is_some();
        (!is_kept).then_some(escape)
    })
}

/// The escape or the character at `start`, without a meaning if it is invisible.
fn invisible_at(text: &str, start: usize) -> Option<EscapeSequence> {
    let bytes = text.as_bytes();
    let escape = percent_encoded_at(bytes, start);
    let escape = escape.or_else(|| sequence_at(bytes, start, Encodings::Joined)).or_else(|| {
        let plain = text.get(start..)?.chars().next()?;
        Some(EscapeSequence { written: start..start + plain.len_utf8(), meaning: Some(plain) })
    })?;
    Some(EscapeSequence { meaning: escape.meaning.filter(|c| !is_ignorable(*c)), ..escape })
}

/// A character of several bytes, each of which is percent-encoded.
fn percent_encoded_at(text: &[u8], start: usize) -> Option<EscapeSequence> {
    let byte_at = |place: usize| {
        let digits = after(text, start + 3 * place).strip_prefix(b"%")?;
        u8::try_from(number(digits, 2, 16)?).ok()
    };
    byte_at(0).filter(|first| !first.is_ascii())?;
    let bytes = [0, 1, 2, 3].map(|place| byte_at(place).unwrap_or(0));
    let meaning = bytes.utf8_chunks().next()?.valid().chars().next()?;
    Some(EscapeSequence { written: start..start + 3 * meaning.len_utf8(), meaning: Some(meaning) })
}

fn json_escape_at(text: &[u8], start: usize) -> Option<EscapeSequence> {
    let (meaning, length) = match after(text, start).strip_prefix(b"\\")? {
        [b'\\', ..] => ('\\', 1),
        rest => backslash(rest)?,
    };
    Some(EscapeSequence { written: start..start + 1 + length, meaning: Some(meaning) })
}

fn sequence_at(text: &[u8], start: usize, encodings: Encodings) -> Option<EscapeSequence> {
    let mut meaning = char::from(*text.get(start)?);
    let mut end = start + 1;
    let is_joined = encodings == Encodings::Joined;
    for _ in 0..LAYERS_MAX {
        let rest = after(text, end);
        let next = match meaning {
            '\\' => backslash(rest),
            '&' if encodings >= Encodings::Markup => entity(rest),
            '%' if encodings >= Encodings::All => byte(rest, 2, 16),
            ESC | '[' if encodings >= Encodings::Markup => match colour(meaning, rest) {
                Some(length) => {
                    return Some(EscapeSequence {
                        written: start..end + length,
                        meaning: (!is_joined).then_some(' '),
                    });
                }
                None => None,
            },
            _ => None,
        };
        let Some((next, length)) = next else { break };
        (meaning, end) = (next, end + length);
    }
    let is_dropped = is_joined && !meaning.is_ascii() && is_invisible(meaning);
    (end > start + 1).then_some(EscapeSequence {
        written: start..end,
        meaning: (!is_dropped).then_some(meaning),
    })
}

/// Decodes the text after a backslash. Each level of quoting doubles the backslashes, so a run of
/// them counts as one.
fn backslash(text: &[u8]) -> Option<(char, usize)> {
    let more = run_end(text, 0, |b| b == b'\\');
    let with_letter = |read: Option<(char, usize)>| read.map(|(c, length)| (c, length + 1));
    let read = match after(text, more) {
        [b'n', ..] => Some(('\n', 1)),
        [b'r', ..] => Some(('\r', 1)),
        [b't', ..] => Some(('\t', 1)),
        [b'b' | b'f' | b'v', ..] => Some((' ', 1)),
        [b'e', b'[', ..] => Some((ESC, 1)),
        [same @ (b'"' | b'\'' | b'/'), ..] => Some((char::from(*same), 1)),
        [b'u', rest @ ..] => with_letter(utf16(rest)),
        [b'U', rest @ ..] => with_letter(number(rest, 8, 16).map(|code| (character(code), 8))),
        [b'x', rest @ ..] => with_letter(byte(rest, 2, 16)),
        octal @ [b'0'..=b'3', ..] => byte(octal, 3, 8),
        _ => None,
    };
    let (meaning, length) = read.or_else(|| (more > 0).then_some(('\\', 0)))?;
    Some((meaning, more + length))
}

fn utf16(text: &[u8]) -> Option<(char, usize)> {
    let high = number(text, 4, 16)?;
    let letter = run_end(text, 4, |b| b == b'\\');
    let low = if letter > 4 { after(text, letter).strip_prefix(b"u") } else { None };
    Some(match (high, low.and_then(|low| number(low, 4, 16))) {
        (0xd800..0xdc00, Some(low @ 0xdc00..0xe000)) => {
            let code = 0x1_0000 + ((high - 0xd800) << 10) + (low - 0xdc00);
            (character(code), letter + 5)
        }
        _ => (character(high), 4),
    })
}

/// Decodes an escaped byte. A non-ASCII byte is only part of a character, so it becomes U+FFFD.
fn byte(text: &[u8], digits: usize, radix: u32) -> Option<(char, usize)> {
    let meaning = char::from_u32(number(text, digits, radix)?).filter(char::is_ascii);
    Some((meaning.unwrap_or(char::REPLACEMENT_CHARACTER), digits))
}

fn entity(text: &[u8]) -> Option<(char, usize)> {
    let length = part(text, 0..10).iter().position(|b| *b == b';')?;
    let meaning = match part(text, 0..length) {
        b"amp" => '&',
        b"apos" => '\'',
        b"gt" => '>',
        b"lt" => '<',
        b"nbsp" => ' ',
        b"quot" => '"',
        [b'#', b'x' | b'X', code @ ..] => character(number(code, code.len(), 16)?),
        [b'#', code @ ..] => character(number(code, code.len(), 10)?),
        _ => return None,
    };
    Some((meaning, length + 1))
}

/// The length of a colour code after its first character. A rule for `hidden` may have removed
/// the escape character already, which leaves `[32m` or `[m[K`.
fn colour(first: char, text: &[u8]) -> Option<usize> {
    let from = usize::from(first == ESC);
    let text = part(text, 0..COLOUR_BYTES_MAX);
    let letter = run_end(text, from, |b| b.is_ascii_digit() || b == b';');
    match after(text, letter) {
        _ if first == ESC && !text.starts_with(b"[") => None,
        [b'm', b'[', b'K', ..] => Some(letter + 3),
        [b'm', next, ..] if first != ESC && matches!(next, b']' | b',') => None,
        [b'm', ..] if letter > from => Some(letter + 1),
        [last, ..] if first == ESC && last.is_ascii_alphabetic() => Some(letter + 1),
        _ => None,
    }
}

fn number(text: &[u8], digits: usize, radix: u32) -> Option<u32> {
    let mut digits = text.get(..digits).filter(|all| !all.is_empty())?.iter();
    digits.try_fold(0_u32, |sum, digit| {
        sum.checked_mul(radix)?.checked_add(char::from(*digit).to_digit(radix)?)
    })
}

fn character(code: u32) -> char {
    char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER)
}
