//! Text helpers: makes untrusted text safe for a terminal, HTML or XML, and forms plurals.

use std::borrow::Cow;
use std::fmt::Display;

/// Whether a character controls a terminal, breaks or reorders a line, or shows as nothing.
/// Joiners and variation selectors are left out: emoji and several scripts need them.
pub const fn is_invisible(letter: char) -> bool {
    matches!(
        letter,
        '\0'..='\u{1f}'
            | '\u{7f}'..='\u{9f}'
            | '\u{ad}'
            | '\u{34f}'
            | '\u{61c}'
            | '\u{115f}'..='\u{1160}'
            | '\u{17b4}'..='\u{17b5}'
            | '\u{180e}'
            | '\u{200b}'
            | '\u{200e}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | '\u{3164}'
            | '\u{feff}'
            | '\u{ffa0}'
            | '\u{fff0}'..='\u{fffb}'
            | '\u{1bca0}'..='\u{1bca3}'
            | '\u{1d173}'..='\u{1d17a}'
            | '\u{e0000}'..='\u{e0fff}'
    )
}

/// The text on one line, with each invisible character as a JSON escape, such as `\u001b`.
pub fn escape_line(text: &str) -> Cow<'_, str> {
    escape(text, |_| false)
}

/// Like [`escape_line`], but line breaks and tabs are preserved. JSON keeps its meaning.
pub fn escape_text(text: &str) -> Cow<'_, str> {
    escape(text, |rest| {
        rest.starts_with(['\n', '\t']) || rest.starts_with("\r\n")
    })
}

/// `keeps` gets the text starting at an invisible character, and returns true to leave it
/// unescaped.
fn escape(text: &str, keeps: fn(&str) -> bool) -> Cow<'_, str> {
    let (mut escaped, mut copied) = (String::new(), 0);
    for (at, found) in text.match_indices(is_invisible) {
        let (before, rest) = text.split_at(at);
        if !keeps(rest) {
            escaped.extend(before.get(copied..));
            escaped.extend(found.encode_utf16().map(|unit| format!("\\u{unit:04x}")));
            copied = at + found.len();
        }
    }
    if copied == 0 {
        return Cow::Borrowed(text);
    }
    escaped.extend(text.get(copied..));
    Cow::Owned(escaped)
}

/// Makes text safe for a terminal, and truncates it to `chars_max` characters.
pub fn shown(text: &str, chars_max: usize) -> String {
    let mut chars = text.chars();
    let mut shown: String = chars.by_ref().take(chars_max).map(visible).collect();
    if chars.next().is_some() {
        shown.push('…');
    }
    shown
}

/// A number with its noun, which takes an `s` unless the number is 1.
pub fn plural<N: Copy + Display + PartialEq + From<u8>>(number: N, noun: &str) -> String {
    let ending = if number == N::from(1) { "" } else { "s" };
    format!("{number} {noun}{ending}")
}

/// Replaces a character that is invisible or could move the terminal's cursor.
pub fn visible(c: char) -> char {
    match c {
        '\t' => ' ',
        '\u{200c}' | '\u{200d}' => '\u{fffd}',
        c if is_invisible(c) => '\u{fffd}',
        c => c,
    }
}

/// Escapes text for an XML or HTML attribute or element. Characters that XML 1.0 forbids become
/// U+FFFD.
pub fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&apos;"),
            // XML parsers would turn these into spaces in an attribute.
            '\t' | '\n' | '\r' => escaped.push_str(&format!("&#{};", u32::from(c))),
            '\0'..='\u{1f}' | '\u{fffe}' | '\u{ffff}' => escaped.push('\u{fffd}'),
            c => escaped.push(c),
        }
    }
    escaped
}

/// Spells out each invisible character, as in `<U+200B>`, for text on which a user bases a
/// decision.
pub fn spelled_out(text: &str) -> String {
    let mut spelled = String::with_capacity(text.len());
    for c in text.chars() {
        // The standard library escapes control characters, combining marks, unusual spaces and
        // unassigned code points.
        let is_escaped = !c.is_ascii_punctuation() && c.escape_debug().len() > 1;
        let is_filler = matches!(
            c,
            '\u{115f}' | '\u{1160}' | '\u{2800}' | '\u{3164}' | '\u{ffa0}'
        );
        if is_escaped || is_filler {
            spelled += &format!("<U+{:04X}>", u32::from(c));
        } else {
            spelled.push(c);
        }
    }
    spelled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaping_leaves_nothing_for_a_terminal_and_keeps_the_meaning_of_json() {
        assert_eq!(escape_line("a\u{1b}[2K\n⚠️é"), "a\\u001b[2K\\u000a⚠️é");
        assert_eq!(escape_text("a\r\n\tb\rc"), "a\r\n\tb\\u000dc");
        let all: String = ('\0'..=char::MAX).filter(|c| is_invisible(*c)).collect();
        let json = serde_json::to_string(&all).unwrap();
        let escaped = escape_text(&json);
        assert!(escaped.is_ascii());
        assert_eq!(serde_json::from_str::<String>(&escaped).unwrap(), all);
    }
}
