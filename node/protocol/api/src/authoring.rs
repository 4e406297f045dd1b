//! Types of the routes that help to write policies: recommendations and shadow policies.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use tollbook_authoring::recommend::Recommendation;

use crate::{Finding, PolicyDifference};

/// A recommended policy for a server's accepted tools.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerRecommendation {
    /// The policy and its reasons.
    #[serde(flatten)]
    pub recommendation: Recommendation,
    /// Tools that the policy leaves out, because none of their definitions is accepted.
    pub quarantined: Vec<String>,
}

/// A policy that is evaluated beside an active one, and not enforced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Shadow {
    /// The name of the active policy.
    pub name: String,
    /// Hex digest of the shadow's canonical form.
    pub digest: String,
    /// Who applied it.
    pub author: String,
    /// The author for display, which says so if it is an `admin.token`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author_label: Option<String>,
    /// When.
    pub applied: String,
    /// Whether the active policy has changed since. The shadow may then lack that change.
    pub outdated: bool,
    /// The document as it was applied.
    pub text: String,
    /// How it differs from the active revision.
    pub differences: Vec<PolicyDifference>,
    /// Warnings to review; only in the response to applying it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Finding>,
}
