//! Detects payment card numbers by their layout, their network's prefix and length, and the Luhn
//! checksum.

use core::cell::LazyCell;
use core::ops::{Range, RangeInclusive};

use alloc::borrow::Cow;
use alloc::vec::Vec;

use super::{
    CANDIDATE_BYTES, Show, after, before, digit_runs, group_separator, ibans, part, run_end,
};

/// The first four digits of each network's numbers, and their lengths.
const NETWORKS: [(RangeInclusive<u16>, &[usize]); 18] = [
    (2200..=2204, &[16]),             // Mir
    (2221..=2720, &[16]),             // Mastercard
    (3000..=3059, &[14, 16]),         // Diners Club
    (3400..=3499, &[15]),             // American Express
    (3528..=3589, &[16, 19]),         // JCB
    (3600..=3699, &[14, 16]),         // Diners Club
    (3700..=3799, &[15]),             // American Express
    (3800..=3999, &[14, 16]),         // Diners Club
    (4000..=4999, &[16, 19]),         // Visa
    (5018..=5089, &[16, 19]),         // Maestro, Dankort, Elo, RuPay
    (5100..=5599, &[16]),             // Mastercard
    (5893..=5893, &[16, 19]),         // Maestro
    (6000..=6099, &[16, 19]),         // Discover, RuPay
    (6200..=6299, &[16, 17, 18, 19]), // UnionPay
    (6304..=6304, &[16, 19]),         // Maestro
    (6440..=6599, &[16, 19]),         // Discover
    (6759..=6763, &[16, 19]),         // Maestro
    (8100..=8299, &[16]),             // RuPay, UnionPay
];
/// What `cards_v2` adds.
const MORE_NETWORKS: [(RangeInclusive<u16>, &[usize]); 6] = [
    (1220..=1220, &[15]),         // AirPlus
    (1354..=1354, &[15]),         // UATP
    (1920..=1920, &[15]),         // AirPlus
    (5000..=5017, &[16, 19]),     // Maestro
    (6703..=6703, &[16, 17, 19]), // Bancontact
    (6764..=6799, &[16, 19]),     // Maestro
];
const GROUPS_MAX: usize = 5;

/// Blanks the `%B` before the number in a magnetic stripe's data. With the first digit, it would
/// be decoded as a percent escape.
pub(super) fn without_stripe_markers(text: &str) -> Cow<'_, str> {
    let mut plain = Cow::Borrowed(text);
    for (at, marker) in text.match_indices("%B") {
        let start = at + marker.len();
        let end = run_end(text.as_bytes(), start, |byte| byte.is_ascii_digit());
        if end > start && after(text.as_bytes(), end).starts_with(b"^") {
            plain.to_mut().replace_range(at..start, "  ");
        }
    }
    plain
}

/// Which numbers count as cards.
#[derive(Clone, Copy)]
pub(super) struct CardSearch {
    pub(super) is_v2: bool,
    pub(super) skips_ibans: bool,
}

impl CardSearch {
    pub(super) fn each(self, text: &str, show: Show<'_>) {
        let text = text.as_bytes();
        let mut last_end = None;
        // Most texts have no card number, so they are not searched for IBANs.
        let ibans = LazyCell::new(|| {
            let mut all = Vec::new();
            ibans::each(text, true, &mut |iban| all.push(iban));
            all
        });
        let is_in_iban = |card: Range<usize>| {
            let next = ibans.partition_point(|iban| iban.end <= card.start);
            ibans.get(next).is_some_and(|iban| iban.start < card.start && card.end <= iban.end)
        };
        for Range { start, end } in first_groups(text) {
            let follows_card = last_end.is_some_and(|end| end + 1 == start);
            if last_end.is_none_or(|end| end <= start)
                && (follows_card || begins_word(before(text, start), end - start == 4))
                && let Some(end) = card_end(text, start, self.is_v2)
                && !(self.skips_ibans && is_in_iban(start..end))
            {
                show(start..end);
                last_end = Some(end);
            }
        }
    }
}

pub(super) fn candidate_bytes(text: &str) -> usize {
    match first_groups(text.as_bytes()).count() {
        0 => 0,
        groups => groups * CANDIDATE_BYTES + ibans::candidate_bytes(text.as_bytes(), true),
    }
}

/// The digits that may be a whole number, or its first group.
fn first_groups(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    digit_runs(text).filter(|run| matches!(run.len(), 4 | 14..=19))
}

/// Whether the digits after this text are not the rest of an identifier, a fraction or a table row.
fn begins_word(before: &[u8], is_grouped: bool) -> bool {
    match before {
        // A date.
        [.., b'0'..=b'9', b'.' | b'/', _, _, _, _, b' '] => true,
        [.., last] if last.is_ascii_alphanumeric() || *last == b'_' => false,
        [.., digit, b'.'] => !digit.is_ascii_digit(),
        [.., letter, b'-'] => !letter.is_ascii_alphanumeric(),
        [.., a, b, c, d, b' '] if is_grouped => ![a, b, c, d].iter().all(|it| it.is_ascii_digit()),
        _ => true,
    }
}

fn ends_word(after: &[u8]) -> bool {
    match after {
        [next, ..] if next.is_ascii_alphanumeric() || *next == b'_' => false,
        [b'.', next, ..] => !next.is_ascii_digit(),
        [b'-', next, ..] => !next.is_ascii_alphanumeric(),
        _ => true,
    }
}

/// The end of the longest card number that begins here. A security code or a date may follow it.
fn card_end(text: &[u8], start: usize, is_v2: bool) -> Option<usize> {
    let mut digits = Vec::new();
    let mut lengths = Vec::new();
    let mut found = None;
    let mut at = start;
    while lengths.len() < GROUPS_MAX {
        let end = run_end(part(text, 0..at + 20), at, |byte| byte.is_ascii_digit());
        digits.extend(part(text, at..end).iter().map(|digit| digit - b'0'));
        lengths.push(end - at);
        let is_layout =
            matches!(lengths[..], [_] | [4, 6, 4 | 5] | [4, 4, 4, 2..=4] | [4, 4, 4, 4, 1..=3])
                || (is_v2 && lengths == [4, 5, 6]);
        if is_layout && ends_word(after(text, end)) && is_card(&digits, is_v2) {
            found = Some(end);
        }
        let Some(separator) = group_separator(after(text, end)) else { break };
        at = end + separator;
    }
    found
}

fn is_card(digits: &[u8], is_v2: bool) -> bool {
    let prefix = digits.iter().take(4).fold(0, |sum, digit| sum * 10 + u16::from(*digit));
    let weighted = digits.iter().rev().enumerate().map(|(place, digit)| {
        u32::from(if place % 2 == 0 { *digit } else { digit * 2 % 10 + digit / 5 })
    });
    let more = if is_v2 { &MORE_NETWORKS[..] } else { &[] };
    let mut networks = NETWORKS.iter().chain(more);
    networks.any(|(range, lengths)| range.contains(&prefix) && lengths.contains(&digits.len()))
        && weighted.sum::<u32>().is_multiple_of(10)
}
