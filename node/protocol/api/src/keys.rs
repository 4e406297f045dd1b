//! The audit log's signing key, and a node's admin token.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The key that signs the audit log's checkpoints.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogKeyStatus {
    /// The public key, as in a trust file.
    pub key: String,
    /// The key's name in the HSM or KMS; null if the key is in `keys/log.key`.
    pub plugin_key: Option<String>,
    /// The 32 most recent changes, oldest first.
    pub changes: Vec<LogKeyChangeInfo>,
    /// The text of the current trust file; null while a voter's key is unknown.
    pub trust: Option<String>,
}

/// A change of the audit log's signing key.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogKeyChangeInfo {
    pub time: String,
    pub actor: String,
    /// The index of its `key` record.
    pub record: u64,
    /// The public key that was retired.
    pub former: String,
    /// The new public key.
    pub key: String,
    /// Whether the former key was lost or leaked, so that earlier trust files stop working.
    pub leaked: bool,
}

/// A request to replace the audit log's signing key.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LogKeyRotationRequest {
    /// The current key is lost or has leaked. Auditors then need a new trust file.
    #[serde(default)]
    pub leaked: bool,
    /// The name of an Ed25519 key that `[seal] program` holds.
    #[serde(default)]
    pub plugin_key: Option<String>,
    /// Confirms a new key in a file, if the current one is in an HSM or KMS.
    #[serde(default)]
    pub file: bool,
}

/// A node's new admin token. The token itself is only in the file.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RotatedAdminToken {
    /// The node's name.
    pub node: String,
    /// The token's public ID, by which the audit log names it.
    pub token_id: String,
    /// The file on the node's machine.
    pub token_file: String,
}
