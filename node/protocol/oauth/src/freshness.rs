//! How long an HTTP response may be cached (RFC 9111, section 4.2).

use std::time::Duration;

use http::header::{AGE, CACHE_CONTROL, DATE, EXPIRES};
use http::{HeaderMap, HeaderValue};

use tollbook_commands::command::Micros;
use tollbook_upstream::http_time::parse_date;

/// Also the lifetime of a response whose headers give none.
const LIFETIME_SECONDS_MAX: u64 = 3600;

/// A lifetime that cannot be read counts as zero.
pub(super) fn cache_lifetime(headers: &HeaderMap, now: Micros) -> Duration {
    let lines = headers.get_all(CACHE_CONTROL).iter();
    let directives = lines.flat_map(|line| line.to_str().unwrap_or("no-store").split(','));
    let limits = directives.filter_map(|directive| {
        let (name, value) = directive.split_once('=').unwrap_or((directive, ""));
        match &*name.trim().to_ascii_lowercase() {
            "no-store" | "no-cache" => Some(0),
            "max-age" => Some(value.trim().trim_matches('"').parse().unwrap_or(0)),
            _ => None,
        }
    });
    let lifetime = limits.min().or_else(|| {
        let expires = unix_seconds(headers.get(EXPIRES)?).unwrap_or(0);
        let sent = headers.get(DATE).and_then(unix_seconds);
        Some(expires.saturating_sub(sent.unwrap_or(now.0 / 1_000_000)))
    });
    let age = headers.get(AGE).and_then(|age| age.to_str().ok()?.parse().ok());
    let left = lifetime.unwrap_or(u64::MAX).saturating_sub(age.unwrap_or(0));
    Duration::from_secs(left.min(LIFETIME_SECONDS_MAX))
}

fn unix_seconds(date: &HeaderValue) -> Option<u64> {
    parse_date(date.to_str().ok()?)
}
