//! Converts between Cedar's `like` patterns and the regular expressions that say the same.

use super::lex::escaped;
use crate::document::literal_pattern;

/// `parts` are the texts between the wildcards.
pub(super) fn regex_of(parts: &[String]) -> String {
    let is_open = |part: Option<&String>| parts.len() > 1 && part.is_some_and(String::is_empty);
    let literals = parts.iter().filter(|part| !part.is_empty());
    let inner = Vec::from_iter(literals.map(|part| literal_pattern(part))).join("(?s:.*)");
    let start = if is_open(parts.first()) { "" } else { "^" };
    let end = if is_open(parts.last()) { "" } else { "$" };
    format!("{start}{inner}{end}")
}

/// Converts a regular expression to `like` patterns: it matches exactly when one of them does. The
/// expression may have anchors, literal text, `(?s:.*)`, and one group of literal alternatives.
pub(super) fn likes_of(regex: &str) -> Option<Vec<String>> {
    let (start, mut rest) = regex.strip_prefix('^').map_or(("*", regex), |rest| ("", rest));
    let mut likes = vec![start.to_owned()];
    let mut has_group = false;
    loop {
        let (text, after) = literal(rest)?;
        let mut choices = vec![text];
        rest = after;
        if let Some(after) = rest.strip_prefix("(?s:.*)") {
            choices.iter_mut().for_each(|text| text.push('*'));
            rest = after;
        } else if rest.is_empty() || rest == "$" {
            let end = if rest.is_empty() { "*" } else { "" };
            return Some(
                likes.iter().map(|like| format!("{like}{}{end}", choices.concat())).collect(),
            );
        } else if !std::mem::replace(&mut has_group, true) {
            let before = choices.pop()?;
            let mut inner = rest.strip_prefix("(?:").or_else(|| rest.strip_prefix('('))?;
            rest = loop {
                let (text, after) = literal(inner)?;
                choices.push(format!("{before}{text}"));
                match after.strip_prefix('|') {
                    Some(after) => inner = after,
                    None => break after.strip_prefix(')')?,
                }
            };
        } else {
            return None;
        }
        let longer =
            likes.iter().flat_map(|like| choices.iter().map(move |text| format!("{like}{text}")));
        likes = longer.collect();
    }
}

/// Splits off the leading literal text. Returns it escaped for a `like` pattern, and the rest.
fn literal(regex: &str) -> Option<(String, &str)> {
    let mut text = String::new();
    let mut chars = regex.chars();
    loop {
        let rest = chars.as_str();
        match chars.next() {
            None | Some('(' | ')' | '|' | '$') => return Some((escaped(&text, true), rest)),
            Some('.' | '+' | '*' | '?' | '[' | ']' | '{' | '}' | '^') => return None,
            Some('\\') => text.push(chars.next().filter(char::is_ascii_punctuation)?),
            Some(c) => text.push(c),
        }
    }
}
