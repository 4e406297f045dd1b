//! Configuration as code: the files of `tollbook export`, `plan` and `apply`, and their plans.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::enum_schemas::RoleWord;
use crate::nullable::or_empty;
use crate::{DestinationConfig, GrantBinding, ServerConfig, SetConfig, SettingsConfig, StaffRole};

/// The size limit of a whole configuration: as files, in a request and in a response. 100,000
/// grants with ten servers each take about half of it.
pub const CONFIGURATION_BYTES_MAX: usize = 128 << 20;

/// A cluster's configuration. Objects are identified by name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Configuration {
    /// The location of this schema, for editors. It is ignored.
    #[serde(rename = "$schema", skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
    /// The team that these files describe. They then have only its servers, policies, shadows,
    /// sets, grants and SSO grant rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// Teams. Without this field, they are left as they are, even with `prune`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub teams: Option<BTreeMap<String, crate::TeamConfig>>,
    /// Where policies apply as guardrails, by their names. Without this field, guardrails are left
    /// as they are, even with `prune`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guardrails: Option<BTreeMap<String, crate::GuardrailConfig>>,
    /// Upstream MCP servers.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_empty")]
    pub servers: BTreeMap<String, ServerConfig>,
    /// Policies.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_empty")]
    pub policies: BTreeMap<String, PolicyConfig>,
    /// Shadow policies, by the name of their active policy. Without this field, shadows are left as
    /// they are, even with `prune`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shadows: Option<BTreeMap<String, PolicyConfig>>,
    /// Shared sets of known values. Without this field, sets are left as they are, even with
    /// `prune`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sets: Option<BTreeMap<String, SetConfig>>,
    /// Grants with a token. Grants from single sign-on are not listed here.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_empty")]
    pub grants: BTreeMap<String, GrantConfig>,
    /// Trusted issuers, whose JWTs are accepted in place of tokens.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_empty")]
    pub issuers: BTreeMap<String, crate::IssuerConfig>,
    /// External checks, which policies can ask.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_empty")]
    pub checks: BTreeMap<String, crate::CheckConfig>,
    /// Assigned admin roles, by user name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_empty")]
    pub roles: BTreeMap<String, RoleConfig>,
    /// Where audit events, notifications and checkpoints are sent.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_empty")]
    pub destinations: BTreeMap<String, DestinationConfig>,
    /// The SSO rules, as for `tollbook sso apply`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<BTreeMap<String, Value>>")]
    pub sso: Option<Value>,
    /// SCIM provisioning. Without this field, it is left as it is, even with `prune`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scim: Option<crate::ScimConfig>,
    /// Replicated settings. One that is left out keeps its value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settings: Option<SettingsConfig>,
}

/// A policy. It has exactly one of `file`, `text` and `document`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PolicyConfig {
    /// The path of a JSON file, relative to this file. The admin API does not take this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The policy as JSON text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The policy, written in place.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<BTreeMap<String, Value>>")]
    pub document: Option<Value>,
    /// Accept rules that name no tool or argument of the policy's servers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unlisted: bool,
}

/// A grant. Changing its server, owner or issuer replaces it with one that has a new token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GrantConfig {
    /// The server's name, if the grant has one server.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub server: String,
    /// In place of `server`: the grant's servers, by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub servers: Option<BTreeMap<String, GrantServerConfig>>,
    /// The policy's name, for each server that names none. Without one, every call is denied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// The user who owns the grant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::owner")]
    #[schemars(with = "String")]
    pub owner: Option<String>,
    /// A date or time. A duration, `90d` by default, counts only when the grant is created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// What the sender of its token must prove. Without this, the token works from anywhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::binding")]
    #[schemars(with = "GrantBinding")]
    pub binding: Option<GrantBinding>,
    /// The trusted issuer whose JWTs use the grant. The grant then has no token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::issuer")]
    #[schemars(with = "String")]
    pub issuer: Option<String>,
    /// It has no user although a policy uses data labels, so it counts them alone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub isolated: bool,
}

/// One of a grant's servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct GrantServerConfig {
    /// The policy's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// What the names of its tools begin with at `/mcp/`. The default is made from its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
}

/// A role assignment. It has no token until one is issued with `tollbook role rotate`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleConfig {
    /// The role for the whole cluster.
    #[serde(default = "crate::teams::member")]
    #[schemars(with = "RoleWord")]
    pub role: StaffRole,
    /// Limits an approver to the calls of these servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::servers")]
    #[schemars(with = "Vec<String>")]
    pub servers: Option<Vec<String>>,
    /// As for a grant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// More roles, each `ROLE` for the whole cluster or `ROLE@TEAM`. With only roles in teams,
    /// `role` is `member`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_roles: Vec<String>,
}

