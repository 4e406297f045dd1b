//! Commands for tool pinning, response filtering, approvals and roles.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use smol_str::SmolStr;

use super::{Account, GrantId, Handle, Micros, PolicyDigest, ServerId, ServerPut, TokenHash};
use crate::times::{micros, micros_option};

/// From this cluster version on, labelled notifications are counted before they are delivered.
pub const EARLY_COUNTS: u16 = 13;

/// From this cluster version on, a request for approval has `ApprovalTerms`.
pub const APPROVAL_TERMS: u16 = 13;

/// A change of tool inventories, roles, label counters or approval requests. Append variants, never
/// reorder.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToolCommand {
    /// Creates or updates a server, and sets its tool pinning mode.
    ServerPut(ServerPut, OnChange),
    /// A server has listed tools. Safe to repeat.
    Listed(Listing),
    /// Accepts tools as they are listed.
    Accept {
        actor: String,
        server: ServerId,
        /// The inventory hash that the reviewer saw. The command is stale if it has changed.
        hash: [u8; 32],
        /// The tools' names; empty for all that can be accepted.
        tools: Vec<String>,
    },
    /// Assigns a role to a user, or replaces the role's token.
    RolePut {
        actor: String,
        /// The new role assignment.
        staff: RoleAssignment,
        /// The user's current token; `None` for a user without a role.
        replaces: Option<TokenHash>,
    },
    /// Removes a user's role.
    RoleRemove { actor: String, user: String },
    /// Approves or rejects one call.
    Decide {
        /// The approver.
        user: String,
        /// The request's id.
        request: String,
        /// The reason for a rejection; `None` approves.
        refusal: Option<String>,
    },
    /// Resets one of a user's label counters to 0.
    Review {
        actor: String,
        account: Account,
        label: String,
        /// The reason for the reset, for the audit log.
        reason: String,
    },
    /// Stores the tool and policy that started a task, with the policy's text if that is not stored
    /// yet.
    TaskPut(TaskOrigin, Option<String>),
    /// Restores a tool inventory from a backup.
    InventoryRestore(Inventory, Vec<Tool>),
    /// Restores a user's label counters from a backup, in their stored encoding.
    SumsRestore(Account, Vec<u8>),
    /// Counts labelled text that a client is about to get before, or without, a call's outcome.
    Seen {
        /// The client's grant.
        grant: GrantId,
        /// The labels of the text.
        labels: Labels,
        bytes: u64,
    },
    /// Like a `Decide` that rejects, with a message for the agent.
    Reject {
        /// The approver.
        user: String,
        /// The request's id.
        request: String,
        /// For the audit log.
        reason: String,
        /// For the agent.
        message: String,
    },
    /// A server has listed tools to a client. Safe to repeat.
    ListedTo(Listing, ListCaller),
    /// Accepts some of the definitions that wait for review.
    AcceptDefinitions {
        actor: String,
        server: ServerId,
        /// The inventory hash that the reviewer saw. The command is stale if it has changed.
        hash: [u8; 32],
        /// The hashes of the definitions.
        definitions: Vec<[u8; 32]>,
    },
    /// Restores a tool's further definitions from a backup, after its inventory.
    VariantsRestore(ToolVariants),
    /// Like `ListedTo` or `Listed`, but new definitions are trusted only in the scope's first list.
    ListedIn(ListScope, Listing, Option<ListCaller>),
}

/// A part of what a server lists that has a first list of its own. Append variants, never reorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ListScope {
    Instructions,
    Skills,
    /// The tools for one user, or one grant without a user, by a digest of that account.
    PersonalTools(u64),
}

/// The tool pinning mode: what happens when a server's tools change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnChange {
    /// New and changed tools are quarantined.
    Hold,
    /// Like `Hold`, but a tool stays available if only its titles and descriptions changed. Clients
    /// get the accepted texts.
    Text,
    /// Changes are recorded and accepted.
    Note,
}

impl OnChange {
    pub const ALL: [Self; 3] = [Self::Hold, Self::Text, Self::Note];

    /// The mode's name in commands and records.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Hold => "hold",
            Self::Text => "text",
            Self::Note => "note",
        }
    }
}

/// The tool pinning state of one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    pub server: ServerId,
    pub on_change: OnChange,
    /// When the server's first tool list, which is trusted on first use, ends; `None` before its
    /// first page.
    #[serde(with = "micros_option")]
    pub first_list_ends: Option<Micros>,
    /// Counts administrative changes to the inventory, such as accepting tools.
    pub decisions: u64,
}

/// One tool of an inventory. It has at least one of its two definitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tool {
    pub server: ServerId,
    pub name: String,
    /// The definition that was accepted.
    pub accepted: Option<Definition>,
    /// The most recently listed definition, if it differs from the accepted one.
    pub offered: Option<Definition>,
    /// When the tool was first listed.
    #[serde(with = "micros")]
    pub first_seen: Micros,
    /// When the listed definition last changed.
    #[serde(with = "micros_option")]
    pub changed: Option<Micros>,
}

