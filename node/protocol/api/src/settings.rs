//! The replicated settings, in requests, responses and configuration files.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::TwoPersonMode;
use crate::enum_schemas::TwoPersonWord;

/// Which payloads the cluster captures by default, and for how long.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CaptureStatus {
    /// `none`, `arguments` or `all`.
    pub level: String,
    /// A call with larger arguments is denied, and a larger result is not stored.
    pub limit_bytes: u64,
    /// Whether that is the default, which follows each node's `limits.body_bytes`.
    #[serde(default)]
    pub is_default_limit: bool,
    /// How long payloads are retained.
    pub retention_seconds: u64,
    /// Whether the cluster has ever stored a payload.
    pub has_captured: bool,
    /// For `If-Match`. It differs when the setting does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
}

/// Changes the capture setting. An absent field keeps its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CaptureChange {
    /// As in [`CaptureStatus`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub level: Option<String>,
    /// As in [`CaptureStatus`]; 0 for the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_bytes: Option<u64>,
    /// As in [`CaptureStatus`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention_seconds: Option<u64>,
}

impl CaptureChange {
    /// Reads `limit_bytes` as commands and files write it: a size, or `default`.
    #[must_use]
    pub fn read_limit(text: &str) -> Option<u64> {
        match text {
            "default" => Some(0),
            _ => tollbook_base::units::read_size(text).filter(|bytes| *bytes > 0),
        }
    }
}

/// How long audit records are retained.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RetentionSetting {
    /// A duration such as `365d`, or `forever`.
    pub retention: String,
}

/// A request to set which changes need two-person approval.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "SecondPersonNew")]
pub struct TwoPersonNew {
    /// The new setting. The former `loosens` and `always` mean `everything`.
    #[schemars(with = "TwoPersonWord")]
    pub setting: TwoPersonMode,
    /// The reason for changing the setting without approval; only with a data directory's
    /// `admin.token`.
    pub break_glass: Option<String>,
}

/// Which changes need two-person approval.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SecondPersonSetting")]
pub struct TwoPersonSetting {
    /// The active setting.
    #[schemars(with = "TwoPersonWord")]
    pub setting: TwoPersonMode,
    /// The number of users who may approve.
    pub approvers: usize,
    /// When break-glass access was last used to change it.
    pub glass_broken: Option<String>,
    /// The reason given for that.
    pub reason: Option<String>,
    /// The ID of the approval request, if the requested setting is pending.
    pub request: Option<String>,
}

/// The settings that all nodes share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SettingsConfig {
    /// Which changes need two-person approval. The former `loosens` and `always` mean `everything`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TwoPersonWord>")]
    pub two_person: Option<TwoPersonMode>,
    /// Payload capture.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capture: Option<CaptureConfig>,
    /// How long audit records are retained: a duration such as `365d`, or `forever`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
}

/// Which payloads are captured, and for how long.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CaptureConfig {
    /// `none`, `arguments` or `all`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub level: Option<String>,
    /// The largest payload to store, such as `8MiB`, or `default` for the limit on a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<String>,
    /// How long payloads are retained, such as `90d`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
}
