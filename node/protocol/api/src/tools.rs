//! Admin API types for tool inventories, roles, approvals and label resets.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use tollbook_authoring::classify::ToolClass;
use tollbook_commands::command::{OnChange, StaffRole};

/// A server's tool inventory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerTools {
    /// Whether it is a hooks server, whose tools are fixed and have no definitions to list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hooks: bool,
    /// The server's name.
    pub server: String,
    /// What happens when its tools change.
    #[schemars(with = "super::enum_schemas::OnChangeWord")]
    pub on_change: OnChange,
    /// The hash of this list, which is required to accept it.
    pub hash: String,
    /// Ordered by name.
    pub tools: Vec<ServerTool>,
    /// Warnings to review.
    pub warnings: Vec<String>,
}

/// One tool of an inventory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerTool {
    /// Whether a reviewer has rejected this definition. It stays in quarantine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rejected: bool,
    /// The name.
    pub name: String,
    /// `accepted`, `reworded`, `new` or `changed`.
    pub state: String,
    /// The hash of the most recently listed definition.
    pub hash: String,
    /// Suspicious properties of that definition.
    pub findings: Vec<String>,
    /// What the most recently listed definition can do, and why.
    #[serde(default)]
    pub classes: BTreeSet<ToolClass>,
    /// One for each class.
    #[serde(default)]
    pub reasons: Vec<String>,
    /// When it was first listed.
    pub first_seen: String,
    /// When its definition last changed.
    pub changed: Option<String>,
    /// The text of the accepted definition.
    pub accepted: Option<String>,
    /// The text of the listed definition, if it differs.
    pub offered: Option<String>,
    /// Its other definitions: those listed for other callers, and earlier ones.
    #[serde(default)]
    pub variants: Vec<ServerToolVariant>,
}

/// Another definition of a tool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerToolVariant {
    /// Whether a reviewer has rejected this definition. It stays in quarantine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rejected: bool,
    /// `accepted`, `reworded`, `new` or `changed`.
    pub state: String,
    /// The hash of this definition.
    pub hash: String,
    /// Suspicious properties of this definition.
    pub findings: Vec<String>,
    /// Its text; null if it exceeds a size limit.
    pub text: Option<String>,
}

/// A request to accept tool definitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Acceptance {
    /// The hash of the tool list that was reviewed.
    pub hash: String,
    /// The tools to accept; empty for all.
    #[serde(default)]
    pub tools: Vec<String>,
    /// Instead of `tools`: the hashes of single definitions, or prefixes of at least 12 digits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub definitions: Vec<String>,
}

/// A request to assign a role to a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleNew {
    /// The user's name, the same as for an owner of grants.
    #[serde(rename = "person")]
    pub user: String,
    /// The role.
    #[schemars(with = "super::enum_schemas::RoleWord")]
    pub role: StaffRole,
    /// As for a grant; 90 days if absent.
    pub expires: Option<String>,
    /// The only servers whose calls an approver decides on; empty for no limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<String>,
    /// The hash of a token that the user has generated with `tollbook role token`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_hash: Option<String>,
    /// More roles, each `ROLE` for the whole cluster or `ROLE@TEAM`. With only roles in teams,
    /// `role` is `member`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_roles: Vec<String>,
}

/// A request to rotate a user's admin token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleRotation {
    /// A new expiry for the role; if absent, it is unchanged.
    pub expires: Option<String>,
    /// The hash of a token that the user has generated with `tollbook role token`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_hash: Option<String>,
}

/// A role assignment.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RoleHolder {
    /// The user's name.
    #[serde(rename = "person")]
    pub user: String,
    /// The role.
    #[schemars(with = "super::enum_schemas::RoleWord")]
    pub role: StaffRole,
    /// The only servers whose calls an approver decides on; empty for no limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<String>,
    /// Whether the role comes from the SSO rules.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_sso: bool,
    /// When the role expires.
    pub expires: String,
    /// For `If-Match`; only in the list. It differs when the role does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The token; only in the response that creates it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// More roles, each `ROLE` for the whole cluster or `ROLE@TEAM`. With only roles in teams,
    /// `role` is `member`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_roles: Vec<String>,
}

impl std::fmt::Debug for RoleHolder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RoleHolder({:?}, ..)", self.user)
    }
}