/// The further definitions of a tool that its server lists differently to different callers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ToolVariants {
    pub server: ServerId,
    /// The tool's name.
    pub name: String,
    /// Accepted in addition to [`Tool::accepted`], oldest first.
    pub accepted: Vec<Definition>,
    /// Pending review in addition to [`Tool::offered`], oldest first.
    pub waiting: Vec<Definition>,
    /// For each definition's hash, short digests of the callers that last received it, oldest
    /// first. All other callers are checked against [`Tool::listed`].
    pub callers: BTreeMap<[u8; 32], Vec<u64>>,
}

/// The caller to which a server has listed its tools.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListCaller {
    /// A grant, or a user with all their grants.
    pub account: Account,
    /// The server can identify the caller, so this list says nothing about other callers' tools.
    pub is_known_to_server: bool,
}

/// One entry of a `tools/list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// Equal for identical definitions.
    pub hash: [u8; 32],
    /// Equal for definitions that differ only in titles and descriptions.
    pub shape: [u8; 32],
    /// The definition as it was listed; `None` if it exceeds a size limit.
    pub text: Option<String>,
    /// Problems found in the definition, each as a keyword, a colon and a sentence.
    pub findings: Vec<String>,
    /// The schema asks for arguments to be repeated in headers.
    pub has_headers: bool,
}

/// The differences between a tool list, or one page of it, and the stored inventory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    pub server: ServerId,
    /// Names and definitions.
    pub tools: Vec<(String, Definition)>,
    /// Tools that were never accepted and that a complete list no longer has.
    pub gone: Vec<String>,
    /// No page follows.
    pub is_last: bool,
    /// The list is trusted like a first one. `ListedIn` ignores this.
    pub is_personal: bool,
}

/// An operation that a role can allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Read metrics and status.
    Monitor,
    /// Read the audit log and the settings, but no secrets and no payloads.
    Read,
    /// Approve and reject requests, propose policies, and reset label counters.
    Approve,
    /// Change anything.
    Administer,
    /// Read the captured arguments and results of calls.
    ReadPayloads,
    /// See one's own identity, and replace or revoke one's own token.
    Identify,
    /// Approve and reject calls. Approvers who are limited to some servers have this too.
    Decide,
    /// Download the audit log's files, as a backup does.
    CopyLog,
    /// Download the state and the encrypted payloads.
    Backup,
    /// Place locks.
    Lock,
}

impl Permission {
    pub const ALL: [Self; 10] = [
        Self::Monitor,
        Self::Read,
        Self::Approve,
        Self::Administer,
        Self::ReadPayloads,
        Self::Identify,
        Self::Decide,
        Self::CopyLog,
        Self::Backup,
        Self::Lock,
    ];

    /// The least privileged role that has this permission.
    #[must_use]
    pub const fn least_role(self) -> StaffRole {
        match self {
            Self::Monitor | Self::Identify => StaffRole::Monitor,
            Self::Read | Self::CopyLog => StaffRole::Reader,
            Self::Approve | Self::Decide => StaffRole::Approver,
            Self::Backup => StaffRole::Backup,
            Self::Lock => StaffRole::Responder,
            Self::Administer => StaffRole::Administrator,
            Self::ReadPayloads => StaffRole::Auditor,
        }
    }
}

/// A set of permissions. Roles have no order: ask [`StaffRole::may`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StaffRole {
    /// Reads metrics and status.
    Monitor,
    /// Reads everything except secrets and arguments.
    Reader,
    /// Approves and rejects calls, and resets label counters.
    Approver,
    /// Does everything, except reading payloads.
    Administrator,
    /// Reads what a reader does, and payloads. Changes nothing.
    Auditor,
    /// Takes backups, and nothing else.
    Backup,
    /// Reads what a reader does, and places locks of at most a day.
    Responder,
    /// Nothing for the whole cluster: the user has only roles in teams.
    Member,
}

impl StaffRole {
    /// The roles that can be given.
    pub const ALL: [Self; 7] = [
        Self::Monitor,
        Self::Backup,
        Self::Reader,
        Self::Responder,
        Self::Auditor,
        Self::Approver,
        Self::Administrator,
    ];

