//! Repairs text that its sender has cut in the middle of a character.

use alloc::string::String;

/// Replaces each escape for half of a surrogate pair with the escape for U+FFFD. The length stays
/// the same.
pub fn without_lone_surrogates(json: &str) -> String {
    let mut repaired = String::with_capacity(json.len());
    let mut rest = json;
    while let Some((plain, escape)) = rest.find('\\').map(|at| rest.split_at(at)) {
        let (length, is_lone) = match (code_unit(escape), escape.get(6..).and_then(code_unit)) {
            (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => (12, false),
            (Some(0xd800..=0xdfff), _) => (6, true),
            _ => (if escape.starts_with("\\\\") { 2 } else { 1 }, false),
        };
        let (written, after) = escape.split_at(length);
        repaired.push_str(plain);
        repaired.push_str(if is_lone { "\\ufffd" } else { written });
        rest = after;
    }
    repaired + rest
}

fn code_unit(escape: &str) -> Option<u16> {
    u16::from_str_radix(escape.strip_prefix("\\u")?.get(..4)?, 16).ok()
}