/// An approval request, without the call's arguments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AskedCall {
    /// The request's ID, as used in commands.
    pub id: String,
    /// `waiting`, `approved`, `refused` or `void`.
    pub status: String,
    /// The grant's name.
    pub grant: String,
    /// The grant's owner.
    pub owner: Option<String>,
    /// The server's name.
    pub server: String,
    /// The tool.
    pub tool: String,
    /// The ID of the first attempt in the audit log.
    pub call: String,
    /// The rules that require approval, each with its message; none once the policy has changed.
    pub rules: Vec<String>,
    /// The number of approvers required.
    #[serde(rename = "people")]
    pub approver_count: u8,
    /// The users who have approved.
    pub approvers: Vec<String>,
    /// When the call was first attempted.
    pub asked: String,
    /// When the request expires.
    pub until: String,
    /// Set if the request is for a change, such as `policy refunds`. Then `owner` proposed the
    /// change, and the fields about a call are empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<String>,
    /// The digest of the proposed policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Whether the author must repeat their command once it is approved.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_action: bool,
    /// Set if the grant's owner can confirm the call: `fresh` after authenticating again, or
    /// `session` with an SSO session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner_confirmation: Option<String>,
    /// Only in the response to an approval with `remember`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remembered: Option<RememberedValues>,
    /// For each rule that names its approvers: who they are. Each must be met.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approved_by: Vec<RequiredApprovers>,
    /// The team in whose queue the request is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// Only a central administrator can approve it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_central: bool,
    /// The reason that a user gave for an access request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Why a request for a call is void.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub void_reason: Option<String>,
    /// Only if the request to the API has `rights=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rights: Option<DecisionRights>,
}

/// What the caller may do with an approval request now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DecisionRights {
    /// Whether the caller may read it in full.
    pub may_open: bool,
    pub may_approve: bool,
    /// A call can be rejected until it has used its approval.
    pub may_reject: bool,
    /// Why the caller may not approve a pending request.
    pub why_not: Option<String>,
}

/// The approvers that one rule names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RequiredApprovers {
    /// Users, by name.
    pub users: Vec<String>,
    /// Groups from SSO or SCIM.
    pub groups: Vec<String>,
    /// How many of them must approve.
    pub needed: u8,
    /// Those who have approved.
    pub votes: Vec<String>,
}

/// The result of "approve and remember".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RememberedValues {
    /// How many of the call's new values are known now.
    pub count: usize,
    /// Why the others were not remembered.
    pub warnings: Vec<String>,
}

/// A value of a pending call that was not in its rule's sets of known values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewCallValue {
    /// The path of the rule's condition.
    pub path: String,
    /// The value as the agent sent it, shortened. Empty if it cannot be read.
    pub sent: String,
    /// What `remember` would store, such as the host of a URL; null if it would store nothing.
    pub remembered_as: Option<String>,
    /// In words: where and for how long that would be stored, or why nothing would.
    pub note: String,
}

/// An approval request with everything that an approver needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AskedCallInFull {
    /// The request.
    #[serde(flatten)]
    pub request: AskedCall,
    /// The arguments' JSON as it was sent, while the request is pending.
    pub arguments: Option<String>,
    /// The JSON of the call's other parameters, if it has any.
    pub other_params: Option<String>,
    /// The values that made a rule ask, while the request is pending.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub new_values: Vec<NewCallValue>,
    /// The paths that the rules test or count, such as `args.amount`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub tested_paths: BTreeSet<String>,
    /// The bytes that the owner has received, by label.
    pub seen: BTreeMap<String, u64>,
    /// The proposed policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// How the proposed policy differs from the active one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<super::PolicyDifference>,
    /// What any other pending change would do. `text` then has the same as lines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub plan: Vec<super::PlanItem>,
    /// The objects whose change made the request void.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outdated_by: Vec<String>,
    /// The other requests that a proposed policy would void.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voids: Option<String>,
}

/// The reasons for rejecting an approval request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RefusalReason {
    /// For the audit log. The agent does not get it.
    pub reason: String,
    /// For the agent, when it makes the call again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// A request to reset a user's counter for a data label.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Review {
    /// The label.
    pub label: String,
    /// The reason, for the audit log.
    pub reason: String,
}

/// The result of resetting a label's counter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reviewed {
    /// The user.
    pub owner: String,
    /// The label.
    pub label: String,
    /// The counter's previous value, in bytes.
    pub was: u64,
}

/// Rejects a quarantined tool definition.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ToolRejection {
    /// The definition's whole hash.
    pub definition: String,
}
