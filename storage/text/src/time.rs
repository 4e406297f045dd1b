//! Formats times as RFC 3339 in UTC.

use alloc::format;
use alloc::string::String;

use crate::Micros;

const DAY_US: u64 = 86_400_000_000;
/// 1970-01-01 in days since 0000-03-01. The computation uses years that begin in March.
const EPOCH_DAYS: u64 = 719_468;
/// Days in 400 years, after which the calendar repeats.
const ERA_DAYS: u64 = 146_097;

/// Formats a time with microseconds.
pub fn shown(t: Micros) -> String {
    let days = t.0 / DAY_US;
    let us = t.0 % DAY_US;
    let (year, month, day) = date(days);
    let seconds = us / 1_000_000;
    let us = us % 1_000_000;
    let hour = seconds / 3600;
    let minute = seconds / 60 % 60;
    let second = seconds % 60;
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{us:06}Z")
}

/// As [`shown`], but omits a fraction of zero.
pub fn short(t: Micros) -> String {
    shown(t).replace(".000000Z", "Z")
}

/// The UTC day of an instant, `2026-06-30`.
#[must_use]
pub fn day_of(t: Micros) -> String {
    let (year, month, day) = date(t.0 / DAY_US);
    format!("{year:04}-{month:02}-{day:02}")
}

/// Year, month and day of a day since the epoch. Years begin in March, so that the leap day is the
/// last of its year.
const fn date(days: u64) -> (u64, u64, u64) {
    let days = days + EPOCH_DAYS;
    let era = days / ERA_DAYS;
    let day = days % ERA_DAYS;
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let (month, next) = if month < 10 { (month + 3, 0) } else { (month - 9, 1) };
    (era * 400 + year + next, month, day)
}

/// Days since the Unix epoch; `None` for an invalid date.
pub(crate) fn days(year: u64, month: u64, day: u64) -> Option<u64> {
    let since_march = (month + 9) % 12;
    let year_of = if month <= 2 { year - 1 } else { year };
    let era = year_of / 400;
    let of_era = year_of % 400;
    let of_year = ((153 * since_march + 2) / 5 + day).checked_sub(1)?;
    let days = era * ERA_DAYS + of_era * 365 + of_era / 4 - of_era / 100 + of_year;
    let days = days.checked_sub(EPOCH_DAYS)?;
    // A round trip rejects dates such as February 30 and month 13.
    (date(days) == (year, month, day)).then_some(days)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_shown_to_the_microsecond() {
        for (text, us) in [
            ("1970-01-01T00:00:00.000000Z", 0),
            ("2000-02-29T23:59:59.999999Z", 951_868_799_999_999),
            ("2026-05-28T20:26:40.000001Z", 1_780_000_000_000_001),
            ("2100-03-01T00:00:00.000000Z", 4_107_542_400_000_000),
        ] {
            assert_eq!(shown(Micros(us)), text);
        }
        // An extreme time in a tampered log must not abort the report.
        assert_eq!(shown(Micros(u64::MAX)), "586524-01-19T08:01:49.551615Z");
    }

    #[test]
    fn invalid_dates_are_rejected() {
        assert_eq!(day_of(Micros(1_780_000_000_000_001)), "2026-05-28");
        assert_eq!(days(2026, 5, 28), Some(20_601));
        assert_eq!(days(2026, 2, 29), None);
        assert_eq!(days(2026, 13, 1), None);
        assert_eq!(days(2026, 0, 1), None);
    }
}
