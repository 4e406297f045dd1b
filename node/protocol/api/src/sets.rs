//! Admin API types for sets of known values.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::enum_schemas::ValueKindWord;
use crate::nullable::or_empty;

/// The shared sets, or those of one user or grant.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetList {
    /// The sets that have values or that a policy declares, ordered by name.
    pub sets: Vec<SetSummary>,
    /// How full the filter of values that agents have supplied is. From about 50 on, results fail
    /// to add some of their values. Null for shared sets.
    pub supplied_percent: Option<u32>,
}

/// A set without its values.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetSummary {
    /// The set's name.
    pub name: String,
    /// The kind of its values. There are several only if policies disagree, or have changed.
    pub kinds: Vec<String>,
    /// The number of values.
    pub count: usize,
    /// The policies that declare it, themselves or in their shadows.
    pub policies: Vec<String>,
    /// The arguments whose values those policies look up in it, such as `to of send_mail`.
    #[serde(default)]
    pub used_for: Vec<String>,
}

/// A set with its values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KnownSet {
    /// The set's name.
    pub name: String,
    /// The values, sorted.
    pub values: Vec<KnownValueInfo>,
}

/// One value of a set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KnownValueInfo {
    /// The value's keyed hash, as in the audit log.
    pub id: String,
    /// The value, in the form in which it is compared.
    pub value: String,
    /// `email`, `host`, `account` or `id`.
    pub kind: String,
    /// `administrator`, `approval` or `result`.
    pub source: String,
    /// When it was added.
    pub added: String,
    /// When it expires; null if it stays until it is removed.
    pub expires: Option<String>,
}

/// Values to add. Either all are added or none.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetAddition {
    /// The values. One that the set already has gets the new expiry.
    pub values: Vec<String>,
    /// By default, the kind that policies declare, or else the kind of the stored values.
    #[serde(default)]
    #[schemars(with = "Option<ValueKindWord>")]
    pub kind: Option<String>,
    /// A duration, date or time. Without it, the values stay until they are removed.
    #[serde(default)]
    pub expires: Option<String>,
}

/// Values to remove. It has one of these fields.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SetRemoval {
    /// The values.
    pub values: Vec<String>,
    /// Remove every value.
    pub all: bool,
}

/// The result of adding or removing values.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetChanged {
    /// The number of values that were added, renewed or removed.
    pub changed: usize,
    /// The number of values that the set now has.
    pub count: usize,
    /// What is allowed, but may not be intended.
    pub warnings: Vec<String>,
}

/// A shared set of known values. Values that are not listed are removed from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetConfig {
    /// The kind of its values, as policies declare it.
    #[schemars(with = "ValueKindWord")]
    pub kind: String,
    /// When `values` expire; by default, never. A duration counts from when a value is added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// The values.
    #[serde(default, deserialize_with = "or_empty")]
    pub values: Vec<String>,
    /// Further values, each with its own expiry.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_empty")]
    pub expiring: BTreeMap<String, String>,
}
