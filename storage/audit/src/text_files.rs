//! Normalizes text files that an editor has saved: byte order marks, UTF-16, and different or extra
//! line endings all decode to the same text.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;

/// U+FEFF, which some editors put before UTF-8.
const MARK: &[u8] = "\u{feff}".as_bytes();
/// What editors and mail programs add at either end of a line or a value.
const BLANKS: [char; 6] = [' ', '\t', '\r', '\n', '\u{a0}', '\u{feff}'];
/// What becomes of the dash that begins a signature line: in Windows code pages 1252, 437 and 850,
/// and in ASCII. No signature covers it, and no other line of our formats begins so.
const DASHES: [&str; 8] = ["â€” ", "ΓÇö ", "ÔÇö ", "– ", "- ", "-- ", "? ", "??? "];

/// The bytes of a text file in plain UTF-8. What is no UTF-16 and has no mark stays as it is;
/// whether it is a text at all the reader finds out.
#[must_use]
pub fn plain(bytes: &[u8]) -> Cow<'_, [u8]> {
    let unit: fn([u8; 2]) -> u16 = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        // Without a mark: no text that we read begins with a NUL, or has one after one letter.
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

/// The one value that a file or variable holds, without what stands around it.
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

/// A trust file, a checkpoint, a proof or a key as it was written: UTF-8, no blanks at the ends of
/// a line, no empty lines at the ends of the file, and a line feed after each line. Signatures are
/// verified over the result, so this lets no other content pass.
#[must_use]
pub fn lines(bytes: &[u8]) -> String {
    let text = text(bytes);
    let end = if text.contains('\n') { '\n' } else { '\r' };
    let mut lines = String::with_capacity(text.len());
    for line in text.trim_matches(BLANKS).split(end) {
        let line = line.trim_matches(BLANKS).replace('\u{a0}', " ");
        let signature = DASHES.iter().find_map(|dash| line.strip_prefix(dash));
        lines.extend([
            signature.map_or("", |_| "— "),
            signature.unwrap_or(&line),
            "\n",
        ]);
    }
    lines
}

/// The text of a file. What is neither UTF-8 nor UTF-16 is taken for Windows-1252, of which the
/// dash and the Latin letters matter here.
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
    fn what_is_no_such_text_stays_as_it_is() {
        // Half a character, half a pair, a Latin letter, nothing.
        let odd: [&[u8]; 6] = [b"\xff\xfea", b"a\0\0\xd8", b"\xe9", b"", b"\0\0", b"\0"];
        for bytes in odd {
            assert_eq!(*plain(bytes), *bytes, "{bytes:?}");
        }
    }
}
