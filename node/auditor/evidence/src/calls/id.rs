//! Call IDs as sortable numbers.

use std::ops::RangeInclusive;

/// Hex digits of a UUID.
const DIGITS: usize = 32;
/// A shorter prefix is more likely a typing error than an ID.
const PREFIX_DIGITS_MIN: usize = 8;

/// The number under which summaries list a call: its UUID, or a hash of any other text.
pub(super) fn key(call: &str) -> u128 {
    match digits(call) {
        Some((number, DIGITS)) => number,
        Some(_) | None => hashed(&[call]),
    }
}

/// The number under which summaries list an approval request.
pub(super) fn request_key(grant: &str, request: &str) -> u128 {
    hashed(&[grant, request])
}

/// The number under which summaries list the records of a kind that name a call, or that do not.
pub(super) fn kind_key(kind: &str, names_call: bool) -> u128 {
    hashed(&[kind]) << 1 | u128::from(names_call)
}

pub(super) const fn names_call(kind_key: u128) -> bool {
    kind_key & 1 == 1
}

/// `None` for a record in an unknown form. In the known ones, `call` comes right after the kind.
pub(super) fn kind_key_of(record: &[u8]) -> Option<u128> {
    let forms = [br#"{"v":1,"k":""#, br#"{"v":2,"k":""#];
    let rest = forms.into_iter().find_map(|form| record.strip_prefix(form))?;
    let (kind, rest) = rest.split_at_checked(rest.iter().position(|byte| *byte == b'"')?)?;
    Some(kind_key(str::from_utf8(kind).ok()?, rest.starts_with(br#"","call":"#)))
}

/// The keys of all UUIDs that begin with this text.
pub(super) fn keys_with_prefix(text: &str) -> Option<RangeInclusive<u128>> {
    let (number, count) = digits(text).filter(|(_, count)| *count >= PREFIX_DIGITS_MIN)?;
    let open_bits = 4 * (DIGITS - count);
    let first = number << open_bits;
    Some(first..=first | ((1 << open_bits) - 1))
}

/// The timestamp of a UUIDv7, in microseconds. The clock that set it may have been wrong.
pub(super) fn made_at(key: u128) -> u64 {
    u64::try_from((key >> 80) * 1000).unwrap_or(u64::MAX)
}

/// Parses hex digits, ignoring hyphens. Returns their value and their count.
fn digits(text: &str) -> Option<(u128, usize)> {
    let mut letters = text.chars().filter(|letter| *letter != '-');
    letters.try_fold((0_u128, 0), |(number, count), letter| {
        let digit = letter.to_digit(16)?;
        if count >= DIGITS {
            return None;
        }
        Some((number << 4 | u128::from(digit), count + 1))
    })
}

fn hashed(parts: &[&str]) -> u128 {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part.as_bytes()).update(&[0]);
    }
    let mut bytes = [0; 16];
    hasher.finalize_xof().fill(&mut bytes);
    u128::from_le_bytes(bytes)
}
