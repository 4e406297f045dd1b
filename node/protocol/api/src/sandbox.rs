//! The sandbox options of a stdio server.

use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::SeqAccessDeserializer;
use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// What a stdio server can reach and read, and whether its users share a home.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StdioSandbox {
    /// The only hosts that it can reach, as `HOST`, `HOST:PORT` or `*.DOMAIN`; without a port,
    /// 443. Empty or `none`: no network. Absent: no limit.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "limit")]
    #[schemars(schema_with = "limit_schema")]
    pub network: Option<Vec<String>>,
    /// Whether other hosts are reachable too, and every host that it uses is recorded.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub observe: bool,
    /// Networks in which a host may have a private or loopback address, such as `10.0.0.0/8`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "crate::nullable::or_empty")]
    pub private_networks: Vec<String>,
    /// The only directories that it may read, besides its writable directories, its own code and
    /// the system's libraries. Empty or `none`: only those. Absent: no limit.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "limit")]
    #[schemars(schema_with = "limit_schema")]
    pub reads: Option<Vec<String>>,
    /// Whether each user has a home of their own, even without personal credentials.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub home_per_user: bool,
}

impl StdioSandbox {
    /// The word for a limit that allows nothing.
    pub const NONE: &str = "none";
    /// The value of `--network` that sets `observe`.
    pub const OBSERVE: &str = "observe";
    /// How a limit that is absent is shown.
    pub const NO_LIMIT: &str = "no limit";

    /// Whether no option is set.
    #[must_use]
    pub fn is_unset(&self) -> bool {
        *self == Self::default()
    }
}

/// Reads a list or `none`. Null is an error: a YAML list whose items are all commented out must not
/// lift the limit.
fn limit<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<String>>, D::Error> {
    from.deserialize_any(LimitVisitor).map(Some)
}

fn limit_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"anyOf": [
        {"type": "array", "items": {"type": "string"}},
        {"type": "string", "enum": [StdioSandbox::NONE]},
    ]})
}

struct LimitVisitor;

impl<'de> Visitor<'de> for LimitVisitor {
    type Value = Vec<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or `none`")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Self::Value, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(items))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
        if text == StdioSandbox::NONE {
            return Ok(Vec::new());
        }
        Err(E::custom("expected a list, such as `[a, b]`, or `none`"))
    }

    fn visit_unit<E: de::Error>(self) -> Result<Self::Value, E> {
        Err(E::custom(
            "a sandbox limit has no value; write `none` to allow nothing, or remove the field to \
             lift the limit",
        ))
    }
}
