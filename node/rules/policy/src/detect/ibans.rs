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

/// Where an IBAN may begin.
#[derive(Clone, Copy)]
struct IbanStart {
    country: usize,
    check_digits: usize,
}

pub(super) fn each(text: &[u8], is_v2: bool, show: Show<'_>) {
    let mut last_end = 0;
    for start in starts(text, is_v2) {
        if start.country + 2 >= last_end
            && let Some(end) = iban_end(text, start, is_v2)
        {
            show(start.country..end);
            last_end = end;
        }
    }
}

pub(super) fn candidate_bytes(text: &[u8], is_v2: bool) -> usize {
    starts(text, is_v2).count() * CANDIDATE_BYTES
}

/// The words that begin with two letters and two digits. For `ibans_v2`, a space may follow capital
/// letters.
fn starts(text: &[u8], is_v2: bool) -> impl Iterator<Item = IbanStart> {
    digit_runs(text).filter(|run| run.len() >= 2).filter_map(move |run| {
        let earlier = match before(text, run.start) {
            [earlier @ .., b'A'..=b'Z' | b'a'..=b'z', b'A'..=b'Z' | b'a'..=b'z'] => earlier,
            [earlier @ .., b'A'..=b'Z', b'A'..=b'Z', b' '] if is_v2 => earlier,
            _ => return None,
        };
        begins_word(earlier)
            .then_some(IbanStart { country: earlier.len(), check_digits: run.start })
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

fn iban_end(text: &[u8], start: IbanStart, is_v2: bool) -> Option<usize> {
    let country = part(text, start.country..start.country + 2);
    let check_digits = part(text, start.check_digits..start.check_digits + 2);
    let is_country = |code: &str| code.as_bytes().eq_ignore_ascii_case(country);
    let (length, _) = COUNTRIES.iter().find(|(_, codes)| codes.split(' ').any(is_country))?;
    let mut at = start.check_digits + 2;
    let mut remainder = 0;
    for place in 4..*length {
        // Countries have their own groupings. In lower case, those would match too much prose.
        if place % 4 == 0 || country.iter().all(u8::is_ascii_uppercase) {
            let is_dot = is_v2 && text.get(at) == Some(&b'.');
            at += group_separator(after(text, at)).unwrap_or_else(|| usize::from(is_dot));
        }
        remainder = appended(remainder, *text.get(at)?)?;
        at += 1;
    }
    let mut head = country.iter().chain(check_digits);
    let is_valid = head.try_fold(remainder, |rest, byte| appended(rest, *byte))? == 1;
    (is_valid && ends_word(after(text, at))).then_some(at)
}

/// The remainder modulo 97 after one more character. A letter stands for two digits.
fn appended(remainder: u32, byte: u8) -> Option<u32> {
    let value = char::from(byte).to_digit(36)?;
    Some((remainder * if value < 10 { 10 } else { 100 } + value) % 97)
}
