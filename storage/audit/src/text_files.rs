//! Normalizes text files that an editor has saved: byte order marks, UTF-16, and different or extra
//! line endings all decode to the same text.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;

/// U+FEFF, which some editors put before UTF-8.
const MARK: &[u8] = "\u{feff}".as_bytes();
/// Characters that editors and mail clients add at either end of a line or a value.
const BLANKS: [char; 6] = [' ', '\t', '\r', '\n', '\u{a0}', '\u{feff}'];
/// Mangled forms of the dash that begins a signature line, from Windows code pages 1252, 437 and
/// 850, and from ASCII. No signature covers the dash, and no other line in our formats begins like
/// this.
const DASHES: [&str; 8] = ["â€” ", "ΓÇö ", "ÔÇö ", "– ", "- ", "-- ", "? ", "??? "];

/// Converts UTF-16 to UTF-8, and removes a byte order mark. Other input is returned unchanged; the
/// caller checks that it is text.
#[must_use]
pub fn plain(bytes: &[u8]) -> Cow<'_, [u8]> {
    let unit: fn([u8; 2]) -> u16 = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        // No byte order mark: no UTF-8 text that we read has a NUL in its first two bytes.
        [1..=u8::MAX, 0, ..] => u16::from_le_bytes,
        [0, 1..=u8::MAX, ..] => u16::from_be_bytes,
        _ => return Cow::Borrowed(bytes.strip_prefix(MARK).unwrap_or(bytes)),
    };
    let (units, rest) = bytes.as_chunks::<2>();
    let text: Result<String, _> = char::decode_utf16(units.iter().copied().map(unit)).collect();
    match text {
        Ok(text) if rest.is_empty() => {
            let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
            Cow::Owned(text.as_bytes().to_vec())
        }
        Ok(_) | Err(_) => Cow::Borrowed(bytes),
    }
}

/// The single value in a file or variable, without the white space around it.
#[must_use]
pub fn value(bytes: &[u8]) -> Cow<'_, [u8]> {
    fn trim(bytes: &[u8]) -> &[u8] {
        let text = str::from_utf8(bytes).map(|text| text.trim_matches(BLANKS));
        text.map_or(bytes, str::as_bytes).trim_ascii()
    }
    match plain(bytes) {
        Cow::Borrowed(bytes) => Cow::Borrowed(trim(bytes)),
        Cow::Owned(bytes) => Cow::Owned(trim(&bytes).to_vec()),
    }
}

/// Restores a trust file, checkpoint, proof or key to its original form: UTF-8, trimmed lines, no
/// empty lines at either end, and a line feed after each line. Signatures are verified over the
/// result, so this cannot make other content pass.
#[must_use]
pub fn lines(bytes: &[u8]) -> String {
    let text = text(bytes);
    let end = if text.contains('\n') { '\n' } else { '\r' };
    let mut lines = String::with_capacity(text.len());
    for line in text.trim_matches(BLANKS).split(end) {
        let line = line.trim_matches(BLANKS).replace('\u{a0}', " ");
        let signature = DASHES.iter().find_map(|dash| line.strip_prefix(dash));
        lines.extend([signature.map_or("", |_| "— "), signature.unwrap_or(&line), "\n"]);
    }
    lines
}

/// Decodes a file. Input that is neither UTF-8 nor UTF-16 is treated as Windows-1252, of which only
/// the dash and the Latin letters matter here.
#[must_use]
pub fn text(bytes: &[u8]) -> String {
    let latin = |byte: &u8| match byte {
        0x97 => '—',
        0x80..0xa0 => char::REPLACEMENT_CHARACTER,
        _ => char::from(*byte),
    };
    let bytes: Vec<u8> = plain(bytes).into_owned();
    String::from_utf8(bytes).unwrap_or_else(|error| error.as_bytes().iter().map(latin).collect())
}

#[cfg(test)]
mod tests {
    use alloc::borrow::ToOwned;
    use alloc::format;

    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        let text = "Zoë: \"1\"\r\n";
        for marked in [text.to_owned(), format!("\u{feff}{text}")] {
            assert_eq!(*plain(marked.as_bytes()), *text.as_bytes());
            assert_eq!(*plain(&utf16(&marked, u16::to_le_bytes)), *text.as_bytes());
            assert_eq!(*plain(&utf16(&marked, u16::to_be_bytes)), *text.as_bytes());
        }
        assert_eq!(*value(b"\xef\xbb\xbf\r\n  a b \t\r\n\r\n"), *b"a b");
    }

    #[test]
    fn undecodable_input_is_returned_unchanged() {
        // Half a code unit, half a surrogate pair, a Latin-1 letter, an empty file, and NULs.
        let odd: [&[u8]; 6] = [b"\xff\xfea", b"a\0\0\xd8", b"\xe9", b"", b"\0\0", b"\0"];
        for bytes in odd {
            assert_eq!(*plain(bytes), *bytes, "{bytes:?}");
        }
    }
}
