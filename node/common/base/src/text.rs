//! Text helpers: makes untrusted text safe for a terminal, HTML or XML, and forms plurals.

use std::fmt::Display;

pub use tollbook_text::escape::{escape_line, escape_text, is_invisible};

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
        let is_filler = matches!(c, '\u{115f}' | '\u{1160}' | '\u{2800}' | '\u{3164}' | '\u{ffa0}');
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
