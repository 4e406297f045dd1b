//! Admin API types for signing keys, and for binding a grant to its sender.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use tollbook_commands::command::SenderBinding;

/// What the sender of a grant's token must prove. All conditions that are set must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct GrantBinding {
    /// The subject of its client certificate, such as `CN=ci-bot,O=Acme`, or its SPIFFE ID.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "not_null")]
    #[schemars(with = "String")]
    pub certificate: Option<String>,
    /// Networks that its address must be in, such as `10.0.0.0/8`.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "not_empty")]
    #[schemars(length(min = 1))]
    pub networks: Vec<String>,
}

/// Rejects null. An unset template variable leaves the field null, which must not mean "unbound".
fn not_null<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    String::deserialize(from).map(Some)
}

/// Rejects an empty list, which could mean any network or none.
fn not_empty<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let networks = Vec::deserialize(from)?;
    if networks.is_empty() {
        let message = "`networks` is empty, which would bind nothing; list a network, or remove it";
        return Err(serde::de::Error::custom(message));
    }
    Ok(networks)
}

impl From<&SenderBinding> for GrantBinding {
    fn from(binding: &SenderBinding) -> Self {
        Self { certificate: binding.certificate.clone(), networks: binding.networks.clone() }
    }
}

/// What a server needs to verify assertions.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SigningKeys {
    /// The `iss` of all assertions and receipts.
    pub issuer: String,
    /// Where the public keys are published.
    pub jwks_url: String,
    /// Oldest first. The first key is created when it is needed.
    pub keys: Vec<SigningKey>,
}

/// A key that signs assertions and receipts.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SigningKey {
    /// Its `kid`; null if this node cannot decrypt it.
    pub id: Option<String>,
    /// `pending`, `active`, `retiring` or `retired`. All but the last are published.
    pub status: String,
    /// When it begins to sign.
    pub signs_from: String,
}

/// A request to rotate the signing key.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SigningKeyRotation {
    /// How long the new key is published before it signs; `15m` by default. `0s` also withdraws
    /// all other keys at once.
    #[serde(default)]
    pub overlap: Option<String>,
}
