//! Parses query and form parameters by OAuth's rules (RFC 6749, section 3.1).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::Value;

/// Parameters that may have several values: `resource` (RFC 8707), and the list `scope`.
const LISTS: [&str; 2] = ["resource", "scope"];

/// Parsed parameters. No value is empty, and only those in `LISTS` can have more than one.
pub struct Parameters(BTreeMap<String, BTreeSet<String>>);

impl Parameters {
    /// `None` if a parameter has two different values, because two parsers might pick different
    /// ones.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        Self::of(url::form_urlencoded::parse(bytes).into_owned())
    }

    /// Like [`Self::parse`], for a request body, which some clients send as a JSON object.
    pub fn parse_body(bytes: &[u8]) -> Option<Self> {
        let Ok(all) = serde_json::from_slice::<BTreeMap<String, Value>>(bytes) else {
            return Self::parse(bytes);
        };
        Self::of(all.iter().flat_map(|(name, value)| {
            let values =
                value.as_array().map_or_else(|| std::slice::from_ref(value), Vec::as_slice);
            let texts = values.iter().filter_map(Value::as_str);
            texts.map(|text| (name.clone(), text.to_owned()))
        }))
    }

    fn of(pairs: impl Iterator<Item = (String, String)>) -> Option<Self> {
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        for (name, value) in pairs.filter(|(_, value)| !value.is_empty()) {
            all.entry(name).or_default().insert(value);
        }
        let is_clear =
            all.iter().all(|(name, values)| values.len() == 1 || LISTS.contains(&name.as_str()));
        is_clear.then_some(Self(all))
    }

    /// The value of a parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    /// All values of a parameter.
    pub fn all(&self, name: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.0.get(name).into_iter().flatten().map(String::as_str)
    }
}

/// Omits the values, which may be tokens.
impl fmt::Debug for Parameters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}
