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

/// From this cluster version on, a request for approval has [`crate::ApprovalTerms`].
pub const APPROVAL_TERMS: u16 = 13;

/// Changes of inventories, roles, sums and requests. Append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToolCommand {
    /// Makes or changes a server, with what happens when its tools change.
    ServerPut(ServerPut, OnChange),
    /// A server has listed tools. Safe to repeat.
    Listed(Listing),
    /// Accepts tools as they are listed.
    Accept {
        /// Who does.
        actor: String,
        /// Of which server.
        server: ServerId,
        /// The hash of the list that was looked at.
        hash: [u8; 32],
        /// Which tools; empty for all that can be accepted.
        tools: Vec<String>,
    },
    /// Gives a person a role, or another token.
    RolePut {
        /// Who does.
        actor: String,
        /// The person from now on.
        staff: Staff,
        /// The token that it replaces; none for a person without a role.
        replaces: Option<TokenHash>,
    },
    /// Ends a person's role.
    RoleRemove {
        /// Who does.
        actor: String,
        /// Whose role.
        person: String,
    },
    /// Approves or refuses one call.
    Decide {
        /// Who does.
        person: String,
        /// The request's id.
        request: String,
        /// The reason of a refusal; none approves.
        refusal: Option<String>,
    },
    /// Sets one sum of one owner back to 0.
    Review {
        /// Who has looked.
        actor: String,
        /// Whose sum.
        account: Account,
        /// Under which label.
        label: String,
        /// What was looked at.
        reason: String,
    },
    /// Remembers what judges a task's answers, with the policy's text if that is not kept yet.
    TaskPut(TaskOrigin, Option<String>),
    /// Takes an inventory over from a backup.
    InventoryRestore(Inventory, Vec<Tool>),
    /// Takes an owner's sums over from a backup, as they are stored.
    SumsRestore(Account, Vec<u8>),
    /// Counts labelled text that a client is about to get before, or without, a call's outcome.
    Seen {
        /// The client's grant.
        grant: GrantId,
        /// The labels of the text.
        labels: Labels,
        /// Its size.
        bytes: u64,
    },
    /// As a `Decide` that refuses, with a message for the agent.
    Reject {
        /// Who does.
        person: String,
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
        /// Who does.
        actor: String,
        /// Of which server.
        server: ServerId,
        /// The hash of the list that was looked at.
        hash: [u8; 32],
        /// The hashes of the definitions.
        definitions: Vec<[u8; 32]>,
    },
    /// Takes a tool's further definitions over from a backup, after its inventory.
    VariantsRestore(ToolVariants),
}

/// What happens when a server's tools change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnChange {
    /// New and changed tools wait for a person.
    Hold,
    /// The same, but a tool of which only texts changed stays, with its accepted texts.
    Text,
    /// Changes are recorded and accepted.
    Note,
}

impl OnChange {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Hold, Self::Text, Self::Note];

    /// The word for it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Hold => "hold",
            Self::Text => "text",
            Self::Note => "note",
        }
    }
}

/// How one server's tools are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// Which server.
    pub server: ServerId,
    /// What happens when they change.
    pub on_change: OnChange,
    /// When the first list is over; none before its first page.
    #[serde(with = "micros_option")]
    pub first_list_ends: Option<Micros>,
    /// Counts what people have decided about it.
    pub decisions: u64,
}

/// One tool of an inventory. It has at least one of its two definitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tool {
    /// Of which server.
    pub server: ServerId,
    /// Its name.
    pub name: String,
    /// The definition that was accepted.
    pub accepted: Option<Definition>,
    /// The definition that was listed last, if that is another one.
    pub offered: Option<Definition>,
    /// When it was first listed.
    #[serde(with = "micros")]
    pub first_seen: Micros,
    /// When its listed definition last changed.
    #[serde(with = "micros_option")]
    pub changed: Option<Micros>,
}

/// The further definitions of a tool that its server lists differently to different callers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ToolVariants {
    /// Of which server.
    pub server: ServerId,
    /// The tool's name.
    pub name: String,
    /// Accepted beside [`Tool::accepted`], oldest first.
    pub accepted: Vec<Definition>,
    /// Waiting for review beside [`Tool::offered`], oldest first.
    pub waiting: Vec<Definition>,
    /// By a definition's hash, short digests of the callers that were last listed it, oldest first.
    /// All other callers are held to [`Tool::listed`].
    pub callers: BTreeMap<[u8; 32], Vec<u64>>,
}

/// Who has asked a server for its tools.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListCaller {
    /// A grant, or a user with all their grants.
    pub account: Account,
    /// The server knows who calls, so this list says nothing about other callers' tools.
    pub is_known_to_server: bool,
}

/// One entry of a `tools/list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// Equal for definitions that are the same.
    pub hash: [u8; 32],
    /// Equal for those that differ only in titles and descriptions.
    pub shape: [u8; 32],
    /// As it was listed; none where it is over a limit.
    pub text: Option<String>,
    /// What is odd about it: each is a word, a colon and a sentence.
    pub findings: Vec<String>,
    /// Its schema wants arguments repeated in headers.
    pub has_headers: bool,
}

/// What a list, or a page of one, has that the inventory has not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// Of which server.
    pub server: ServerId,
    /// Names and definitions.
    pub tools: Vec<(String, Definition)>,
    /// Tools that were never accepted and that a complete list no longer has.
    pub gone: Vec<String>,
    /// No page follows.
    pub is_last: bool,
    /// Lists differ by person, so every list counts as a first one.
    pub is_personal: bool,
}

