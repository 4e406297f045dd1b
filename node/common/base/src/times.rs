//! Formats timestamps for display and for the API.

use jiff::Timestamp;

use tollbook_text::Micros;

/// RFC 3339, UTC.
pub fn time(micros: Micros) -> String {
    let stamp = i64::try_from(micros.0).ok().and_then(|us| Timestamp::from_microsecond(us).ok());
    stamp.map_or_else(|| micros.0.to_string(), |stamp| format!("{stamp:.6}"))
}

/// Reads a time with its offset. One before the Unix epoch is read as the epoch.
pub fn read_rfc_3339(text: &str) -> Option<Micros> {
    let micros = text.parse::<Timestamp>().ok()?.as_microsecond();
    Some(Micros(u64::try_from(micros).unwrap_or(0)))
}

/// Adds a duration to a time, saturating on overflow.
pub fn after(time: Micros, later: std::time::Duration) -> Micros {
    Micros(time.0.saturating_add(u64::try_from(later.as_micros()).unwrap_or(u64::MAX)))
}
