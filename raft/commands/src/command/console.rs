//! Commands for two-person approval and one-time links.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::teams::AccessRequest;
use super::{
    CHANGE_SETS, CONSOLE, ChangeSet, GrantId, LOCKS, Micros, PolicyDigest, PolicyPut, TokenHash,
};
use crate::times::micros;

/// A command for two-person approval or tickets. New variants go at the end: the order is part of
/// the format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ConsoleCommand {
    /// Applies a change or, if it needs two-person approval, stores it as pending under this ID.
    Propose(String, ProposedChange, ChangeKind),
    /// Approves a pending change, which applies it, or rejects it.
    Decide {
        /// The approver.
        user: String,
        /// The ID of the pending change.
        request: String,
        /// The reason for a rejection; `None` approves.
        refusal: Option<String>,
    },
    /// Changes the two-person setting without approval.
    Force {
        actor: String,
        setting: TwoPersonMode,
        /// The reason for using break-glass; `None` in a restore.
        reason: Option<String>,
    },
    /// Stores a ticket.
    TicketPut(Ticket),
    /// Uses up a ticket, and optionally stores a new one in the same step.
    TicketUse(TokenHash, Option<Ticket>),
    /// Like `Propose`, for a plan whose basis covers only these objects, each as `KIND/NAME`.
    ProposePlan(String, ProposedChange, ChangeKind, Vec<String>),
}

impl ConsoleCommand {
    /// See [`super::Command::version`].
    pub(super) fn version(&self) -> u16 {
        let of_ticket = |ticket: &Ticket| match ticket.holder {
            TicketHolder::User(_) | TicketHolder::Grant(_) => CONSOLE,
            TicketHolder::Role(..) => CHANGE_SETS,
        };
        match self {
            Self::ProposePlan(..) => super::RELEASE_1_2,
            Self::Propose(_, ProposedChange::Access(_), _) => super::RELEASE_1_1,
            Self::Propose(_, _, ChangeKind::Restricting(_)) => LOCKS,
            Self::Propose(_, ProposedChange::Set(_) | ProposedChange::Action(..), _) => CHANGE_SETS,
            Self::Propose(_, ProposedChange::Setting(_, setting), _)
            | Self::Force { setting, .. } => setting.version(),
            Self::TicketPut(ticket) | Self::TicketUse(_, Some(ticket)) => of_ticket(ticket),
            Self::Propose(_, ProposedChange::Policy(_), _)
            | Self::Decide { .. }
            | Self::TicketUse(_, None) => CONSOLE,
        }
    }
}

/// Which changes need two-person approval, from the weakest setting to the strongest. The two in
/// the middle are in force only before [`super::RELEASE_2_0`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TwoPersonMode {
    /// No changes.
    #[default]
    Never,
    /// Changes of policies, except those that only make one stricter.
    Loosens,
    /// All changes of policies.
    Always,
    /// All changes of any kind, except a few that only take access away.
    Everything,
}

impl TwoPersonMode {
    pub const ALL: [Self; 4] = [Self::Never, Self::Loosens, Self::Always, Self::Everything];

    /// The mode that this one stands for. One administrator could avoid the former modes.
    #[must_use]
    pub const fn current(self) -> Self {
        match self {
            Self::Never => Self::Never,
            Self::Loosens | Self::Always | Self::Everything => Self::Everything,
        }
    }

    /// The lowest cluster version that supports this setting.
    #[must_use]
    pub const fn version(self) -> u16 {
        match self {
            Self::Never | Self::Loosens | Self::Always => CONSOLE,
            Self::Everything => CHANGE_SETS,
        }
    }

    /// The setting's name in commands and records.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Never => "never",
            Self::Loosens => "loosens",
            Self::Always => "always",
            Self::Everything => "everything",
        }
    }
}

/// A change that may need two-person approval.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ProposedChange {
    /// A policy's next revision.
    Policy(PolicyPut),
    /// An author, and a new two-person setting.
    Setting(String, TwoPersonMode),
    /// Any other changes of the state.
    Set(ChangeSet),
    /// An author, and something that a node does outside the state, such as showing the recovery
    /// key. Once it is approved, the author proposes it again, which uses the approval up.
    Action(String, String),
    /// A user's request for access. It always needs one approver.
    Access(Box<AccessRequest>),
}

impl ProposedChange {
    /// The change's author.
    #[must_use]
    pub fn actor(&self) -> &str {
        match self {
            Self::Policy(put) => &put.actor,
            Self::Setting(actor, _) | Self::Action(actor, _) => actor,
            Self::Set(set) => &set.actor,
            Self::Access(request) => &request.user,
        }
    }

    /// The new revision, if this is a policy change.
    #[must_use]
    pub fn policy(&self) -> Option<&PolicyPut> {
        match self {
            Self::Policy(put) => Some(put),
            Self::Setting(..) | Self::Set(_) | Self::Action(..) | Self::Access(_) => None,
        }
    }

    /// A one-line summary.
    #[must_use]
    pub fn title(&self) -> String {
        match self {
            Self::Policy(put) => format!("policy {}", put.name),
            Self::Setting(_, setting) => format!("second-person {}", setting.name()),
            Self::Set(set) => set.title.clone(),
            Self::Action(_, action) => action.clone(),
            Self::Access(request) => format!("access to {}", request.server_name),
        }
    }
}

/// The proposing node's classification of a policy change, which decides whether the change needs
/// approval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    /// Needs approval under every setting, because its author may only propose.
    Proposal,
    /// Needs approval unless the setting is `never`.
    Change,
    /// The new policy is stricter than the policy with this digest. Only earlier releases send it.
    Tightening(PolicyDigest),
    /// Like `Tightening`, and the new policy shows no more tools.
    Restricting(PolicyDigest),
}

/// A one-time code, or the session cookie of the "My access" page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// The hash of the secret and its purpose.
    pub hash: TokenHash,
    pub holder: TicketHolder,
    /// When the ticket expires. It is retained a week longer, so that an error can give the reason.
    #[serde(with = "micros")]
    pub until: Micros,
    pub is_used: bool,
}

/// The user or grant to which a ticket was issued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TicketHolder {
    /// A user whom the identity provider has authenticated.
    User(String),
    /// Anyone who has the link for this grant.
    Grant(GrantId),
    /// A user who has run `tollbook login`. It lasts no longer than their role has this token.
    Role(String, TokenHash),
}
