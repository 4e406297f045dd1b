//! Reads and replaces one field of a server's result, in every spelling that a client could accept.

use crate::fold::{ENVELOPE, RESULT, mistaken_for};
use crate::inspect::RawFields;

/// A field that a result has.
#[derive(Debug)]
pub struct ResultField<'r> {
    envelope: RawFields<'r>,
    result: RawFields<'r>,
    key: &'static str,
}

impl<'r> ResultField<'r> {
    /// `None` if the response has no result, or if that has no such field.
    pub fn of(response: &'r [u8], key: &'static str) -> Option<Self> {
        let envelope = RawFields::read(str::from_utf8(response).ok()?, ENVELOPE).ok()?;
        let result = RawFields::read(envelope.get("result")?, RESULT).ok()?;
        let is_there = result.all(key).next().is_some();
        is_there.then_some(Self { envelope, result, key })
    }

    /// The value as JSON text. `None` if clients could disagree about it.
    pub fn value(&self) -> Option<&'r str> {
        let is_unique = self.result.all(self.key).count() == 1;
        if is_unique { self.result.get(self.key) } else { None }
    }

    /// The response with another value in this field, or without the field.
    pub fn replaced(&self, value: Option<&str>) -> Vec<u8> {
        let is_other = |key: &str| key != self.key && mistaken_for(key, &[self.key]).is_none();
        let others = self.result.only(is_other).unwrap_or_default();
        let result = match value {
            Some(value) => RawFields::read(&others, &[]).unwrap_or_default().with(self.key, value),
            None => others,
        };
        self.envelope.with("result", &result).into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_in_two_spellings_has_no_value_and_is_replaced_in_both() {
        let response = br#"{"id":1,"result":{"text":"a","n":1.0,"TEXT":"b"}}"#;
        let field = ResultField::of(response, "text").unwrap();
        assert_eq!(field.value(), None);
        assert_eq!(field.replaced(Some("2")), br#"{"id":1,"result":{"n":1.0,"text":2}}"#);
        assert_eq!(field.replaced(None), br#"{"id":1,"result":{"n":1.0}}"#);
        assert_eq!(ResultField::of(response, "n").unwrap().value(), Some("1.0"));
        assert!(ResultField::of(response, "other").is_none());
    }
}
