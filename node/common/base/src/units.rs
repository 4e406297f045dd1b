//! Parses and formats durations and sizes for settings, flags, the admin API and test files.

use std::time::Duration;

use tollbook_text::time_input::span;

const DURATIONS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];
const BINARY_SIZES: [(&str, u64); 5] =
    [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];
const DECIMAL_SIZES: [(&str, u64); 4] =
    [("TB", 1_000_000_000_000), ("GB", 1_000_000_000), ("MB", 1_000_000), ("kB", 1_000)];
/// The most digits after the decimal point of a size.
const FRACTION_DIGITS_MAX: usize = 9;

/// Reads a duration such as `30s`, `1h30m`, `1.5 hours` or `2w`. A unit is required.
pub fn read_duration(text: &str) -> Option<Duration> {
    span(text).map(Duration::from_micros)
}

/// Reads a size such as `4096`, `64KiB`, `64k`, `1.5 GiB` or `4MB`, in any letter case. `KiB`, `Ki`
/// and `k` are 1,024 bytes, and `kB` is 1,000. A fraction of a byte is dropped.
pub fn read_size(text: &str) -> Option<u64> {
    let text = text.trim();
    let text = text.strip_prefix('+').unwrap_or(text);
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.');
    let (number, unit) = text.split_at_checked(end.unwrap_or(text.len()))?;
    let unit = size_unit(unit.trim_start())?;
    let Some((whole, fraction)) = number.split_once('.') else {
        return number.parse::<u64>().ok()?.checked_mul(unit);
    };
    if unit == 1 || fraction.len() > FRACTION_DIGITS_MAX {
        return None;
    }
    let scale = 10_u128.pow(u32::try_from(fraction.len()).ok()?);
    let part = u128::from(fraction.parse::<u64>().ok()?) * u128::from(unit) / scale;
    let whole = whole.parse::<u64>().ok()?.checked_mul(unit)?;
    whole.checked_add(part.try_into().ok()?)
}

fn size_unit(name: &str) -> Option<u64> {
    if name.is_empty() {
        return Some(1);
    }
    let is_start_of = |unit: &str| {
        let start = unit.get(..name.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(name))
    };
    let binary = BINARY_SIZES.iter().find(|(unit, _)| is_start_of(unit));
    let found = binary.or_else(|| DECIMAL_SIZES.iter().find(|(unit, _)| is_start_of(unit)));
    found.map(|(_, bytes)| *bytes)
}

/// Writes a duration in the largest unit that divides it. Less than a millisecond is dropped.
pub fn write_duration(duration: Duration) -> String {
    let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    written(millis, &DURATIONS, "ms")
}

/// Writes a size in the largest unit that divides it.
pub fn write_size(bytes: u64) -> String {
    written(bytes, &BINARY_SIZES, "B")
}

/// Writes a size for display, truncated to one decimal: `1.5 GiB`.
pub fn approximate_size(bytes: u64) -> String {
    let unit = BINARY_SIZES.iter().find(|(_, one)| *one > 1 && bytes >= *one);
    unit.map_or_else(
        || format!("{bytes} B"),
        |(unit, one)| format!("{}.{} {unit}", bytes / one, bytes % one * 10 / one),
    )
}

fn written(amount: u64, units: &[(&str, u64)], smallest: &str) -> String {
    let whole = units.iter().find(|(_, one)| amount != 0 && amount.is_multiple_of(*one));
    whole.map_or_else(
        || format!("{amount}{smallest}"),
        |(unit, one)| format!("{}{unit}", amount / one),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_read_and_write() {
        let cases = [
            ("30s", Some(30_000)),
            ("1m", Some(60_000)),
            ("90d", Some(7_776_000_000)),
            ("250ms", Some(250)),
            ("0s", Some(0)),
            ("1.5s", Some(1_500)),
            ("30 s", Some(30_000)),
            ("30S", Some(30_000)),
            ("1h30m", Some(5_400_000)),
            ("2 weeks", Some(1_209_600_000)),
            ("30", None),
            ("s", None),
            ("", None),
            ("-1s", None),
            ("+1s", None),
            ("99999999999999999999s", None),
            ("18446744073709551615d", None),
        ];
        for (text, millis) in cases {
            assert_eq!(read_duration(text), millis.map(Duration::from_millis), "{text}");
        }
        for text in ["30s", "1m", "90d", "250ms", "0ms", "1500ms"] {
            assert_eq!(write_duration(read_duration(text).unwrap()), text);
        }
    }

    #[test]
    fn sizes_read_and_write() {
        let cases = [
            ("4MiB", Some(4 << 20)),
            ("4mib", Some(4 << 20)),
            ("4Mi", Some(4 << 20)),
            ("4m", Some(4 << 20)),
            (" 64 K ", Some(64 << 10)),
            ("+64k", Some(64 << 10)),
            ("1.5GiB", Some(3 << 29)),
            ("2TiB", Some(2 << 40)),
            ("4MB", Some(4_000_000)),
            ("1kb", Some(1_000)),
            ("10B", Some(10)),
            ("4096", Some(4096)),
            ("1.5", None),
            ("1.k", None),
            (".5k", None),
            ("1.2.3k", None),
            ("-1k", None),
            ("4MiBs", None),
            ("4é", None),
            ("MiB", None),
            ("", None),
            ("18446744073709551615GiB", None),
        ];
        for (text, bytes) in cases {
            assert_eq!(read_size(text), bytes, "{text}");
        }
        for text in ["4MiB", "64KiB", "1GiB", "10B", "0B"] {
            assert_eq!(write_size(read_size(text).unwrap()), text);
        }
        assert_eq!(approximate_size((3 << 29) + 7), "1.5 GiB");
        assert_eq!(approximate_size(1023), "1023 B");
    }
}
