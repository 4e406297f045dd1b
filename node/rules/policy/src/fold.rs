//! Unicode folding of keys and texts, to detect those that a lenient server could treat as equal.

use alloc::string::String;

use caseless::Caseless as _;
use unicode_normalization::UnicodeNormalization as _;

use crate::json::{Unescaped, Value};
use crate::limits::NAME_BYTES;

/// A key as lenient servers see it: NFKC, then full Unicode case folding.
pub fn folded(key: &str) -> String {
    key.chars().nfkc().default_case_fold().collect()
}

/// A text without white space and invisible characters, in one letter case and Unicode form.
pub(crate) fn plain_chars(text: &str) -> impl Iterator<Item = char> {
    text.chars().filter(|c| !is_blank(*c)).nfkc().default_case_fold()
}

pub(crate) fn are_similar(one: &str, other: &str) -> bool {
    let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
    if one.len() <= NAME_BYTES && is_plain(one) && is_plain(other) {
        return one.eq_ignore_ascii_case(other);
    }
    plain_chars(one).eq(plain_chars(other))
}

/// Whether a parser may trim or skip this character.
pub(crate) fn is_blank(c: char) -> bool {
    c.is_whitespace()
        || c.is_control()
        || matches!(
            c,
            '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}'
                | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{fe00}'..='\u{fe0f}'
                | '\u{feff}' | '\u{e0000}'..='\u{e0fff}'
        )
}

/// Whether `key` folds to `folded`, which must be a result of [`folded`].
#[inline]
pub fn folds_to(key: Value<'_>, folded: &str) -> bool {
    if key.is_simple() {
        // ASCII folds to its own lower case, so the Unicode tables are not needed.
        return key.span().len() == folded.len() + 2
            && key.as_plain_str().is_some_and(|plain| plain.eq_ignore_ascii_case(folded));
    }
    key.chars().is_some_and(|chars| chars_fold_to(chars, folded))
}

#[cold]
fn chars_fold_to(chars: Unescaped<'_>, folded: &str) -> bool {
    chars.nfkc().default_case_fold().eq(folded.chars())
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;
    use crate::json::{ProfileLimits, parse};

    fn key_folds(key: &str, wanted: &str) -> bool {
        let text = format!("\"{key}\"");
        let json = parse(text, &ProfileLimits::CALL).expect("a string");
        folds_to(json.root(), &folded(wanted))
    }

    #[test]
    fn keys_that_fold_together_are_told_from_those_that_do_not() {
        for (key, wanted) in [
            ("Amount", "amount"),
            ("AMOUNT", "amount"),
            ("\u{ff21}mount", "amount"),
            ("amount", "\u{ff21}mount"),
            ("\\u0041mount", "amount"),
            ("STRASSE", "straße"),
            ("straße", "strasse"),
            ("\u{212a}ey", "key"),
            ("pa\u{17f}s", "pass"),
            ("e\u{301}tat", "état"),
            ("Σ", "ς"),
            ("\u{fb01}le", "FILE"),
        ] {
            assert!(key_folds(key, wanted), "{key} {wanted}");
        }
        for (key, wanted) in [
            ("amount ", "amount"),
            ("amounts", "amount"),
            ("amoun", "amount"),
            ("etat", "état"),
            ("\u{430}mount", "amount"),
            ("amount\u{200b}", "amount"),
            ("", "amount"),
        ] {
            assert!(!key_folds(key, wanted), "{key} {wanted}");
        }
    }
}
