//! Admin API types for tool inventories, roles, approvals and label resets.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use tollbook_state::command::{OnChange, StaffRole};

/// A server's inventory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerTools {
    /// The server's name.
    pub server: String,
    /// What happens when its tools change.
    pub on_change: OnChange,
    /// Of this list. Accepting needs it.
    pub hash: String,
    /// Ordered by name.
    pub tools: Vec<ServerTool>,
    /// What wants a look.
    pub warnings: Vec<String>,
}

/// One tool of an inventory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerTool {
    /// Its name.
    pub name: String,
    /// `accepted`, `reworded`, `new` or `changed`.
    pub state: String,
    /// Of the definition that was listed last.
    pub hash: String,
    /// What is odd about that one.
    pub findings: Vec<String>,
    /// When it was first listed.
    pub first_seen: String,
    /// When its definition last changed.
    pub changed: Option<String>,
    /// The text of the accepted definition.
    pub accepted: Option<String>,
    /// The text of the listed one, if that is another.
    pub offered: Option<String>,
    /// Its further definitions: those of other callers, and earlier ones.
    #[serde(default)]
    pub variants: Vec<ServerToolVariant>,
}

/// A further definition of a tool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerToolVariant {
    /// `accepted`, `reworded`, `new` or `changed`.
    pub state: String,
    /// Of this definition.
    pub hash: String,
    /// What is odd about it.
    pub findings: Vec<String>,
    /// Its text; none where it is over a limit.
    pub text: Option<String>,
}

/// Accepts tools.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Acceptance {
    /// Of the list that was looked at.
    pub hash: String,
    /// Which tools; empty for all.
    #[serde(default)]
    pub tools: Vec<String>,
    /// In place of `tools`: the hashes of single definitions, or 12 or more of their first digits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub definitions: Vec<String>,
}

/// Gives a person a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleNew {
    /// The name that the person has as an owner of grants.
    pub person: String,
    /// What the person may do.
    pub role: StaffRole,
    /// As for a grant; 90 days if absent.
    pub expires: Option<String>,
}

/// Gives a person another token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleRotation {
    /// Another end of the role; absent leaves it.
    pub expires: Option<String>,
}

/// A person with a role.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleHolder {
    /// The person's name.
    pub person: String,
    /// What the person may do.
    pub role: StaffRole,
    /// When the role ends.
    pub expires: String,
    /// Only in the answer that makes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

impl std::fmt::Debug for RoleHolder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RoleHolder({:?}, ..)", self.person)
    }
}

/// A request for approval, without its arguments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskedCall {
    /// What commands name it by.
    pub id: String,
    /// `waiting`, `approved`, `refused` or `void`.
    pub status: String,
    /// The grant's name.
    pub grant: String,
    /// Its owner.
    pub owner: Option<String>,
    /// The server's name.
    pub server: String,
    /// The tool.
    pub tool: String,
    /// The id of the first attempt in the book.
    pub call: String,
    /// The rules that ask, each with its message; none once the policy has changed.
    pub rules: Vec<String>,
    /// How many must approve.
    pub people: u8,
    /// Who has.
    pub approvers: Vec<String>,
    /// When it was first attempted.
    pub asked: String,
    /// When it ends.
    pub until: String,
    /// Set if it is no call but a change, as `policy refunds`. Then `owner` has proposed it, and
    /// what is about a call is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<String>,
    /// The digest of the policy that is proposed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

/// A request with all that an approver needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskedCallInFull {
    /// The request.
    #[serde(flatten)]
    pub request: AskedCall,
    /// The arguments' JSON as it was sent, while the request waits.
    pub arguments: Option<String>,
    /// The same of the call's other parameters, if it has any.
    pub other_params: Option<String>,
    /// The bytes that the owner has received, by label.
    pub seen: BTreeMap<String, u64>,
    /// The policy that is proposed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// How it differs from the one in force.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<super::PolicyDifference>,
}

/// Refuses a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RefusalReason {
    /// For the audit log. The agent does not get it.
    pub reason: String,
    /// For the agent, when it makes the call again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// Sets one sum of an owner back to 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Review {
    /// Which sum.
    pub label: String,
    /// For the book.
    pub reason: String,
}

/// What a review has set back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reviewed {
    /// Whose sum.
    pub owner: String,
    /// Which sum.
    pub label: String,
    /// The bytes that it had.
    pub was: u64,
}
