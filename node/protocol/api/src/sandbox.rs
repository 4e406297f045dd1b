//! The sandbox options of a stdio server.

use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::SeqAccessDeserializer;
use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// What a stdio server can reach and read, and whether its users share a home. A request that
/// leaves a limit out gets its default. A response leaves out only a limit that the server has
/// lacked since before 2.0.0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each is a setting")]
pub struct StdioSandbox {
    /// The only hosts that it can reach, as `HOST`, `HOST:PORT` or `*.DOMAIN`; without a port,
    /// 443. Empty or `none`: no network. `any`: the node's whole network. The default is the hosts
    /// of its library entry, or else `observe`.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "limit")]
    #[schemars(schema_with = "limit_schema")]
    pub network: Option<Vec<String>>,
    /// Whether other public hosts are reachable too, and every host that it uses is recorded.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub observe: bool,
    /// Networks in which a host may have a private or loopback address, such as `10.0.0.0/8`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "crate::nullable::or_empty")]
    pub private_networks: Vec<String>,
    /// The directories that it may read, besides its writable directories, its own code and the
    /// system's libraries. Empty or `none`, the default: only those. `any`: all that the node can.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "limit")]
    #[schemars(schema_with = "limit_schema")]
    pub reads: Option<Vec<String>>,
    /// Whether each user has a home of their own, which is the default.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub home_per_user: bool,
    /// Whether all users share one home, unless the server has personal credentials.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shared_home: bool,
    /// The directory in which it starts, and which it may read. The default is its home.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
    /// Whether it may use Unix sockets and namespaces, as browsers and Docker's client do.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unix_sockets: bool,
}

impl StdioSandbox {
    /// The word for a limit that allows nothing.
    pub const NONE: &str = "none";
    /// The value of `--network` that sets `observe`.
    pub const OBSERVE: &str = "observe";
    /// The word for no limit.
    pub const ANY: &str = "any";

    /// The value of `network` or `reads` that lifts the limit.
    #[must_use]
    pub fn any() -> Vec<String> {
        vec![Self::ANY.to_owned()]
    }

    /// The hosts to which the server is limited, in a response. `None` if it has no limit.
    #[must_use]
    pub fn host_limit(&self) -> Option<&[String]> {
        match self.network.as_deref() {
            Some([only]) if only == Self::ANY => None,
            None if self.observe => Some(&[]),
            hosts => hosts,
        }
    }

    /// The directories to which the server is limited, in a response. `None` if it has no limit.
    #[must_use]
    pub fn read_limit(&self) -> Option<&[String]> {
        self.reads.as_deref().filter(|reads| *reads != [Self::ANY])
    }

    /// Whether no option is set.
    #[must_use]
    pub fn is_unset(&self) -> bool {
        *self == Self::default()
    }
}

/// Reads a list, `none` or `any`. Null is an error: a YAML list whose items are all commented out
/// must not allow more than the list did.
fn limit<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<String>>, D::Error> {
    from.deserialize_any(LimitVisitor).map(Some)
}

fn limit_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"anyOf": [
        {"type": "array", "items": {"type": "string"}},
        {"type": "string", "enum": [StdioSandbox::NONE, StdioSandbox::ANY]},
    ]})
}

struct LimitVisitor;

impl<'de> Visitor<'de> for LimitVisitor {
    type Value = Vec<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list, `none` or `any`")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Self::Value, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(items))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
        match text {
            StdioSandbox::NONE => Ok(Vec::new()),
            StdioSandbox::ANY => Ok(StdioSandbox::any()),
            _ => Err(E::custom("expected a list, such as `[a, b]`, `none` or `any`")),
        }
    }

    fn visit_unit<E: de::Error>(self) -> Result<Self::Value, E> {
        Err(E::custom(
            "a sandbox limit has no value; write `none` to allow nothing, or remove the field \
             for the default",
        ))
    }
}
