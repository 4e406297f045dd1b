//! Commands for change sets, role assignments, pinned tool hashes and renaming users.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::teams::FurtherRole;
use super::{ANNOTATIONS, CHANGE_SETS, RoleAssignment, ServerId, TokenHash};

/// The hashes of the accepted definitions of each tool.
pub type ToolHashes = BTreeMap<String, BTreeSet<[u8; 32]>>;

/// A change of roles, users, pinned tools or approvals. New variants go at the end: the order is
/// part of the format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminCommand {
    /// Assigns a role, or changes a user's role.
    RoleAssign {
        actor: String,
        role: ScopedRole,
        /// The user's current token; none for a user without a role.
        replaces: Option<TokenHash>,
    },
    /// Sets the role that the SSO rules give a user. An assigned role is left as it is.
    SsoRole {
        user: String,
        /// The revision of the rules that were evaluated.
        rules: u64,
        /// None ends the role. A user who already has the role keeps its token.
        role: Option<ScopedRole>,
    },
    /// Moves a user's grants, credentials, role, account and counters to another name.
    UserRename {
        actor: String,
        /// The current name.
        from: String,
        /// The new name.
        to: String,
    },
    /// Accepts exactly these tool definitions, now or when the server lists them.
    ToolsPin { actor: String, server: ServerId, hashes: ToolHashes },
    /// Approves a call or a change, with a reason.
    Approve {
        /// The approver.
        user: String,
        /// The request's ID.
        request: String,
        /// For the audit log.
        reason: String,
    },
    /// Marks a quarantined tool definition as reviewed and rejected. It stays in quarantine.
    ToolReject {
        actor: String,
        server: ServerId,
        /// The hash of the definition.
        hash: [u8; 32],
    },
    /// Like `RoleAssign`, which leaves a user no further roles.
    RolesAssign {
        actor: String,
        role: ScopedRole,
        further: Vec<FurtherRole>,
        replaces: Option<TokenHash>,
    },
    /// Like `SsoRole`, with further roles.
    SsoRoles { user: String, rules: u64, role: ScopedRole, further: Vec<FurtherRole> },
}

impl AdminCommand {
    /// See [`super::Command::version`].
    pub(super) fn version(&self) -> u16 {
        match self {
            Self::RoleAssign { role, .. } | Self::SsoRole { role: Some(role), .. } => {
                role.staff.role.version().max(CHANGE_SETS)
            }
            Self::ToolReject { .. } => ANNOTATIONS,
            Self::RolesAssign { .. } | Self::SsoRoles { .. } => super::RELEASE_1_1,
            Self::SsoRole { .. }
            | Self::UserRename { .. }
            | Self::ToolsPin { .. }
            | Self::Approve { .. } => CHANGE_SETS,
        }
    }
}

/// A role, and the servers that it is limited to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScopedRole {
    /// The user and their role.
    pub staff: RoleAssignment,
    /// The names of the only servers whose calls an approver decides on; empty for no limit.
    pub servers: Vec<String>,
}

/// Commands that are applied together or not at all, and that one approval covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSet {
    /// The author.
    pub actor: String,
    /// A one-line summary.
    pub title: String,
    /// Set if it applies configuration files.
    pub plan: Option<PlanOrigin>,
    /// Encoded, so that decoding a command never recurses. Emptied once the set is decided.
    pub commands: Vec<Vec<u8>>,
}

/// The configuration and the files from which a change set was planned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanOrigin {
    /// A digest of the objects that the plan was made for. The set is stale if they differ.
    pub basis: [u8; 32],
    /// Where the files came from, such as a git commit; may be empty.
    pub source: String,
}

/// What an object must be for a command to apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Precondition {
    /// The object, as `KIND/NAME`.
    pub object: String,
    /// The start of the object's digest; 0 if it must not exist.
    pub revision: u64,
}
