//! Reads null as an empty value.

use serde::{Deserialize, Deserializer};

/// Deserializes null, such as a YAML section with only comments, as empty. Do not use this for a
/// field whose absence lifts a restriction.
pub(crate) fn or_empty<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}
