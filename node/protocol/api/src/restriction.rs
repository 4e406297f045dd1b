//! Reads the optional fields that restrict access. Each rejects null, which an unset template
//! variable leaves behind, and which must not mean "unrestricted".

use std::collections::BTreeMap;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use crate::GrantBinding;

/// The hashes of accepted definitions, by tool.
type HashesByTool = BTreeMap<String, Vec<String>>;

/// Takes the field's name, because a JSON error has only a line and a column.
fn with_value<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    field: &str,
    from: D,
) -> Result<Option<T>, D::Error> {
    match Option::<T>::deserialize(from)? {
        Some(value) => Ok(Some(value)),
        None => Err(D::Error::custom(format!(
            "`{field}` has no value, which would lift its restriction; give it a value, or \
             remove it"
        ))),
    }
}

pub(crate) fn binding<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<GrantBinding>, D::Error> {
    with_value("binding", from)
}

pub(crate) fn ca<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    with_value("ca", from)
}

pub(crate) fn client_certificate<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<String>, D::Error> {
    with_value("client_certificate", from)
}

pub(crate) fn issuer<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    with_value("issuer", from)
}

pub(crate) fn owner<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    with_value("owner", from)
}

pub(crate) fn servers<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<String>>, D::Error> {
    with_value("servers", from)
}

pub(crate) fn tools<'de, D: Deserializer<'de>>(from: D) -> Result<Option<HashesByTool>, D::Error> {
    with_value("tools", from)
}
