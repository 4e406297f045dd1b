//! The capture setting.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which payloads the cluster captures by default, and for how long.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CaptureStatus {
    /// `none`, `arguments` or `all`.
    pub level: String,
    /// A larger payload is not stored.
    pub limit_bytes: u64,
    /// How long payloads are retained.
    pub retention_seconds: u64,
    /// Whether the cluster has ever stored a payload.
    pub has_captured: bool,
}

/// Changes the capture setting. An absent field keeps its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CaptureChange {
    /// As in [`CaptureStatus`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub level: Option<String>,
    /// As in [`CaptureStatus`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_bytes: Option<u64>,
    /// As in [`CaptureStatus`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention_seconds: Option<u64>,
}
