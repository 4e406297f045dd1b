//! Amounts as APIs send them: decimal strings, and exact sums over arrays.

use core::cmp::Ordering;
use core::ops::ControlFlow;

use alloc::boxed::Box;
use alloc::format;

use crate::constant::number;
use crate::json::Value;
use crate::number::{Decimal, NumberReading};
use crate::path::{Found, PathEnd, PathStep, for_each};

/// The most decimal places of a part of a sum.
const SUM_DECIMALS: u32 = 18;

/// How an amount is read from the value at a path.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct AmountReading {
    /// The amount is a decimal string, and not a number.
    pub(crate) is_string: bool,
    /// For a sum: the steps from the first `[*]` on, which lead to its parts.
    pub(crate) parts: Box<[PathStep]>,
}

/// A comparison of an amount with a number.
#[derive(Debug)]
pub(crate) struct AmountTest {
    pub(crate) reading: AmountReading,
    /// How the amount must compare with the bound.
    pub(crate) orders: &'static [Ordering],
    pub(crate) bound: Decimal,
}

/// Reads the one spelling of a decimal string: that of a JSON number without an exponent.
pub(crate) fn decimal_string(text: &str) -> Option<Decimal> {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    let is_valid =
        is_digits(whole) && is_digits(fraction) && (whole == "0" || !whole.starts_with('0'));
    is_valid.then(|| NumberReading::of(text).exact())?
}

impl AmountReading {
    /// `None` means indeterminate.
    pub(crate) fn read(&self, value: Value<'_>) -> Option<Decimal> {
        if self.parts.is_empty() { self.one(value) } else { self.sum(value) }
    }

    fn one(&self, value: Value<'_>) -> Option<Decimal> {
        if self.is_string { decimal_string(&value.as_str()?) } else { number(value) }
    }

    /// A negative or missing part could hide a large one, so it makes the sum indeterminate.
    fn sum(&self, array: Value<'_>) -> Option<Decimal> {
        let mut total = 0_u128;
        let mut add = |end| match end {
            PathEnd::NoElements => Some(()),
            PathEnd::At(Found::Value(part)) => {
                total = total.checked_add(in_smallest_units(self.one(part)?)?)?;
                Some(())
            }
            PathEnd::At(Found::Absent | Found::Indeterminate) => None,
        };
        let added = for_each(Found::Value(array), &self.parts, &mut |end| {
            add(end).map_or(ControlFlow::Break(()), ControlFlow::Continue)
        });
        added
            .is_continue()
            .then(|| NumberReading::of(&format!("{total}e-{SUM_DECIMALS}")).exact())?
    }
}

fn in_smallest_units(part: Decimal) -> Option<u128> {
    let (is_negative, coefficient, exponent) = part.parts();
    let power = u32::try_from(exponent.checked_add(SUM_DECIMALS.into())?).ok()?;
    if is_negative {
        None
    } else {
        u128::from(coefficient).checked_mul(10_u128.checked_pow(power)?)
    }
}

impl AmountTest {
    /// `None` means indeterminate.
    pub(crate) fn holds(&self, value: Value<'_>) -> Option<bool> {
        Some(self.orders.contains(&self.reading.read(value)?.cmp(&self.bound)))
    }
}
