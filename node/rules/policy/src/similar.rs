//! Finds values that a condition does not match, but that a server could take for one that it does.
//! A rule that restricts calls treats them as matches, so that no other spelling avoids it.

use alloc::string::String;

use crate::constant::Constant;
use crate::fold::{are_similar, folded, is_blank, plain_chars};
use crate::json::{Kind, Value};
use crate::limits::NAME_BYTES;
use crate::model::Predicate;

/// Whether a server could take this value, which fails the test, for one that passes it. A pattern
/// says itself which spellings it matches.
pub(crate) fn could_pass(test: &Predicate, value: Value<'_>) -> bool {
    let text = || value.as_str();
    match test {
        Predicate::Equals(constant) => resembles(constant, value),
        Predicate::MemberOf(members) => text().is_some_and(|it| members.has_similar(&it)),
        Predicate::Contains(Constant::Text(part)) if let Some(whole) = text() => {
            part.contains(char::is_alphabetic) && visible(&whole).contains(&visible(part))
        }
        Predicate::Contains(constant) => value.elements().any(|it| resembles(constant, it)),
        Predicate::UrlIn(places) => text().is_some_and(|it| places.may_have(&it)),
        Predicate::PathIn(directories) => text().is_some_and(|it| directories.may_have(&it)),
        Predicate::Amount(_)
        | Predicate::Exists(_)
        | Predicate::Greater(_)
        | Predicate::Has(_)
        | Predicate::Input(_)
        | Predicate::Integer(_)
        | Predicate::Less(_)
        | Predicate::Matches(_)
        | Predicate::Not(_)
        | Predicate::NotKnown(_)
        | Predicate::Parsed(_)
        | Predicate::Seen(_) => false,
    }
}

/// For a limit's pattern, which selects a short name such as a currency: whether it matches that
/// name in upper or lower case, without spaces. `None` if that cannot be decided.
pub(crate) fn matches_respelled(test: &Predicate, value: Value<'_>) -> Option<bool> {
    let (Predicate::Matches(pattern), Some(text)) = (test, value.as_str()) else {
        return Some(false);
    };
    let lower: String = plain_chars(&text).take(NAME_BYTES + 1).collect();
    if lower.len() > NAME_BYTES {
        return Some(false);
    }
    Some(pattern.is_match(&lower)? || pattern.is_match(&lower.to_uppercase())?)
}

/// A text in one letter case and Unicode form, without invisible characters but with its spaces.
fn visible(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    folded(&text.replace(|c: char| is_blank(c) && !c.is_ascii() && !c.is_whitespace(), ""))
}

/// The depth of the policy bounds the recursion.
fn resembles(constant: &Constant, value: Value<'_>) -> bool {
    match (constant, value.kind()) {
        (Constant::Text(own), Kind::String) => {
            value.as_str().is_some_and(|text| are_similar(&text, own))
        }
        (Constant::Array(own), Kind::Array) => {
            own.len() == value.len()
                && own.iter().zip(value.elements()).all(|(own, other)| resembles(own, other))
        }
        (Constant::Object(own), Kind::Object) => {
            own.len() == value.len()
                && own.iter().all(|(key, own)| value.get(key).is_some_and(|it| resembles(own, it)))
        }
        // Servers convert between these, as in `5` and `"5"`.
        (Constant::Text(own), Kind::Number | Kind::Bool) => value.equals_unquoted(own),
        (Constant::Number(_) | Constant::Bool(_), Kind::String) => {
            value.as_str().is_some_and(|text| constant.is_spelled(text.trim()))
        }
        _ => constant.equals(value),
    }
}
