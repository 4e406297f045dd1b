//! Reads the times in HTTP response headers.

use std::time::{Duration, UNIX_EPOCH};

use http::HeaderMap;
use http::header::{DATE, RETRY_AFTER};

use tollbook_commands::command::Micros;

/// An HTTP date, in seconds since the Unix epoch.
pub fn parse_date(text: &str) -> Option<u64> {
    let time = httpdate::parse_http_date(text).ok()?;
    Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

/// How long a response's `Retry-After` asks to wait. A date is compared with the response's own
/// `Date` if it has one, because the sender's clock may differ from `now`.
pub fn retry_after(headers: &HeaderMap, now: Micros) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let seconds = text.parse().ok().or_else(|| {
        let sent = headers.get(DATE).and_then(|date| parse_date(date.to_str().ok()?));
        Some(parse_date(text)?.saturating_sub(sent.unwrap_or(now.0 / 1_000_000)))
    });
    seconds.map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date_in_any_form() {
        // 1994-11-06 08:49:00 UTC.
        let now = Micros(784_111_740_000_000);
        for (value, date, seconds) in [
            ("120", "", Some(120)),
            ("Sun, 06 Nov 1994 08:49:37 GMT", "", Some(37)),
            ("Sunday, 06-Nov-94 08:49:37 GMT", "", Some(37)),
            ("Sun Nov  6 08:49:37 1994", "", Some(37)),
            ("Sun, 06 Nov 1994 07:00:09 GMT", "", Some(0)),
            ("Sun, 06 Nov 1994 07:00:09 GMT", "Sun, 06 Nov 1994 07:00:00 GMT", Some(9)),
            ("soon", "", None),
        ] {
            let headers = [(RETRY_AFTER, value), (DATE, date)];
            let headers = headers.map(|(name, text)| (name, text.parse().unwrap()));
            let found = retry_after(&HeaderMap::from_iter(headers), now);
            assert_eq!(found, seconds.map(Duration::from_secs), "{value}");
        }
    }
}
