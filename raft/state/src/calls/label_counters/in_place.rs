//! Reads and updates a user's label counters directly in their encoded form. Each labelled call
//! does this several times on the consensus thread, so the usual case allocates nothing.
//!
//! The bytes are the postcard encoding of a list of counters: their number, then for each its
//! label, `since`, its hour, the number of its amounts, and the amounts. All numbers are varints.

use core::ops::Range;

use postcard::take_from_bytes;
use smallvec::SmallVec;

use crate::command::{Label, Micros};

/// The hours that count: the present one and the 24 before.
pub(super) const HOURS: usize = 25;
/// Bytes of the longest varint.
const VARINT_BYTES_MAX: usize = 10;

pub(super) fn hour_of(time: Micros) -> u64 {
    time.0 / 3_600_000_000
}

/// At most [`HOURS`].
pub(super) fn hours_between(earlier: u64, later: u64) -> usize {
    usize::try_from(later.saturating_sub(earlier)).map_or(HOURS, |hours| hours.min(HOURS))
}

/// One encoded counter, evaluated as of a given hour.
struct EncodedLabelCounter<'p> {
    label: &'p [u8],
    total: u64,
    /// The amount for the given hour and its byte range, if the counter has one.
    present: Option<(u64, Range<usize>)>,
    /// The offset of the next counter.
    end: usize,
}

/// The number of counters, including expired ones.
pub(super) fn count(packed: &[u8]) -> usize {
    take_from_bytes(packed).map_or(0, |(count, _rest)| count)
}

/// The offset of the first counter.
fn first(packed: &[u8]) -> usize {
    let rest = take_from_bytes::<usize>(packed).map_or(0, |(_count, rest)| rest.len());
    packed.len().saturating_sub(rest)
}

/// Decodes the counter at offset `at`; `None` at the end.
fn sum_at(packed: &[u8], at: usize, now: u64) -> Option<EncodedLabelCounter<'_>> {
    let place = |rest: &[u8]| packed.len().saturating_sub(rest.len());
    let rest = packed.get(at..).filter(|rest| !rest.is_empty())?;
    let ((label, _since, hour, count), mut rest) =
        take_from_bytes::<(&[u8], u64, u64, usize)>(rest).ok()?;
    let counted = HOURS.saturating_sub(hours_between(hour, now));
    let mut total = 0_u64;
    let mut present = None;
    for age in 0..count {
        let (amount, after) = take_from_bytes::<u64>(rest).ok()?;
        if age < counted {
            total = total.saturating_add(amount);
        }
        if age == 0 && hour == now && count <= HOURS {
            present = Some((amount, place(rest)..place(after)));
        }
        rest = after;
    }
    Some(EncodedLabelCounter { label, total, present, end: place(rest) })
}

fn sums(packed: &[u8], now: u64) -> impl Iterator<Item = EncodedLabelCounter<'_>> {
    let first = sum_at(packed, first(packed), now);
    core::iter::successors(first, move |sum| sum_at(packed, sum.end, now))
}

/// The bytes received under a label, as of the hour `now`.
pub(super) fn total(packed: &[u8], label: &str, now: u64) -> u64 {
    let mut sums = sums(packed, now);
    sums.find(|sum| sum.label == label.as_bytes()).map_or(0, |sum| sum.total)
}

/// Adds to this hour's amount of each label. Returns `None` and changes nothing if bytes would have
/// to move: a label or an hour is new, a varint grows longer, or a counter has expired.
pub(super) fn add(packed: &mut [u8], labels: &[Label], now: u64, bytes: u64) -> Option<()> {
    let mut raised = SmallVec::<_, 2>::new();
    for sum in sums(packed, now) {
        if sum.total == 0 {
            return None;
        }
        if labels.iter().any(|label| label.as_bytes() == sum.label) {
            let (amount, place) = sum.present?;
            let mut varint = [0; VARINT_BYTES_MAX];
            let written = postcard::to_slice(&amount.saturating_add(bytes), &mut varint).ok()?;
            if written.len() != place.len() {
                return None;
            }
            raised.push((place, varint));
        }
    }
    if raised.len() != labels.len() {
        return None;
    }
    for (place, varint) in &raised {
        let stored = packed.get_mut(place.clone()).unwrap_or_default();
        for (stored, byte) in stored.iter_mut().zip(varint) {
            *stored = *byte;
        }
    }
    Some(())
}
