//! Commands for two-person approval and one-time links.

use alloc::format;
use alloc::string::String;

use serde::{Deserialize, Serialize};

use super::{CHANGE_SETS, CONSOLE, ChangeSet, GrantId, Micros, PolicyDigest, PolicyPut, TokenHash};
use crate::times::micros;

/// New variants go at the end: the order is part of the format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ConsoleCommand {
    /// Makes a change, or lets it wait under this id where it needs a second person.
    Propose(String, ProposedChange, ChangeKind),
    /// A person approves a change that waits, which makes it, or refuses it.
    Decide {
        /// Who.
        person: String,
        /// Which change.
        request: String,
        /// Why not; none approves.
        refusal: Option<String>,
    },
    /// Sets who is needed without asking anybody.
    Force {
        /// Who.
        actor: String,
        /// The new setting.
        setting: SecondPerson,
        /// Why the glass is broken; none in a restore.
        reason: Option<String>,
    },
    /// Keeps a ticket.
    TicketPut(Ticket),
    /// Uses a ticket up, and perhaps keeps another in its place.
    TicketUse(TokenHash, Option<Ticket>),
}

impl ConsoleCommand {
    /// See [`super::Command::version`].
    pub(super) fn version(&self) -> u16 {
        let of_ticket = |ticket: &Ticket| match ticket.holder {
            TicketHolder::Person(_) | TicketHolder::Grant(_) => CONSOLE,
            TicketHolder::Role(..) => CHANGE_SETS,
        };
        match self {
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

/// Which changes need a second person, from the weakest setting to the strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SecondPerson {
    /// None.
    #[default]
    Never,
    /// Changes of policies, except those that only make one stricter.
    Loosens,
    /// All changes of policies.
    Always,
    /// All changes of any kind, except a few that only take access away.
    Everything,
}

impl SecondPerson {
    /// All settings.
    pub const ALL: [Self; 4] = [Self::Never, Self::Loosens, Self::Always, Self::Everything];

    /// The cluster version from which on it can be set.
    #[must_use]
    pub const fn version(self) -> u16 {
        match self {
            Self::Never | Self::Loosens | Self::Always => CONSOLE,
            Self::Everything => CHANGE_SETS,
        }
    }

    /// The word for it.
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

/// What may need a second person.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ProposedChange {
    /// A policy's next revision.
    Policy(PolicyPut),
    /// Somebody wants another setting.
    Setting(String, SecondPerson),
    /// Any other changes of the state.
    Set(ChangeSet),
    /// An author, and something that a node does outside the state, such as showing the recovery
    /// key. Once it is approved, the author proposes it again, which uses the approval up.
    Action(String, String),
}

impl ProposedChange {
    /// Who wants it.
    #[must_use]
    pub fn actor(&self) -> &str {
        match self {
            Self::Policy(put) => &put.actor,
            Self::Setting(actor, _) | Self::Action(actor, _) => actor,
            Self::Set(set) => &set.actor,
        }
    }

    /// The revision, if it is of a policy.
    #[must_use]
    pub fn policy(&self) -> Option<&PolicyPut> {
        match self {
            Self::Policy(put) => Some(put),
            Self::Setting(..) | Self::Set(_) | Self::Action(..) => None,
        }
    }

    /// One line that says what is to change.
    #[must_use]
    pub fn title(&self) -> String {
        match self {
            Self::Policy(put) => format!("policy {}", put.name),
            Self::Setting(_, setting) => format!("second-person {}", setting.name()),
            Self::Set(set) => set.title.clone(),
            Self::Action(_, action) => action.clone(),
        }
    }
}

/// What the proposing node knows that decides whether a policy's change waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    /// It waits under every setting: its author may only propose.
    Proposal,
    /// It waits unless the setting is `never`.
    Change,
    /// It is stricter than the policy of this digest.
    Tightening(PolicyDigest),
}

/// What a one-time code or the cookie of "My access" is good for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// Of the secret and its purpose.
    pub hash: TokenHash,
    /// Whose it is.
    pub holder: TicketHolder,
    /// When it ends. It is kept a week longer, so that a refusal can say why.
    #[serde(with = "micros")]
    pub until: Micros,
    /// It is used up.
    pub is_used: bool,
}

/// Whose a ticket is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TicketHolder {
    /// A person whom the company's provider has confirmed.
    Person(String),
    /// Whoever got the link for this grant.
    Grant(GrantId),
    /// A user who has run `tollbook login`. It lasts no longer than their role has this token.
    Role(String, TokenHash),
}
