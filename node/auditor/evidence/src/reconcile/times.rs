//! Reads a row's time, as the period in which it may have happened.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::fmt::strtime;
use jiff::tz::Offset;

const SECOND_US: i64 = 1_000_000;
const HOUR_US: i64 = 3600 * SECOND_US;
/// The formats in which the day cannot be mistaken for the month, besides ISO 8601.
const FORMATS: [&str; 6] =
    ["%d.%m.%Y %H:%M:%S", "%d.%m.%Y %H:%M", "%d.%m.%Y", "%Y/%m/%d", "%d %b %Y", "%d-%b-%Y"];
/// The numbers that spreadsheets give to the days from 1954 to 2119.
const DATE_SERIALS: std::ops::Range<u32> = 20_000..80_000;

/// The earliest and the latest microsecond. A time without an offset can be in any zone.
pub(super) fn span_of(cell: &str, format: Option<&str>) -> Option<(u64, u64)> {
    let (start, length_us, has_offset) = match format {
        Some(format) => formatted(cell, format)?,
        None => iso(cell).or_else(|| FORMATS.iter().find_map(|format| formatted(cell, format)))?,
    };
    let (ahead_us, behind_us) = if has_offset { (0, 0) } else { (14 * HOUR_US, 12 * HOUR_US) };
    let start = start.as_microsecond();
    u64::try_from(start - ahead_us).ok().zip(u64::try_from(start + length_us + behind_us).ok())
}

/// Says why a cell is no time, and what to do.
pub(super) fn fault_of(cell: &str) -> String {
    let whole = cell.split(['.', ',']).next().and_then(|whole| whole.parse().ok());
    let why = if whole.is_some_and(|day| DATE_SERIALS.contains(&day)) {
        "is a spreadsheet's number for a date; use the bank's own file, or format the column as \
         a date and save it again"
    } else if cell.contains(char::is_numeric) {
        "is not a time of a known format; pass `--time-format`, such as `%m/%d/%Y %H:%M` or \
         `%d/%m/%Y`"
    } else {
        "is not a time; exclude such rows with `rows` in a mapping, or leave the time out"
    };
    format!("`{cell}` {why}")
}

fn iso(cell: &str) -> Option<(Timestamp, i64, bool)> {
    if let Ok(time) = cell.replace(" UTC", "Z").parse() {
        return Some((time, 0, true));
    }
    let length_us = if cell.contains(':') { 60 * SECOND_US } else { 24 * HOUR_US };
    let time = cell.parse::<DateTime>().ok().or_else(|| Some(cell.parse::<Date>().ok()?.into()))?;
    Some((Offset::UTC.to_timestamp(time).ok()?, length_us, false))
}

fn formatted(cell: &str, format: &str) -> Option<(Timestamp, i64, bool)> {
    let parts = strtime::parse(format, cell).ok()?;
    let length_us = if parts.hour().is_some() { 60 * SECOND_US } else { 24 * HOUR_US };
    match parts.to_timestamp() {
        Ok(time) => Some((time, length_us, true)),
        Err(_) => {
            Some((Offset::UTC.to_timestamp(parts.to_datetime().ok()?).ok()?, length_us, false))
        }
    }
}
