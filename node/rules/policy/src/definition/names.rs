//! Detects confusable tool names, following Unicode's UTS #39.

use alloc::string::String;

use unicode_normalization::UnicodeNormalization as _;
use unicode_security::{MixedScript as _, skeleton};

use crate::fold::folded;

/// Two names look alike if either key is equal. There are two because `I` passes both for `i`
/// and for `l`.
pub(super) fn lookalike_keys(name: &str) -> [String; 2] {
    let plain: String = name.nfkc().collect();
    [visible(&folded(name)), visible(&plain)].map(|key| folded(&key))
}

/// Whether a non-ASCII name imitates an ASCII one. Single-script words, such as `café`, do not.
pub(super) fn is_disguised(name: &str) -> bool {
    let is_honest = || name.is_single_script() && name.nfkc().eq(name.nfc());
    let looks_ascii = || visible(&name.nfkc().collect::<String>()).is_ascii();
    !name.is_ascii() && looks_ascii() && (name.chars().any(is_blank) || !is_honest())
}

/// The UTS #39 skeleton of a name, without accents and invisible characters.
fn visible(name: &str) -> String {
    let is_accent = |c: char| matches!(c, '\u{300}'..='\u{36f}');
    let marks: String = name.chars().filter(|c| !is_blank(*c) && *c != ' ').collect();
    skeleton(&marks).filter(|c| !is_accent(*c)).collect()
}

/// Unicode's default ignorable code points, and white space other than the plain space.
fn is_blank(c: char) -> bool {
    c.is_whitespace() && c != ' '
        || matches!(
            u32::from(c),
            0xad | 0x34f | 0x61c | 0x115f | 0x1160 | 0x17b4 | 0x17b5 | 0x180b..=0x180f
                | 0x200b..=0x200f | 0x202a..=0x202e | 0x2060..=0x206f | 0x3164 | 0xfe00..=0xfe0f
                | 0xfeff | 0xffa0 | 0x1bca0..=0x1bca3 | 0x1d173..=0x1d17a | 0xe0000..=0xe0fff
        )
}