    /// The role's name in commands and records.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Monitor => "monitor",
            Self::Reader => "reader",
            Self::Approver => "approver",
            Self::Administrator => "administrator",
            Self::Auditor => "auditor",
            Self::Backup => "backup",
            Self::Responder => "responder",
            Self::Member => "member",
        }
    }

    /// Whether the role can be given for one team. Metrics and backups cover the whole cluster.
    #[must_use]
    pub const fn fits_a_team(self) -> bool {
        self.may(Permission::Read)
    }

    /// Whether the role has a permission.
    #[must_use]
    pub const fn may(self, permission: Permission) -> bool {
        match permission {
            Permission::Identify => true,
            _ if matches!(self, Self::Member) => false,
            Permission::Monitor => !matches!(self, Self::Backup),
            Permission::Read => !matches!(self, Self::Monitor | Self::Backup),
            Permission::CopyLog => !matches!(self, Self::Monitor),
            Permission::Backup => matches!(self, Self::Backup | Self::Administrator),
            Permission::Approve | Permission::Decide => {
                matches!(self, Self::Approver | Self::Administrator)
            }
            Permission::Administer => matches!(self, Self::Administrator),
            Permission::Lock => matches!(self, Self::Responder | Self::Administrator),
            Permission::ReadPayloads => matches!(self, Self::Auditor),
        }
    }

    /// The lowest cluster version in which the role can be assigned.
    #[must_use]
    pub const fn version(self) -> u16 {
        match self {
            Self::Monitor | Self::Reader | Self::Approver | Self::Administrator => {
                super::TOOL_CONTROL
            }
            Self::Auditor => super::PAYLOADS,
            Self::Backup => super::CHANGE_SETS,
            Self::Responder => super::LOCKS,
            Self::Member => super::RELEASE_1_1,
        }
    }
}

/// The assignment of a role to a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleAssignment {
    /// The user's name, which is also their name as a grant's owner.
    pub user: String,
    pub role: StaffRole,
    /// The hash of the user's admin token.
    pub token: TokenHash,
    #[serde(with = "micros")]
    pub expires: Micros,
}

/// The name of a data label. Short names and short lists of them are stored inline, because every
/// labelled call creates, encodes and decodes several. They are encoded like a `String` and a
/// `Vec`.
pub type Label = SmolStr;

/// The labels of one call.
pub type Labels = SmallVec<Label, 2>;

/// The data labels and deferred rules of one call, which admission needs in addition to its
/// [`Element`](super::Element).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmissionControls {
    /// The data labels of the call's response.
    pub labels: Labels,
    /// The rules that the arguments alone do not decide, in policy order.
    pub open: SmallVec<DeferredRule, 1>,
    /// The call as approvers would see it; `None` if the proposer expects that no rule requires
    /// approval.
    pub exact: Option<ExactCall>,
    /// Replaces the message of a denial: by tool pinning, by schema validation, or by a rule that
    /// cannot evaluate an argument.
    pub message: Option<String>,
}

/// A rule that is decided at admission. It denies the call, or requires approval, if the user's
/// label counters have reached its thresholds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeferredRule {
    /// Row of the policy's rules.
    pub rule: u32,
    /// The rule could not be evaluated on these arguments.
    pub indeterminate: bool,
    /// Labels, each with the lowest counter value at which the rule matches.
    pub seen: SmallVec<(Label, u64), 1>,
    /// If the rule requires approval: the request's lifetime in seconds, and the number of
    /// approvers.
    pub ask: Option<(u32, u8)>,
}

/// The exact call that an approver would approve, or the reason why it cannot be approved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExactCall {
    /// The call is part of a batch.
    InBatch,
    /// The call is too large to show in full.
    TooLarge,
    /// The call, with its parameters encrypted.
    Sealed {
        /// Equal for the same tool, arguments and other parameters.
        digest: [u8; 32],
        /// The arguments, the other parameters, and any values that are not known. Each is
        /// encrypted like a credential, with the call's ID as its ID and its index as its version.
        parts: Vec<Vec<u8>>,
    },
}

/// The result of applying a policy's `results` and `labels` to a call's response and notifications.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectionSummary {
    /// The data labels that the call was admitted with.
    pub labels: Labels,
    /// The number of bytes of text that the client receives.
    pub text_bytes: u64,
    /// The strongest filtering that was applied.
    pub removal: Option<FilteringExtent>,
    /// Each rule that matched, with its number of matches.
    pub finds: Vec<(String, u64)>,
    /// A commitment to the response that the client receives, if it differs from the server's.
    pub delivered: Option<[u8; 32]>,
}

/// How much of a response was filtered out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FilteringExtent {
    /// Part of the response or of its notifications.
    Redacted,
    /// The whole response.
    Withheld,
}

/// The tool and policy that started a task. They determine how responses about the task are
/// filtered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskOrigin {
    pub grant: GrantId,
    pub handle: Handle,
    /// The tool that started the task; `None` for a method other than `tools/call`.
    pub tool: Option<String>,
    /// The policy that admitted that call.
    pub policy: PolicyDigest,
}

impl ToolCommand {
    /// See [`super::Command::version`].
    pub(super) fn version(&self) -> u16 {
        if let Self::ServerPut(put, _) = self {
            put.upstream.version().max(super::TOOL_CONTROL)
        } else if let Self::RolePut { staff, .. } = self {
            staff.role.version()
        } else if matches!(
            self,
            Self::ListedTo(..) | Self::AcceptDefinitions { .. } | Self::VariantsRestore(_)
        ) {
            super::TOOL_VARIANTS
        } else if matches!(self, Self::ListedIn(..)) {
            super::RELEASE_2_0
        } else if matches!(self, Self::Seen { .. }) {
            EARLY_COUNTS
        } else if matches!(self, Self::Reject { .. }) {
            APPROVAL_TERMS
        } else {
            super::TOOL_CONTROL
        }
    }
}
