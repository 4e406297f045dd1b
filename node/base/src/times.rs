//! Formats timestamps for display and for the API.

use jiff::Timestamp;

use tollbook_audit::Micros;

/// RFC 3339, UTC.
pub fn time(micros: Micros) -> String {
    let stamp = i64::try_from(micros.0)
        .ok()
        .and_then(|us| Timestamp::from_microsecond(us).ok());
    stamp.map_or_else(|| micros.0.to_string(), |stamp| format!("{stamp:.6}"))
}

/// Adds a duration to a time, saturating on overflow.
pub fn after(time: Micros, later: std::time::Duration) -> Micros {
    Micros(
        time.0
            .saturating_add(u64::try_from(later.as_micros()).unwrap_or(u64::MAX)),
    )
}
