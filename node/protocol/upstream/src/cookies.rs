//! Sticky-session cookies, which a load balancer uses to keep a client on one replica. A jar
//! belongs to one URL, and redirects are not followed, so `Domain` and `Path` need no check.

use std::collections::BTreeMap;
use std::fmt;

use http::header::{HeaderMap, HeaderValue, SET_COOKIE};

use tollbook_audit::Micros;

use crate::http_time::parse_date;

const COOKIES_MAX: usize = 50;
const COOKIE_BYTES_MAX: usize = 4096;

/// A response has more cookies than a jar takes.
#[derive(Debug, thiserror::Error)]
#[error(
    "the receiver sets more than {COOKIES_MAX} cookies, or one of more than {COOKIE_BYTES_MAX} \
     bytes; check its load balancer"
)]
pub struct TooManyCookies;

/// `NAME=VALUE` by name.
#[derive(Default)]
pub struct CookieJar(BTreeMap<String, String>);

impl fmt::Debug for CookieJar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CookieJar(..)")
    }
}

impl CookieJar {
    /// Stores the cookies that a response sets, and forgets those that it deletes.
    pub fn store(&mut self, response: &HeaderMap, now: Micros) -> Result<(), TooManyCookies> {
        for line in response.get_all(SET_COOKIE).iter().flat_map(|it| it.to_str()) {
            let (pair, attributes) = line.split_once(';').unwrap_or((line, ""));
            let Some((name, value)) = split_pair(pair) else {
                continue;
            };
            self.0.remove(name);
            if has_expired(attributes, now) {
                continue;
            }
            if self.0.len() >= COOKIES_MAX || pair.len() > COOKIE_BYTES_MAX {
                return Err(TooManyCookies);
            }
            self.0.insert(name.to_owned(), format!("{name}={value}"));
        }
        Ok(())
    }

    /// The value of the `Cookie` header. `None` if the jar is empty.
    #[must_use]
    pub fn header(&self) -> Option<HeaderValue> {
        let pairs: Vec<&str> = self.0.values().map(String::as_str).collect();
        let mut header =
            HeaderValue::try_from(pairs.join("; ")).ok().filter(|it| !it.is_empty())?;
        header.set_sensitive(true);
        Some(header)
    }
}

fn split_pair(pair: &str) -> Option<(&str, &str)> {
    pair.split_once('=').map(|(name, value)| (name.trim(), value.trim()))
}

fn has_expired(attributes: &str, now: Micros) -> bool {
    let attribute = |wanted: &str| {
        let mut all = attributes.split(';').filter_map(split_pair);
        all.find_map(|(name, value)| name.eq_ignore_ascii_case(wanted).then_some(value))
    };
    if let Some(Ok(seconds)) = attribute("max-age").map(str::parse::<i64>) {
        return seconds <= 0;
    }
    // Cookies often have dates such as `01-Jan-1970`.
    let parse = |date: &str| parse_date(date).or_else(|| parse_date(&date.replace('-', " ")));
    attribute("expires").and_then(parse).is_some_and(|end| end < now.0 / 1_000_000)
}