/// The cluster's current configuration.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ExportedConfiguration {
    /// The configuration.
    pub configuration: Configuration,
    /// What it leaves out.
    pub warnings: Vec<String>,
}

/// A request to plan or apply a configuration.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PlanRequest {
    /// The wanted configuration.
    pub configuration: Configuration,
    /// Remove the objects that it does not have.
    #[serde(default)]
    pub prune: bool,
    /// Allow `prune` with a configuration that has no objects.
    #[serde(default)]
    pub allow_empty: bool,
    /// Apply only if the plan still has this ID.
    #[serde(default)]
    pub plan: Option<String>,
    /// Where the configuration came from, such as a git commit. It is recorded in the audit log.
    #[serde(default)]
    pub source: Option<String>,
    /// Return links in place of the tokens of new grants.
    #[serde(default)]
    pub collect: bool,
    /// What to create again although a command has removed it: `grant/NAME` or `role/USER`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recreate: Vec<String>,
}

/// What applying a configuration would change, or has changed.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ConfigurationPlan {
    /// Identifies the cluster's configuration together with the wanted one.
    pub id: String,
    /// The changes, in the order in which they are applied.
    pub changes: Vec<PlanItem>,
    /// The objects that `prune` would also remove, such as `grant ci-bot`.
    pub unmanaged: Vec<String>,
    /// What is allowed, but may not be intended.
    pub warnings: Vec<String>,
    /// What the files have, and is left out because it was taken away; each with its remedies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conflicts: Vec<String>,
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanItem {
    /// Whether the object is added, changed or removed.
    pub action: PlanAction,
    /// The kind of object, such as `grant`.
    pub kind: String,
    /// The object's name.
    pub name: String,
    /// Whether the change can give access, or weakens a control.
    pub widens: bool,
    /// What changes, one line for each field.
    pub details: Vec<String>,
    /// The whole policies and tool definitions that the change puts into effect, by title. A policy
    /// that several changes of a plan share is only in the first.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub documents: BTreeMap<String, String>,
    /// With `widens`: the change weakens a control or deletes evidence, and gives no access.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_weakens: bool,
}

/// What happens to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PlanAction {
    /// It is created.
    Add,
    /// It is changed.
    Change,
    /// It is removed.
    Remove,
}

/// The result of applying a configuration.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ConfigurationApplied {
    /// The plan.
    #[serde(flatten)]
    pub plan: ConfigurationPlan,
    /// Set if nothing has changed yet, because the plan waits for approval under this ID.
    pub request: Option<String>,
    /// The new grants. Their tokens are shown only once, and work once the plan is applied.
    pub grants: Vec<IssuedGrant>,
}

/// A new grant's token, or the link where its owner collects it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IssuedGrant {
    /// The grant's name.
    pub name: String,
    /// The URL for clients.
    pub endpoint: String,
    /// The token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The link, which works once within 72 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
}

impl fmt::Debug for IssuedGrant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "IssuedGrant({:?}, ..)", self.name)
    }
}

impl Configuration {
    /// The active and the shadow policies, each with its section and its name.
    pub fn policies_mut(
        &mut self,
    ) -> impl Iterator<Item = (&'static str, &String, &mut PolicyConfig)> {
        let active = self.policies.iter_mut().map(|(name, policy)| ("policies", name, policy));
        let shadows = self.shadows.iter_mut().flatten();
        active.chain(shadows.map(|(name, policy)| ("shadows", name, policy)))
    }

    /// The JSON Schema of configuration files.
    #[must_use]
    pub fn json_schema() -> Value {
        let mut schema = schemars::schema_for!(Self);
        // These keys hold YAML anchors, and are not sent to the admin API.
        schema.insert("patternProperties".to_owned(), json!({"^x-": true}));
        schema.to_value()
    }
}

impl PlanItem {
    /// The lines that show this change to a user.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let sign = match self.action {
            PlanAction::Add => '+',
            PlanAction::Change => '~',
            PlanAction::Remove => '-',
        };
        let mark = match (self.widens, self.only_weakens) {
            (true, false) => "  (widens access)",
            (true, true) => "  (weakens a control)",
            (false, _) => "",
        };
        let object = format!("{} {}", self.kind, self.name);
        let first = format!("{sign} {}{mark}", object.trim_end());
        let details = self.details.iter().map(|detail| format!("    {detail}"));
        let documents = self.documents.iter().flat_map(|(title, text)| {
            let lines = text.lines().map(|line| format!("    | {line}"));
            [format!("    {title}:")].into_iter().chain(lines)
        });
        let all = [first].into_iter().chain(details).chain(documents);
        all.map(|line| tollbook_base::text::escape_line(&line).into_owned()).collect()
    }
}
