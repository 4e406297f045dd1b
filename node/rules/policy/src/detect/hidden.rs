//! Detects invisible characters, except where a script or a file format needs them.

use core::ops::Range;

use unicode_normalization::char::is_combining_mark;

use super::escapes::{Decoded, Encodings};
use super::{Show, embedded};
use crate::scan::{self, ByteClass};

const BLACK_FLAG: char = '\u{1f3f4}';
/// The tag sequences that turn `BLACK_FLAG` into the flags of England, Scotland and Wales.
const FLAGS: [&str; 3] = [
    "\u{e0067}\u{e0062}\u{e0065}\u{e006e}\u{e0067}\u{e007f}",
    "\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}",
    "\u{e0067}\u{e0062}\u{e0077}\u{e006c}\u{e0073}\u{e007f}",
];

pub(crate) fn is_invisible(c: char) -> bool {
    is_joiner(c)
        || matches!(
            u32::from(c),
            0..=0x08 | 0x0b | 0x0c | 0x0e..=0x1f | 0x7f..=0x9f | 0x200b | 0x202a..=0x202e
                | 0x2060..=0x2064 | 0x2066..=0x206f | 0xfeff | 0xe0000..=0xe007f
                | 0xe0100..=0xe01ef | 0x34f | 0x115f | 0x1160 | 0x3164 | 0xffa0
        )
}

/// Whether a reader sees nothing of a character. This adds those that `hidden` leaves alone because
/// ordinary text has them, such as the soft hyphen.
pub(super) fn is_ignorable(c: char) -> bool {
    is_invisible(c)
        || matches!(
            u32::from(c),
            0xad | 0x61c | 0x17b4 | 0x17b5 | 0x180b..=0x180f | 0x2065 | 0xfff0..=0xfff8
                | 0x1_bca0..=0x1_bca3 | 0x1_d173..=0x1_d17a | 0xe_0000..=0xe_0fff
        )
}

/// The first byte of each ignorable character, among others.
pub(super) const MAY_BEGIN_IGNORABLE: ByteClass = MAY_BEGIN_INVISIBLE.with(&[0xd8, 0xf0]);

/// Control characters other than white space, and the UTF-8 lead bytes of the other invisible
/// characters.
const MAY_BEGIN_INVISIBLE: ByteClass =
    ByteClass::of(&[0x0b, 0x0c, 0x7f, 0xc2, 0xcd, 0xe1, 0xe2, 0xe3, 0xef, 0xf3])
        .with_range(0x00, 0x08)
        .with_range(0x0e, 0x1f);

/// Joiners, direction marks and variation selectors, which emoji and many scripts use.
fn is_joiner(c: char) -> bool {
    matches!(u32::from(c), 0x200c..=0x200f | 0xfe00..=0xfe0f)
}

/// An escape such as `\u200b` counts only inside embedded JSON. Elsewhere it is source code.
pub(super) fn each(text: &str, show: Show<'_>) {
    if !text.contains("\\u") {
        return in_plain(text, show);
    }
    let mut documents = embedded::documents(text.as_bytes()).peekable();
    Decoded::of(text, Encodings::Backslash).search(in_plain, &mut |found| {
        let written = text.get(found.clone()).unwrap_or_default();
        let code = written.trim_start_matches('\\');
        let backslashes = written.len() - code.len();
        if backslashes == 0 {
            return show(found);
        }
        while documents.next_if(|one| one.end <= found.start).is_some() {}
        let is_in_json = documents.peek().is_some_and(|one| one.start < found.start);
        let is_control = code.starts_with("u00") || !code.starts_with('u');
        if is_in_json && backslashes % 2 == 1 && !is_control {
            show(found.start + backslashes - 1..found.end);
        }
    });
}

/// The invisible characters, and the escapes that may be one.
pub(super) fn candidates(text: &str) -> usize {
    let escapes = if text.contains("\\u") { text.matches('\\').count() } else { 0 };
    escapes + invisible_characters(text).count()
}

/// Each invisible character with its offset.
fn invisible_characters(text: &str) -> impl Iterator<Item = (usize, char)> {
    let places = scan::places(text.as_bytes(), &MAY_BEGIN_INVISIBLE);
    places.filter_map(|at| Some((at, text.get(at..)?.chars().next().filter(|c| is_invisible(*c))?)))
}

