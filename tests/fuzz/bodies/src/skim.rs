//! Skimming compared with `serde_json`.

use std::fmt;

use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use tollbook_policy::json::{InstructionSet, ProfileLimits, parse};

/// Whether a field is nested, its key, and its value as it is written.
type Field<'t> = (bool, String, &'t str);

/// Each instruction set skims only what `serde_json` accepts, and shows the same fields. It gives
/// up on an object of the strict profile only if a key that it would show has an escape.
///
/// # Panics
/// If that does not hold.
pub fn skims_alike(text: &str) {
    let expected = two_levels(text);
    for set in InstructionSet::available() {
        let mut fields = Vec::new();
        let is_object = set.skim(text, |field| {
            fields.push((field.is_nested, field.key.to_owned(), field.value));
        });
        if is_object {
            assert_eq!(Some(fields), expected, "{set:?} {text:?}");
        } else if expected.is_some() {
            assert!(!must_be_skimmed(text), "{set:?} gave up on {text:?}");
        }
    }
}

fn must_be_skimmed(text: &str) -> bool {
    parse(text.to_owned(), &ProfileLimits::CALL).is_ok_and(|json| {
        json.root().entries().all(|(key, value)| {
            let mut keys = value.entries().map(|(key, _)| key).chain([key]);
            keys.all(|key| key.as_plain_str().is_some())
        })
    })
}

fn two_levels(text: &str) -> Option<Vec<Field<'_>>> {
    let mut fields = Vec::new();
    for (key, value) in fields_of(text)? {
        if value.get().starts_with('{') {
            let nested = fields_of(value.get())?.into_iter();
            fields.extend(nested.map(|(key, value)| (true, key, value.get())));
        }
        fields.push((false, key, value.get()));
    }
    Some(fields)
}

/// In order, with duplicates.
fn fields_of(text: &str) -> Option<Vec<(String, &RawValue)>> {
    struct InOrder;
    impl<'de> Visitor<'de> for InOrder {
        type Value = Vec<(String, &'de RawValue)>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            std::iter::from_fn(|| map.next_entry().transpose()).collect()
        }
    }
    let mut parser = serde_json::Deserializer::from_str(text);
    let fields = parser.deserialize_map(InOrder).ok()?;
    parser.end().ok().map(|()| fields)
}
