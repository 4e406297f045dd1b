//! JSON-RPC ids.

use smol_str::SmolStr;

use tollbook_policy::json::{Kind, Value};

/// A JSON-RPC id: a string or an integer. It is stored as written, because not every peer has a
/// number type that preserves integers beyond 2^53.
#[derive(Clone, Debug)]
pub struct Id {
    token: SmolStr,
    /// The unescaped string; `None` for a number.
    text: Option<SmolStr>,
}

impl Id {
    /// The id as it was written: a JSON string with its quotes, or digits.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// The id in canonical form: equal ids give the same string, however they are written.
    pub fn meaning(&self) -> String {
        match (&self.text, self.token.as_str()) {
            (Some(text), _) => format!("\"{text}"),
            (None, "-0") => "0".to_owned(),
            (None, digits) => digits.to_owned(),
        }
    }

    /// Reads an id from a strictly parsed value.
    pub(crate) fn of_value(value: Value<'_>) -> Option<Self> {
        let raw = value.raw();
        let text = match value.kind() {
            Kind::String => Some(value.as_str()?),
            Kind::Number if is_integer(raw) => None,
            Kind::Number | Kind::Null | Kind::Bool | Kind::Array | Kind::Object => return None,
        };
        Some(Self { token: SmolStr::new(raw), text: text.map(SmolStr::new) })
    }

    /// Reads an id from the raw text of one JSON value.
    pub(crate) fn of_raw(raw: &str) -> Option<Self> {
        let token = SmolStr::new(raw);
        if token.starts_with('"') {
            let text = serde_json::from_str(&token).ok()?;
            return Some(Self { token, text: Some(text) });
        }
        is_integer(&token).then_some(Self { token, text: None })
    }
}

/// Compares by value: escapes are resolved, `-0` equals `0`, and a number never equals a string.
impl PartialEq for Id {
    fn eq(&self, other: &Self) -> bool {
        match (&self.text, &other.text) {
            (Some(one), Some(two)) => one == two,
            (None, None) => self.token == other.token || self.meaning() == other.meaning(),
            (Some(_), None) | (None, Some(_)) => false,
        }
    }
}

impl Eq for Id {}

fn is_integer(token: &str) -> bool {
    let digits = token.strip_prefix('-').unwrap_or(token);
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(token: &str) -> Option<Id> {
        Id::of_raw(token)
    }

    #[test]
    fn ids_are_compared_by_meaning_and_kept_as_written() {
        assert_eq!(id(r#""\u0061""#), id(r#""a""#));
        assert_eq!(id("-0"), id("0"));
        assert_ne!(id("1"), id("\"1\""));
        assert_ne!(id("9007199254740993"), id("9007199254740992"));
        assert_eq!(id(r#""\u0061""#).unwrap().token(), r#""\u0061""#);
        for (one, two, same) in
            [(r#""a\/b""#, r#""a/b""#, true), ("-0", "0", true), ("1", "\"1\"", false)]
        {
            let meaning = |token| id(token).unwrap().meaning();
            assert_eq!(meaning(one) == meaning(two), same, "{one} {two}");
        }
    }

    #[test]
    fn null_fractions_and_exponents_are_no_ids() {
        for token in ["null", "1.0", "1e3", "true", "[1]", "{}"] {
            assert_eq!(id(token), None, "{token}");
        }
    }
}
