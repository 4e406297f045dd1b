//! Formats times as RFC 3339 in UTC.

use alloc::format;
use alloc::string::String;

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, date};

use crate::Micros;

const EPOCH: Date = date(1970, 1, 1);
/// The calendar repeats after 400 years, which have 146,097 days.
const CYCLE_YEARS: u64 = 400;
const CYCLE_US: u64 = 146_097 * 86_400_000_000;

/// Formats a time with microseconds.
pub fn shown(t: Micros) -> String {
    let (year, time) = civil(t);
    format!("{year:04}-{}Z", time.strftime("%m-%dT%H:%M:%S%.6f"))
}

/// As [`shown`], but omits a fraction of zero.
pub fn short(t: Micros) -> String {
    shown(t).replace(".000000Z", "Z")
}

/// The UTC day of an instant, `2026-06-30`.
#[must_use]
pub fn day_of(t: Micros) -> String {
    let (year, time) = civil(t);
    format!("{year:04}-{}", time.strftime("%m-%d"))
}

/// The year of an instant, and the rest of its date and time. `jiff` ends with the year 9999, but a
/// report must also show the times of a tampered log, so whole cycles are counted apart.
fn civil(t: Micros) -> (u64, DateTime) {
    let in_cycle = SignedDuration::from_micros((t.0 % CYCLE_US).cast_signed());
    let time = DateTime::from(EPOCH).saturating_add(in_cycle);
    (t.0 / CYCLE_US * CYCLE_YEARS + u64::from(time.year().unsigned_abs()), time)
}

/// Days since the Unix epoch; `None` for an invalid or earlier date.
pub(crate) fn days(year: u64, month: u64, day: u64) -> Option<u64> {
    let date = Date::new(year.try_into().ok()?, month.try_into().ok()?, day.try_into().ok()?);
    u64::try_from(date.ok()?.duration_since(EPOCH).as_hours() / 24).ok()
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
