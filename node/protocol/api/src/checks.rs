//! External checks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// A decision point that policies can ask, by the `AuthZEN` Access Evaluation API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CheckConfig {
    /// The evaluation endpoint. It needs `https`, unless it is on the same machine.
    pub url: String,
    /// The name of the stored credential that is sent as a bearer token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credential: Option<String>,
    /// The only CAs to trust for it, as PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::ca")]
    #[schemars(with = "String")]
    pub ca: Option<String>,
    /// The networks that its address must be in, such as `10.0.0.0/8`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<String>,
    /// How long a call waits for it, at most `30s`. The default is `2s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
    /// The size limit of a request, at most `4MiB`. The default is `256KiB`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_size: Option<String>,
    /// Whether its decisions are only recorded, and stop nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub record_only: bool,
}

/// A registered check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckStatus {
    /// The name that policies use.
    pub name: String,
    /// Increases with every change.
    pub revision: u64,
    /// The settings.
    pub settings: CheckConfig,
    /// The policies that name it.
    pub policies: Vec<String>,
}

/// Two samples for a check.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CheckSamples {
    /// The check must allow this one.
    pub good: CheckSample,
    /// The check must deny this one.
    pub bad: CheckSample,
}

/// A call with `arguments`, or a result with `texts`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CheckSample {
    /// The tool's name.
    pub tool: String,
    /// The arguments that a rule would send.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<serde_json::Value>")]
    pub arguments: Option<Box<RawValue>>,
    /// The texts of a result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub texts: Option<Vec<String>>,
    /// The caller. The default is `test`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The server's name. The default is `test`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
}

/// What a check said about one sample.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckTrial {
    /// `good`, `bad`, or `bad, padded` for the bad sample at the size limit.
    pub sample: String,
    /// The size of the request.
    pub bytes: usize,
    /// `allow`, `deny` or `failed`.
    pub decision: String,
    /// Whether that is as it should be.
    pub passed: bool,
    /// How long it took.
    pub duration_us: u64,
    /// The check's reason, or why it failed.
    pub reason: Option<String>,
}
