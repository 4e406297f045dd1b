//! Detects encoded or disguised dots, slashes and control characters, which only some parsers see
//! in a path.

use alloc::string::String;
use alloc::vec::Vec;

use crate::fold::is_blank;

/// A path with more layers of percent-encoding counts as disguised, whatever it contains.
const ENCODINGS: usize = 4;

/// Whether some server could find a dot segment, separator or control character that the text does
/// not plainly show. Covers nested percent escapes, overlong UTF-8, characters that fold to a
/// slash, and dots next to text that may be trimmed (`.. `, `..;`, `...`).
pub(super) fn is_disguised(path: &str) -> bool {
    if shows_it(path) {
        return true;
    }
    if !path.contains('%') {
        return false;
    }
    let mut bytes = path.as_bytes().to_vec();
    for _ in 0..=ENCODINGS {
        if shows_it(&String::from_utf8_lossy(&bytes)) {
            return true;
        }
        match decode(&bytes) {
            None => return true,
            Some(decoded) if decoded == bytes => return false,
            Some(decoded) => bytes = decoded,
        }
    }
    true
}

/// A path without its percent escapes. It must not be disguised.
pub(super) fn decoded(path: &str) -> String {
    let mut bytes = path.as_bytes().to_vec();
    for _ in 0..ENCODINGS {
        bytes = decode(&bytes).unwrap_or(bytes);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

fn shows_it(text: &str) -> bool {
    text.chars().any(is_slash_to_some) || text.split('/').any(is_dots_to_some)
}

/// Decodes one layer of percent escapes, leaving invalid ones as they are. Returns `None` if an
/// escape encodes a dot, a separator, a control character, or overlong UTF-8.
fn decode(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut decoded = Vec::with_capacity(bytes.len());
    let mut rest = bytes;
    while let Some((first, after)) = rest.split_first() {
        rest = after;
        let escape = (*first == b'%').then(|| after.split_at_checked(2)).flatten();
        let value = escape.and_then(|(digits, beyond)| Some((hex(digits)?, beyond)));
        match value {
            Some((b'.' | b'/' | b'\\' | 0x00..=0x1f | 0x7f | 0xc0 | 0xc1, _)) => return None,
            Some((value, beyond)) => {
                decoded.push(value);
                rest = beyond;
            }
            // `%u002e`, which some older servers decode too.
            None if *first == b'%' && is_wide_escape(after) => return None,
            None => decoded.push(*first),
        }
    }
    let too_long = decoded.windows(2).any(|pair| {
        matches!(
            pair,
            [0xe0, 0x80..=0x9f] | [0xf0, 0x80..=0x8f] | [0xf8, 0x80..=0x87] | [0xfc, 0x80..=0x83]
        )
    });
    (!too_long).then_some(decoded)
}

fn is_wide_escape(after: &[u8]) -> bool {
    let letter = after.first();
    let digits = after.get(1..5);
    matches!(letter, Some(b'u' | b'U'))
        && digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
}

/// The byte that two hexadecimal digits stand for.
fn hex(digits: &[u8]) -> Option<u8> {
    let text = core::str::from_utf8(digits).ok()?;
    let plain = digits.iter().all(u8::is_ascii_hexdigit);
    if plain { u8::from_str_radix(text, 16).ok() } else { None }
}

/// Characters that become a slash or backslash under NFKC or in a Windows code page.
fn is_slash_to_some(c: char) -> bool {
    matches!(c, '\u{2044}' | '\u{2215}' | '\u{2216}' | '\u{fe68}' | '\u{ff0f}' | '\u{ff3c}')
}

/// Whether a segment is not literally `.` or `..`, but becomes one once parameters, white space,
/// invisible characters or extra dots are removed.
fn is_dots_to_some(segment: &str) -> bool {
    if matches!(segment, "." | "..") {
        return false;
    }
    let name = segment.split(';').next().unwrap_or_default();
    let is_dot = |c| matches!(c, '.' | '\u{2024}'..='\u{2026}' | '\u{fe52}' | '\u{ff0e}');
    name.contains(is_dot) && name.chars().all(|c| is_dot(c) || is_blank(c))
}
