//! JSON Schema equality: numbers by value, object fields in any order. Each function returns `None`
//! if servers could disagree, or if the step budget is exhausted.

use alloc::collections::BTreeSet;

use crate::constant::{has_only_exact_numbers, number};
use crate::digest::digest;
use crate::json::{Kind, Value};

/// Lists and objects up to this length are compared pair by pair, which allocates nothing.
const PAIRWISE_MAX: usize = 32;

pub(super) fn equal(one: Value<'_>, two: Value<'_>, steps: &mut usize) -> Option<bool> {
    let length = one.span().len().min(two.span().len());
    *steps = steps.checked_sub(1 + two.number_text().map_or(length, str::len) / 8)?;
    if one.kind() != two.kind() || one.len() != two.len() {
        return Some(false);
    }
    match one.kind() {
        Kind::Null | Kind::Bool => Some(one.raw() == two.raw()),
        Kind::Number => Some(number(one)? == number(two)?),
        Kind::String => Some(is_same_text(one, two)),
        Kind::Array => all(one.elements().zip(two.elements()).map(|(a, b)| equal(a, b, steps))),
        Kind::Object if one.len() > PAIRWISE_MAX => Some(hash(one, steps)? == hash(two, steps)?),
        Kind::Object => all(one.entries().map(|(key, a)| {
            let other = two.entries().find(|(other, _)| is_same_text(key, *other));
            other.map_or(Some(false), |(_, b)| equal(a, b, steps))
        })),
    }
}

/// Whether no two elements are equal.
#[inline(never)]
pub(super) fn is_unique(list: Value<'_>, steps: &mut usize) -> Option<bool> {
    if list.len() > PAIRWISE_MAX {
        let mut seen = BTreeSet::new();
        return all(list.elements().map(|one| Some(seen.insert(hash(one, steps)?))));
    }
    let pairs = list
        .elements()
        .enumerate()
        .flat_map(|(at, one)| list.elements().take(at).map(move |two| (one, two)));
    all(pairs.map(|(one, two)| Some(!equal(one, two, steps)?)))
}

pub(super) fn all(mut answers: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    answers.find(|answer| *answer != Some(true)).unwrap_or(Some(true))
}

fn hash(value: Value<'_>, steps: &mut usize) -> Option<[u8; 32]> {
    *steps = steps.checked_sub(16 + value.span().len())?;
    has_only_exact_numbers(value).then(|| digest(value))
}

fn is_same_text(one: Value<'_>, two: Value<'_>) -> bool {
    match one.as_plain_str() {
        Some(plain) => two.is_str(plain),
        None => one.chars().zip(two.chars()).is_some_and(|(one, two)| one.eq(two)),
    }
}
