//! Finds the origin of a URL, and whether `url_in` accepts the URL under it.

use std::collections::HashMap;

use serde_json::json;

use tollbook_policy::json::Value;
use tollbook_policy::{Policy, Verdict};

use crate::document::condition;

/// The most origins whose compiled checks are cached.
const CHECKS_MAX: usize = 1024;
const URL_BYTES_MAX: usize = 64 << 10;
const HOST_BYTES_MAX: usize = 128;

/// The scheme, host and port as they are written, if the text is a plain web URL.
pub(super) fn origin(text: &str) -> Option<&str> {
    let rest = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"))?;
    let host = rest.split(['/', '?', '#']).next()?;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':');
    let fits = (1..=HOST_BYTES_MAX).contains(&host.len()) && text.len() <= URL_BYTES_MAX;
    (fits && host.chars().all(is_plain))
        .then(|| text.get(..text.len() - rest.len() + host.len()))?
}

/// For each origin, a policy with only that `url_in`; none if the origin cannot be listed.
#[derive(Debug, Default)]
pub(super) struct OriginChecks(HashMap<String, Option<Policy>>);

impl OriginChecks {
    /// `url_in` is false for a URL that parsers read differently, even under a listed origin.
    pub(super) fn accepts(&mut self, origin: &str, url: Value<'_>) -> bool {
        if !self.0.contains_key(origin) && self.0.len() < CHECKS_MAX {
            let conditions = [condition("args", "url_in", [format!("{origin}/")])];
            let tools = json!({"url": {"require": [{"conditions": conditions}]}});
            let document = json!({"version": "1", "tools": tools}).to_string();
            self.0.insert(origin.to_owned(), tollbook_policy::load(&document).ok());
        }
        let policy = self.0.get(origin).and_then(Option::as_ref);
        policy.is_some_and(|policy| matches!(policy.decide("url", Some(url)), Verdict::Allow(_)))
    }
}
