//! Trusted issuers.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use tollbook_commands::command::IssuerUse;

use crate::enum_schemas::IssuerUseWord;

/// An issuer whose JWTs are accepted. Without `jwks` and `jwks_url`, its keys are found by OIDC
/// discovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IssuerConfig {
    /// The exact value of `iss`. For the use `client`, this is the client ID.
    pub issuer: String,
    /// What its JWTs are accepted for. The default is `workload`.
    #[serde(default, rename = "use")]
    #[schemars(with = "IssuerUseWord")]
    pub usage: IssuerUse,
    /// The value that `aud` must be or contain.
    pub audience: String,
    /// The issuer's public keys, as a JWKS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<BTreeMap<String, Value>>")]
    pub jwks: Option<Value>,
    /// The URL of the issuer's JWKS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwks_url: Option<String>,
    /// The only CAs to trust when keys are fetched, as PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::ca")]
    #[schemars(with = "String")]
    pub ca: Option<String>,
    /// The private networks from which keys may be fetched, such as `10.0.0.0/8`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<String>,
    /// The longest time from `iat` to `exp`, at most `25h`. The default is `1h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_lifetime: Option<String>,
    /// The first rule that matches gives the grant. A JWT that matches none is rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<IssuerRuleConfig>,
}

/// Gives one subject of an issuer a grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IssuerRuleConfig {
    /// The exact value of `sub`. There are no wildcards.
    pub subject: String,
    /// The exact values of further claims, by name or by JSON Pointer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub claims: BTreeMap<String, String>,
    /// The name of a grant that was created for this issuer.
    pub grant: String,
}

/// A trusted issuer, and the state of its keys on the node that responds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IssuerStatus {
    /// The name.
    pub name: String,
    /// Increases with every change.
    pub revision: u64,
    /// The settings and rules.
    pub settings: IssuerConfig,
    /// How many keys work now.
    pub keys: usize,
    /// Why the last fetch of the keys failed.
    pub error: Option<String>,
    /// Problems with the rules, such as a revoked grant.
    pub warnings: Vec<String>,
}

impl IssuerConfig {
    /// Where the keys come from, in words.
    #[must_use]
    pub fn key_source(&self) -> &str {
        let other = self.jwks.as_ref().map_or("discovery", |_| "inline");
        self.jwks_url.as_deref().unwrap_or(other)
    }
}
