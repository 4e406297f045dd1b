//! Invisible Unicode characters, which are rejected in new user names and escaped in displayed
//! text.

use std::borrow::Cow;

use unicode_normalization::is_nfc;

use tollbook_state::command::UserId;
use tollbook_state::{GATEWAY_ACTOR, SHARED, State, TOKEN_ACTOR, UserKey, limits};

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

/// Whether a grant, credential, role or SSO account may be stored under this name. A name that an
/// earlier release stored keeps working.
pub(crate) fn is_user_name(state: &State, name: &str) -> bool {
    is_new_user_name(name) || state.has_user(name)
}

/// Whether records use this name for an actor that is not a user. No user with a role may have it.
pub(crate) fn is_reserved_actor(name: &str) -> bool {
    let reserved = [GATEWAY_ACTOR, SHARED, "init", "recover", "restore"];
    reserved.iter().any(|one| one.eq_ignore_ascii_case(name))
        || name.starts_with("link for ")
        || name.starts_with(TOKEN_ACTOR)
}

/// Rejects names that could look like another user's name.
fn is_new_user_name(name: &str) -> bool {
    let is_odd = |letter: char| {
        is_invisible(letter)
            || (letter.is_whitespace() && !matches!(letter, ' ' | '\u{3000}'))
            || matches!(letter, '\u{180b}'..='\u{180f}' | '\u{2800}' | '\u{fe00}'..='\u{fe0f}')
    };
    // Persian and Indic names have joiners between their letters.
    let is_joiner = |letter| matches!(letter, '\u{200c}' | '\u{200d}');
    let joins = |letter: Option<char>| letter.is_some_and(|letter| letter >= '\u{600}');
    let joins_letters = name.match_indices(is_joiner).all(|(at, joiner)| {
        let (before, after) = name.split_at(at);
        joins(before.chars().next_back()) && joins(after.trim_start_matches(joiner).chars().next())
    });
    (1..=limits::NAME_BYTES).contains(&name.len())
        && name.trim() == name
        && !name.contains(is_odd)
        && joins_letters
        && is_nfc(name)
        && UserId::parse(name).is_none()
        && !UserKey::matches(name, SHARED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn real_names_pass_and_look_alikes_do_not() {
        for name in [
            "Pat.Lee@Acme.example",
            "José O'Neil",
            "山田\u{3000}太郎",
            "علی\u{200c}رضا",
        ] {
            assert!(is_new_user_name(name), "{name}");
        }
        for name in [
            "",
            "bob ",
            "Shared",
            "b\u{200b}ob",
            "b\u{200d}ob",
            "bo\u{ad}b",
            "bob\u{fe0f}",
            "bob\u{e0041}",
            "\u{202e}bob",
            "ann\u{a0}lee",
            "Jose\u{301}",
            "\u{212a}im",
        ] {
            assert!(!is_new_user_name(name), "{name:?}");
        }
    }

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
