//! Admin API types for access reviews.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most decisions in one request.
pub const REVIEW_DECISIONS_MAX: usize = 500;

/// One page of the rows of an access review.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReviewPage {
    pub rows: Vec<ReviewRow>,
    /// Pass this as `after` to get the next page. Not set on the last page.
    pub after: Option<String>,
}

/// One grant for one server, one admin role, or one SSO rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReviewRow {
    /// Identifies the access and its present terms. A decision names it.
    pub row: String,
    /// `grant`, `sso_grant`, `role`, `sso_role` or `sso_rule`.
    pub kind: String,
    /// The grant's name, the role, or the rule's place in the SSO rules.
    pub name: String,
    /// The user, or for a rule the groups and users that it names.
    pub owner: Option<String>,
    /// For a rule that gives a role: the users whom it matched at their last sign-in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
    /// The trusted issuer whose JWTs use the grant.
    pub issuer: Option<String>,
    /// The server, or the servers to which an approver is limited.
    pub server: Option<String>,
    pub policy: Option<String>,
    /// The admin role that the row gives.
    pub role: Option<String>,
    pub expires: Option<String>,
    /// The time of the last call, `never` or `unknown`.
    pub last_used: String,
    /// The access is known to have had no call since this time.
    pub idle_since: Option<String>,
    /// `unused`, `ownerless`, `suspended`, `not_provisioned`, `scim_refused` and `not_revoked`.
    pub flags: Vec<String>,
    /// The latest decision. A `keep` is shown only while the terms are unchanged.
    pub last_decision: Option<PastDecision>,
    /// The reason and the approver of an access request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
}

/// A recorded decision on a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PastDecision {
    /// The review's name.
    pub review: String,
    pub decision: ReviewChoice,
    pub reviewer: String,
    pub time: String,
}

/// What a reviewer wants for a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReviewChoice {
    Keep,
    Revoke,
}

impl ReviewChoice {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Keep => "keep",
            Self::Revoke => "revoke",
        }
    }
}

/// Decisions to record. Each is recorded or refused independently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReviewSubmission {
    /// The review's name, such as `2026-Q4`.
    pub review: String,
    /// At most 500.
    pub decisions: Vec<RowDecision>,
    /// Another request follows, so the review's totals are not recorded yet.
    #[serde(default)]
    pub more: bool,
}

/// A decision on one row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RowDecision {
    /// As in the row that the reviewer saw.
    pub row: String,
    pub decision: ReviewChoice,
    /// For the audit log: 1 to 200 bytes.
    #[serde(default)]
    pub reason: Option<String>,
}

/// The result of each decision, in the order of the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReviewReceipt {
    pub results: Vec<RowResult>,
    /// Not set with `more`, or if the node has not read its newest audit records yet.
    pub totals: Option<ReviewTotals>,
}

/// The result of one decision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RowResult {
    pub row: String,
    pub result: RowOutcome,
    /// Why the decision was refused or the access was not revoked, and what to do.
    pub detail: Option<String>,
}

/// With `not_revoked`, the decision is recorded and the access still exists. With `stale` and
/// `own_access`, nothing is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RowOutcome {
    Kept,
    Revoked,
    NotRevoked,
    Stale,
    OwnAccess,
}

/// The rows of a whole review, by their latest decision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReviewTotals {
    pub kept: u64,
    /// The decision is `revoke`, and the access has ended.
    pub revoked: u64,
    /// The decision is `revoke`, but the access still exists.
    pub not_revoked: u64,
    /// Rows without a decision, and rows that changed after they were kept.
    pub undecided: u64,
}
