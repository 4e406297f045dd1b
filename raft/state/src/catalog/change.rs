//! A change of any resource.

use super::approvals::ApprovalChange;
use super::audit_log::AuditLogChange;
use super::cluster::ClusterChange;
use super::credentials::CredentialChange;
use super::destinations::DestinationChange;
use super::grants::GrantChange;
use super::policies::PolicyChange;
use super::reviews::ReviewChange;
use super::roles::RoleChange;
use super::rules::{ChangeRules, GivenPolicies};
use super::servers::ServerChange;
use super::sets::SetChange;
use super::settings::SettingChange;
use super::sso::SsoChange;
use super::teams::TeamChange;
use super::tools::ToolChange;
use super::users::UserChange;
use crate::command::{CheckCommand, IssuerCommand, LockCommand, PolicyPut, ScimCommand, ServerPut};

/// What a command does, whichever release has encoded it. A resource whose commands have one form
/// each uses their type.
#[derive(Clone, Copy, Debug)]
pub enum StateChange<'a> {
    Approval(ApprovalChange<'a>),
    AuditLog(AuditLogChange<'a>),
    Check(&'a CheckCommand),
    Cluster(ClusterChange<'a>),
    Credential(CredentialChange<'a>),
    Destination(DestinationChange<'a>),
    Grant(GrantChange<'a>),
    Issuer(&'a IssuerCommand),
    Lock(&'a LockCommand),
    Policy(PolicyChange<'a>),
    Review(ReviewChange<'a>),
    Role(RoleChange<'a>),
    Scim(&'a ScimCommand),
    Server(ServerChange<'a>),
    Set(SetChange<'a>),
    Setting(SettingChange),
    Sso(SsoChange<'a>),
    Team(TeamChange<'a>),
    Tool(ToolChange<'a>),
    User(UserChange<'a>),
}

impl<'a> StateChange<'a> {
    pub(crate) fn rules(&self) -> &dyn ChangeRules<'a> {
        match self {
            Self::Approval(change) => change,
            Self::AuditLog(change) => change,
            Self::Check(change) => change,
            Self::Cluster(change) => change,
            Self::Credential(change) => change,
            Self::Destination(change) => change,
            Self::Grant(change) => change,
            Self::Issuer(change) => change,
            Self::Lock(change) => change,
            Self::Policy(change) => change,
            Self::Review(change) => change,
            Self::Role(change) => change,
            Self::Scim(change) => change,
            Self::Server(change) => change,
            Self::Set(change) => change,
            Self::Setting(change) => change,
            Self::Sso(change) => change,
            Self::Team(change) => change,
            Self::Tool(change) => change,
            Self::User(change) => change,
        }
    }

    #[must_use]
    pub fn given_policies(self) -> Option<GivenPolicies<'a>> {
        self.rules().consequences().gives
    }

    /// The server that it adds or changes.
    #[must_use]
    pub const fn server_put(self) -> Option<&'a ServerPut> {
        if let Self::Server(ServerChange::Put(put, _)) = self { Some(put) } else { None }
    }

    /// The revision of a policy that it applies or proposes.
    #[must_use]
    pub fn policy_put(self) -> Option<&'a PolicyPut> {
        if let Self::Policy(PolicyChange::Put(put)) = self {
            Some(put)
        } else if let Self::Approval(ApprovalChange::Propose { change, .. }) = self {
            change.policy()
        } else {
            None
        }
    }
}
