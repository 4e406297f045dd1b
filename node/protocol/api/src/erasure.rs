//! Requests and responses of erasure (crypto-shredding).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to erase the day keys of a grant or of a user, for a day or for a period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Erasure {
    /// ID or name of the grant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grant: Option<String>,
    /// ID of the user, or a name that only one user has had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// One day in UTC, such as `2026-12-31`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub day: Option<String>,
    /// The first day of the period. By default, the period has no start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The last day of the period. The default is today.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// The result of an erasure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Erased {
    /// As in the request; empty for an erasure by user.
    pub grant: String,
    /// As in the request; empty for a period.
    pub day: String,
    /// The indices of the audit records of the erasure: one for each grant and day.
    pub records: Vec<u64>,
    /// Side effects of the erasure, and what it may have missed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
