//! Which names a user may have. A new name must not look like the name of another user.

use unicode_normalization::is_nfc;

use tollbook_base::text::is_invisible;
use tollbook_state::command::UserId;
use tollbook_state::{GATEWAY_ACTOR, SCIM_ACTOR, SHARED, State, TOKEN_ACTOR, UserKey, limits};

/// Whether a grant, credential, role or SSO account may be stored under this name. A name that an
/// earlier release stored keeps working.
pub fn is_user_name(state: &State, name: &str) -> bool {
    is_new_user_name(name) || state.has_user(name)
}

/// Whether records use this name for an actor that is not a user. No user with a role may have it.
pub fn is_reserved_actor(name: &str) -> bool {
    let reserved = [GATEWAY_ACTOR, SCIM_ACTOR, SHARED, "init", "recover", "restore"];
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
        for name in ["Pat.Lee@Acme.example", "José O'Neil", "山田\u{3000}太郎", "علی\u{200c}رضا"]
        {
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
}
