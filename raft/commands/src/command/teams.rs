//! Commands for teams, guardrails and access requests.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::ids::{CallId, GrantId, PolicyDigest, ServerId};
use super::locks::LockId;
use super::tools::StaffRole;
use super::{RELEASE_1_1, RELEASE_1_2};

/// A change of teams or guardrails. Append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TeamCommand {
    /// Creates a team, or changes its description.
    Put { actor: String, name: String, description: String },
    /// Removes a team that nothing refers to.
    Remove { actor: String, name: String },
    /// Moves objects to a team, or makes them central. All of them move, or none.
    Move { actor: String, objects: Vec<TeamObject>, to: Option<String> },
    /// Sets where a policy applies as a guardrail. Without a scope, it is no guardrail.
    GuardrailPut { actor: String, policy: String, scopes: BTreeSet<GuardrailScope> },
    /// Replaces a team's SSO grant rules.
    SsoRulesPut {
        actor: String,
        team: String,
        /// A JSON array.
        rules: String,
    },
    /// Applies a command for a team. It is rejected if it would reach beyond the team's objects,
    /// and the objects that it creates are the team's.
    OnBehalf {
        team: String,
        /// The caller's role for the whole cluster allows the command too, so it never waits for a
        /// central administrator.
        is_central: bool,
        /// Encoded, so that decoding a command never recurses.
        command: Vec<u8>,
    },
    /// Lets a guardrail apply in further places, and leaves the present ones as they are.
    GuardrailAttach { actor: String, policy: String, scopes: BTreeSet<GuardrailScope> },
    /// Ends the requested access of an SSO grant. Its user keeps their standing access.
    AccessEnd { actor: String, grant: GrantId },
    /// Replaces all namespaces and former marks with those of a backup.
    NamespacesRestore {
        actor: String,
        /// By the team's name.
        namespaces: BTreeMap<String, String>,
        marks: BTreeMap<PolicyMark, FormerNamespaces>,
    },
}

impl TeamCommand {
    /// See [`super::Command::version`].
    pub(super) const fn version(&self) -> u16 {
        match self {
            Self::Put { .. }
            | Self::Remove { .. }
            | Self::Move { .. }
            | Self::GuardrailPut { .. }
            | Self::SsoRulesPut { .. }
            | Self::OnBehalf { .. } => RELEASE_1_1,
            Self::GuardrailAttach { .. }
            | Self::AccessEnd { .. }
            | Self::NamespacesRestore { .. } => RELEASE_1_2,
        }
    }
}

/// A mark that a policy declares.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PolicyMark {
    pub policy: String,
    pub mark: String,
}

/// The namespaces that a policy had before it moved, each with the time in microseconds at which
/// its marks from before the move have expired. `None` is the central namespace.
pub type FormerNamespaces = BTreeMap<Option<String>, u64>;

/// An object that can belong to a team. Append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TeamObject {
    Server(ServerId),
    Policy(String),
    /// A shared credential, by its name.
    Credential(String),
    /// A lock that the team, or one of its policies, has placed.
    Lock(LockId),
}

/// The servers that a guardrail applies to. Append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum GuardrailScope {
    All,
    Team(String),
    Server(ServerId),
}

/// A role that a user has in addition to that of their assignment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FurtherRole {
    pub role: StaffRole,
    /// `None` for the whole cluster.
    pub team: Option<String>,
}

impl core::fmt::Display for FurtherRole {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(self.role.name())?;
        self.team.as_ref().map_or(Ok(()), |team| write!(f, "@{team}"))
    }
}

/// What the calls of an intent were evaluated under, besides their grant's policy.
///
/// With guardrails, the number of a rule, limit or automatic lock has its policy's layer in the
/// highest byte: 0 for the grant's policy, and from 1 on the guardrails in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedStack {
    /// The namespace of the team of the grant's policy.
    pub team: Option<String>,
    /// Ordered by name.
    pub guardrails: Vec<PolicyDigest>,
    /// The calls that a guardrail denies, each with that guardrail's layer.
    pub denials: Vec<(CallId, u8)>,
}

/// The bits of a row's number below its layer.
pub const ROW_BITS: u32 = 24;

/// The layer of a rule, limit or automatic lock, and its row in that layer's policy.
#[must_use]
pub const fn split_row(row: u32) -> (u8, u32) {
    (row.to_be_bytes()[0], row & ((1 << ROW_BITS) - 1))
}

/// A user's request for access that an SSO grant rule offers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessRequest {
    pub user: String,
    pub server: ServerId,
    /// The server's name at the time of the request.
    pub server_name: String,
    pub policy: String,
    /// How long the access lasts, from its approval on.
    pub seconds: u32,
    pub reason: String,
    /// The ID for the user's SSO grant, if there is none for this server yet.
    pub grant: GrantId,
}