/// What a role can allow.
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
    /// See who one is, and replace or end one's own token.
    Identify,
    /// Approve and reject calls, also where that is limited to some servers.
    Decide,
    /// Download the audit log's files, as a backup does.
    CopyLog,
    /// Download the state and the encrypted payloads.
    Backup,
}

impl Permission {
    /// The smallest role that has it.
    #[must_use]
    pub const fn least_role(self) -> StaffRole {
        match self {
            Self::Monitor | Self::Identify => StaffRole::Monitor,
            Self::Read | Self::CopyLog => StaffRole::Reader,
            Self::Approve | Self::Decide => StaffRole::Approver,
            Self::Backup => StaffRole::Backup,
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
    /// Reads all but secrets and arguments.
    Reader,
    /// Decides on calls, and reviews owners.
    Approver,
    /// Does everything, except reading payloads.
    Administrator,
    /// Reads what a reader does, and payloads. Changes nothing.
    Auditor,
    /// Takes backups, and nothing else.
    Backup,
}

impl StaffRole {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::Monitor,
        Self::Backup,
        Self::Reader,
        Self::Auditor,
        Self::Approver,
        Self::Administrator,
    ];

    /// The word for it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Monitor => "monitor",
            Self::Reader => "reader",
            Self::Approver => "approver",
            Self::Administrator => "administrator",
            Self::Auditor => "auditor",
            Self::Backup => "backup",
        }
    }

    /// Whether the role has a permission.
    #[must_use]
    pub const fn may(self, permission: Permission) -> bool {
        match permission {
            Permission::Identify => true,
            Permission::Monitor => !matches!(self, Self::Backup),
            Permission::Read => !matches!(self, Self::Monitor | Self::Backup),
            Permission::CopyLog => !matches!(self, Self::Monitor),
            Permission::Backup => matches!(self, Self::Backup | Self::Administrator),
            Permission::Approve | Permission::Decide => {
                matches!(self, Self::Approver | Self::Administrator)
            }
            Permission::Administer => matches!(self, Self::Administrator),
            Permission::ReadPayloads => matches!(self, Self::Auditor),
        }
    }

    /// The cluster version from which on the role can be assigned.
    #[must_use]
    pub const fn version(self) -> u16 {
        match self {
            Self::Monitor | Self::Reader | Self::Approver | Self::Administrator => {
                super::TOOL_CONTROL
            }
            Self::Auditor => super::PAYLOADS,
            Self::Backup => super::CHANGE_SETS,
        }
    }
}

/// A person with a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Staff {
    /// The name that the person has as an owner of grants.
    pub person: String,
    /// What the person may do.
    pub role: StaffRole,
    /// Hash of the person's token.
    pub token: TokenHash,
    /// The role ends then.
    #[serde(with = "micros")]
    pub expires: Micros,
}

/// The name of a label. Like the lists that hold it, it needs no memory of its own while it is as
/// short as most are: every labelled call makes, encodes and decodes several. All of them are
/// written as a `String` and a `Vec` would be.
pub type Label = SmolStr;

/// The labels of one call.
pub type Labels = SmallVec<[Label; 2]>;

/// What admission must know of one call beside its element.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Controls {
    /// The labels of its result.
    pub labels: Labels,
    /// The rules that its arguments leave open, in their order.
    pub open: SmallVec<[OpenRule; 1]>,
    /// None: the proposer expects that no rule asks.
    pub exact: Option<ExactCall>,
    /// What a denial by pin or schema says.
    pub message: Option<String>,
}

/// A rule that denies, or asks, if the owner has seen enough.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenRule {
    /// Row of the policy's rules.
    pub rule: u32,
    /// It could not judge the arguments.
    pub indeterminate: bool,
    /// Labels, each with the least sum at which the rule matches.
    pub seen: SmallVec<[(Label, u64); 1]>,
    /// The seconds and the number of people, if it asks.
    pub ask: Option<(u32, u8)>,
}

/// What a person would decide on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExactCall {
    /// Nothing: the call is part of a batch.
    InBatch,
    /// Nothing: it cannot be shown whole.
    TooLarge,
    /// This call.
    Sealed {
        /// Equal for the same tool, arguments and other parameters.
        digest: [u8; 32],
        /// The arguments, then the other parameters. Each is sealed like a credential that has the
        /// call's id, with its place here as the version.
        parts: Vec<Vec<u8>>,
    },
}

/// What a policy's `results` and `labels` made of all that a call brought.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inspected {
    /// The labels that it was admitted with.
    pub labels: Labels,
    /// Bytes of text that its client is given.
    pub text_bytes: u64,
    /// The most that was done to it.
    pub removal: Option<Removal>,
    /// Each rule that found something, and how often.
    pub finds: Vec<(String, u64)>,
    /// Commitment to what the client gets, where that is not what came.
    pub delivered: Option<[u8; 32]>,
}

/// How much of a result its client does not get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Removal {
    /// A part of its answer or of its notifications.
    Redacted,
    /// Its whole answer.
    Withheld,
}

/// What judges the answers about a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskOrigin {
    /// Whose task it is.
    pub grant: GrantId,
    /// Which task.
    pub handle: Handle,
    /// The tool that began it; none for another method.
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
        } else if matches!(self, Self::Seen { .. }) {
            EARLY_COUNTS
        } else if matches!(self, Self::Reject { .. }) {
            APPROVAL_TERMS
        } else {
            super::TOOL_CONTROL
        }
    }
}