fn in_plain(text: &str, show: Show<'_>) {
    let mut flag_end = 0;
    let mut line = (0..0, false);
    for (at, c) in invisible_characters(text) {
        if at < flag_end {
            continue;
        }
        let (before, rest) = text.split_at(at);
        let flag = FLAGS.iter().find(|flag| rest.starts_with(**flag));
        if let Some(flag) = flag
            && before.ends_with(BLACK_FLAG)
        {
            flag_end = at + flag.len();
            continue;
        }
        let is_needed = if matches!(u32::from(c), 0x202a..=0x202c | 0x2066..=0x2069) {
            if !line.0.contains(&at) {
                line = line_at(text, at);
            }
            line.1
        } else {
            is_needed(before, c, rest.split_at(c.len_utf8()).1)
        };
        if !is_needed {
            show(at..at + c.len_utf8());
        }
    }
}

fn is_needed(before: &str, c: char, after: &str) -> bool {
    let last = before.chars().next_back();
    let next = after.chars().next();
    let is_between = |class: fn(char) -> bool| last.is_some_and(class) && next.is_some_and(class);
    match u32::from(c) {
        // A page break between lines.
        0x0c => last.is_none_or(|c| c == '\n'),
        // The only word break of Thai, Lao, Burmese and Khmer.
        0x200b => [last, next]
            .iter()
            .flatten()
            .any(|c| matches!(u32::from(*c), 0xe00..=0xeff | 0x1000..=0x109f | 0x1780..=0x17ff)),
        // The grapheme joiner preserves the order of combining marks, as in Hebrew.
        0x34f => next.is_some_and(|c| is_combining_mark(c) && !is_invisible(c)),
        // Hangul fillers stand for the missing part of a syllable that is spelt in jamo.
        0x115f | 0x1160 | 0x3164 | 0xffa0 => {
            let mut near = last.into_iter().chain(after.chars().take(2));
            near.any(is_jamo)
        }
        // The byte order mark of a file.
        0xfeff => last.is_none() && after.contains('\n'),
        // Selects a variant of an ideograph, as in Japanese names.
        0xe0100..=0xe011f => last.is_some_and(
            |c| matches!(u32::from(c), 0x3400..=0x9fff | 0xf900..=0xfaff | 0x2_0000..=0x3_ffff),
        ),
        // Two in a row occur in emoji. More can encode data, and one inside ASCII splits a word.
        _ if is_joiner(c) => {
            let left = before.chars().rev().take(2).take_while(|c| is_joiner(*c));
            let right = after.chars().take(2).take_while(|c| is_joiner(*c));
            left.count() + right.count() < 2 && !is_between(|c| c.is_ascii_alphanumeric())
        }
        _ => false,
    }
}

/// Whether it is a visible letter of Hangul, and not a whole syllable.
fn is_jamo(c: char) -> bool {
    !is_invisible(c)
        && matches!(
            u32::from(c),
            0x1100..=0x11ff | 0x3131..=0x318e | 0xa960..=0xa97c | 0xd7b0..=0xd7fb | 0xffa1..=0xffdc
        )
}

/// The line around `at`, and whether at least a quarter of its letters are right-to-left.
fn line_at(text: &str, at: usize) -> (Range<usize>, bool) {
    let (before, after) = text.split_at_checked(at).unwrap_or_default();
    let line = before.rfind('\n').unwrap_or(0)..after.find('\n').map_or(text.len(), |n| at + n);
    let mut letters = 0_usize;
    let mut reversed = 0_usize;
    let all = text.get(line.clone()).unwrap_or_default().chars();
    for c in all.filter(|c| c.is_alphabetic()) {
        letters += 1;
        reversed += usize::from(matches!(u32::from(c), 0x590..=0x8ff | 0xfb1d..=0xfdff));
    }
    (line, reversed > 0 && reversed * 4 >= letters)
}

#[cfg(test)]
mod tests {
    use alloc::string::String;
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn inside_of_a_word_exactly_the_invisible_characters_are_found() {
        let all: String = ('\0'..=char::MAX).flat_map(|c| ['a', c, 'a', '\n']).collect();
        let mut found = Vec::new();
        each(&all, &mut |place| found.push(all.get(place).unwrap()));
        assert_eq!(found, all.matches(is_invisible).collect::<Vec<_>>());
    }
}
