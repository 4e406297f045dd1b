//! Admin API types for teams, guardrails, roles in teams and access requests.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::TeamCapture;
use crate::enum_schemas::TeamCaptureWord;

use tollbook_commands::command::{FurtherRole, StaffRole};

/// The request header that names the team for which a request acts.
pub const TEAM_HEADER: &str = "tollbook-team";

/// A team, with the names of what belongs to it.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Team {
    pub name: String,
    pub description: String,
    /// For `If-Match`. It differs when the team's settings do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    pub servers: Vec<String>,
    pub policies: Vec<String>,
    pub credentials: Vec<String>,
    /// Each user with their roles in the team, such as `anna (approver)`.
    pub members: Vec<String>,
    /// The groups that its SSO rules reach; `*` stands for every user.
    #[serde(default)]
    pub groups: Vec<String>,
    /// How much less than the cluster's setting its policies may capture.
    #[serde(default)]
    #[schemars(with = "TeamCaptureWord")]
    pub capture: TeamCapture,
    /// Whether its approvers decide what central guardrails ask.
    #[serde(default)]
    pub approves_guardrails: bool,
    /// What it has inherited from an earlier release, or after a removal what has ended with it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A team's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TeamConfig {
    /// What the team is for.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// How much less than the cluster's setting its policies may capture. The default is `cluster`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TeamCaptureWord>")]
    pub capture: Option<TeamCapture>,
    /// Whether its approvers decide what central guardrails ask. By default, they do not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approves_guardrails: Option<bool>,
}

/// A request to move objects between teams. All of them move, or none.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TeamMove {
    /// The team. Without one, the objects become central.
    pub to: Option<String>,
    pub servers: Vec<String>,
    pub policies: Vec<String>,
    /// Shared credentials.
    pub credentials: Vec<String>,
    /// Without this, nothing moves, and the response only says what the move would affect.
    pub sure: bool,
}

/// What a move affects.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct TeamMoved {
    pub effects: Vec<String>,
    pub moved: bool,
}

/// The servers that a guardrail applies to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct GuardrailConfig {
    /// Every server, including those that are added later.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
    /// The servers of these teams.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<String>,
    /// These servers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<String>,
}

/// A policy that is attached as a guardrail.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AttachedGuardrail {
    /// The policy's name.
    pub policy: String,
    /// A team sees only what applies to its own servers.
    pub applies_to: GuardrailConfig,
    /// For `If-Match`; only in the whole cluster's list. It differs when `applies_to` does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    pub digest: String,
    /// The policy, which the teams that it applies to can read here.
    pub text: String,
    /// What it cannot enforce on hooks servers.
    pub warnings: Vec<String>,
}

/// Access that a user can request on the "My access" page.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RequestableAccess {
    pub server: String,
    pub policy: String,
    pub team: Option<String>,
    pub description: Option<String>,
    /// The longest duration, such as `8h`.
    pub max: String,
    /// The server's tools that the policy and the guardrails show.
    pub tools: Vec<String>,
    /// The end of the access, while the user has it.
    pub until: Option<String>,
    /// `waiting` or `refused`, if that is the status of the user's latest request.
    pub status: Option<String>,
}

/// A user's request for access.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccessRequestNew {
    pub server: String,
    pub policy: String,
    /// Such as `4h`. It counts from the approval.
    pub duration: String,
    pub reason: String,
}

/// Reads `ROLE` or `ROLE@TEAM`.
///
/// # Errors
/// A sentence that says what is wrong.
pub fn read_role(text: &str) -> Result<FurtherRole, String> {
    let (name, team) = text.split_once('@').map_or((text, None), |(role, team)| (role, Some(team)));
    let Some(role) = StaffRole::ALL.into_iter().find(|role| role.name() == name) else {
        let known = StaffRole::ALL.map(StaffRole::name).join(", ");
        return Err(format!("`{}` is not a role; use one of {known}", name.escape_debug()));
    };
    if team.is_some() && !role.fits_a_team() {
        return Err(format!("the role `{name}` covers the whole cluster; give it without a team"));
    }
    Ok(FurtherRole { role, team: team.map(str::to_owned) })
}

/// The role of a user who has only further roles.
pub(crate) const fn member() -> StaffRole {
    StaffRole::Member
}
