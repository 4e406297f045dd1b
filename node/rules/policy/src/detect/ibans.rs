//! Detects international bank account numbers (ISO 13616) by their country's length and their
//! checksum.

use super::{CANDIDATE_BYTES, Show, after, before, digit_runs, group_separator, part};

/// The countries of the IBAN registry, by the length of their numbers.
const COUNTRIES: [(usize, &str); 18] = [
    (15, "NO"),
    (16, "BE"),
    (18, "DK FI FK FO GL NL SD"),
    (19, "MK SI"),
    (20, "AT BA EE KZ LT LU MN XK"),
    (21, "CH HR LI LV"),
    (22, "BG BH CR DE GB GE IE ME RS VA"),
    (23, "AE GI IL IQ OM SO TL"),
    (24, "AD CZ ES MD PK RO SA SE SK TN VG"),
    (25, "LY PT ST"),
    (26, "IS TR"),
    (27, "BI DJ FR GR IT MC MR SM"),
    (28, "AL AZ BY CY DO GT HN HU LB NI PL SV"),
    (29, "BR EG PS QA UA"),
    (30, "JO KW MU YE"),
    (31, "MT SC"),
    (32, "LC"),
    (33, "RU"),
];

pub(super) fn each(text: &str, show: Show<'_>) {
    let (text, mut last_end) = (text.as_bytes(), 0);
    for start in starts(text) {
        if start + 2 >= last_end
            && let Some(end) = iban_end(text, start)
        {
            show(start..end);
            last_end = end;
        }
    }
}

pub(super) fn candidate_bytes(text: &str) -> usize {
    starts(text.as_bytes()).count() * CANDIDATE_BYTES
}

/// The words that begin with two letters and two digits.
fn starts(text: &[u8]) -> impl Iterator<Item = usize> {
    let check_digits = digit_runs(text).filter(|run| run.len() >= 2);
    check_digits.filter_map(|run| run.start.checked_sub(2)).filter(|start| {
        part(text, *start..start + 2).iter().all(u8::is_ascii_alphabetic)
            && begins_word(before(text, *start))
    })
}

/// Statements often print a label, or the code of an MT940 subfield, directly before the number.
fn begins_word(before: &[u8]) -> bool {
    before.last().is_none_or(|last| !last.is_ascii_alphanumeric())
        || before.ends_with(b"IBAN")
        || matches!(before, [.., b'?', _, _])
}

/// In MT940, the account's currency follows directly.
fn ends_word(after: &[u8]) -> bool {
    let rest = match after {
        [b'A'..=b'Z', b'A'..=b'Z', b'A'..=b'Z', rest @ ..] => rest,
        _ => after,
    };
    rest.first().is_none_or(|next| !next.is_ascii_alphanumeric())
}

fn iban_end(text: &[u8], start: usize) -> Option<usize> {
    let head = part(text, start..start + 4);
    let country = before(head, 2);
    let is_country = |code: &str| code.as_bytes().eq_ignore_ascii_case(country);
    let (length, _) = COUNTRIES.iter().find(|(_, codes)| codes.split(' ').any(is_country))?;
    let (mut at, mut remainder) = (start + head.len(), 0);
    for place in head.len()..*length {
        // Countries have their own groupings. In lower case, those would match too much prose.
        if place % 4 == 0 || country.iter().all(u8::is_ascii_uppercase) {
            at += group_separator(after(text, at)).unwrap_or(0);
        }
        remainder = appended(remainder, *text.get(at)?)?;
        at += 1;
    }
    let is_valid = head.iter().try_fold(remainder, |rest, byte| appended(rest, *byte))? == 1;
    (is_valid && ends_word(after(text, at))).then_some(at)
}

/// The remainder modulo 97 after one more character. A letter stands for two digits.
fn appended(remainder: u32, byte: u8) -> Option<u32> {
    let value = char::from(byte).to_digit(36)?;
    Some((remainder * if value < 10 { 10 } else { 100 } + value) % 97)
}
