//! Calendar windows for quotas, in UTC, computed from the audit log's time with integer arithmetic:
//! no clock and no time zone table.

use crate::command::{Micros, Window};

const MINUTE_US: u64 = 60_000_000;
const HOUR_US: u64 = 60 * MINUTE_US;
const DAY_US: u64 = 24 * HOUR_US;

/// A window's time range: `start` is inclusive, and `end` is exclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub start: Micros,
    pub end: Micros,
}

/// The window of this kind that contains `t`.
#[must_use]
pub fn span(window: Window, t: Micros) -> Span {
    match window {
        Window::Minute => fixed_length_span(t, MINUTE_US),
        Window::Hour => fixed_length_span(t, HOUR_US),
        Window::Day => fixed_length_span(t, DAY_US),
        Window::Month => month(t),
    }
}

fn fixed_length_span(t: Micros, length: u64) -> Span {
    let into = t.0.checked_rem(length).expect("a window is longer than nothing");
    let start = t.0.saturating_sub(into);
    Span { start: Micros(start), end: Micros(start.saturating_add(length)) }
}

fn month(t: Micros) -> Span {
    let day = t.0.checked_div(DAY_US).expect("a day is longer than nothing");
    let date = date_of(day);
    let start = day.saturating_sub(date.day_of_month.saturating_sub(1));
    let end = start.saturating_add(days_in(date.year, date.month));
    Span { start: Micros(start.saturating_mul(DAY_US)), end: Micros(end.saturating_mul(DAY_US)) }
}

/// Formats a time as RFC 3339 in UTC, with six decimals. The time is capped at `TIME_US_MAX`.
pub(crate) fn rfc_3339(t: Micros) -> alloc::string::String {
    let t = t.0.min(crate::limits::TIME_US_MAX);
    let Date { year, month, day_of_month } = date_of(t / DAY_US);
    let hour = t % DAY_US / HOUR_US;
    let minute = t % HOUR_US / MINUTE_US;
    let second = t % MINUTE_US / 1_000_000;
    let us = t % 1_000_000;
    alloc::format!(
        "{year:04}-{month:02}-{day_of_month:02}T{hour:02}:{minute:02}:{second:02}.{us:06}Z"
    )
}

struct Date {
    year: u64,
    /// 1 to 12.
    month: u64,
    /// 1 to 31.
    day_of_month: u64,
}

/// Days since 1970-01-01 to a date of the Gregorian calendar: Hinnant's `civil_from_days` for
/// days that are never negative. Years begin in March there, so that the leap day comes last.
#[expect(
    clippy::arithmetic_side_effects,
    reason = "days since 1970 of a u64 of microseconds are below 2^28: nothing here overflows, \
              and no divisor is zero"
)]
fn date_of(day: u64) -> Date {
    let z = day + 719_468;
    let era = z / 146_097;
    let day_of_era = z % 146_097;
    let year_of_era =
        (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted = (5 * day_of_year + 2) / 153;
    let month = if shifted < 10 { shifted + 3 } else { shifted - 9 };
    Date {
        year: era * 400 + year_of_era + u64::from(month <= 2),
        month,
        day_of_month: day_of_year - (153 * shifted + 2) / 5 + 1,
    }
}

fn days_in(year: u64, month: u64) -> u64 {
    let leap = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
    match month {
        2 if leap => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}
