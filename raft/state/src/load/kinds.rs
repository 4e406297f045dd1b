//! The kinds of stored rows. A restore must handle each kind explicitly.

use alloc::collections::BTreeSet;

use crate::State;
use crate::rows::TeamRow;
use crate::rows::console::ConsoleRow;
use crate::rows::oauth::OAuthRow;
use crate::rows::tools::ToolRow;
use crate::rows::{Row, SenderRow};

/// The kind of a stored row. A kind comes after the kinds that its rows refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowKind {
    /// The audit log's identity and head, and the cluster's members, node starts and join tokens.
    Cluster,
    /// How far records were counted and pruned, and the hashes of servers' tool lists.
    LogProgress,
    /// An upstream server.
    Server,
    /// A server's pinned tools, and what happens when they change.
    Inventory,
    /// The versions that a server has run.
    Software,
    Policy,
    /// The text of a former revision of a policy, or the revisions' authors.
    FormerPolicy,
    /// A policy's shadow.
    Shadow,
    Team,
    /// A user's ID and names.
    User,
    /// A user who has signed in.
    SsoUser,
    Grant,
    /// A trusted issuer.
    Issuer,
    /// The key of a grant's day.
    DayKey,
    /// A quota counter.
    Counter,
    /// How the gateway gets OAuth tokens for a server.
    Connector,
    /// The SSO rules.
    SignInRules,
    /// A user's label counters.
    Sums,
    /// A user's role.
    Role,
    /// A stored credential, or the keys that encrypt them.
    Credential,
    /// A destination for audit events, notifications or checkpoints.
    Destination,
    LegalHold,
    Lock,
    /// A known value, the key of its holder, or the values that agents have supplied.
    KnownValue,
    /// A mark that a call has left.
    Mark,
    /// An external check.
    Check,
    /// The recent denials of a grant, and the bytes of their payloads.
    Denials,
    /// The SCIM setting, or a provisioned user, group or membership.
    Scim,
    /// A removal of access, a role token to rotate, a team's reach, or the end of a first list.
    Access,
    /// A setting other than the two-person setting.
    Setting,
    /// The team of an object, or the guardrails on some servers.
    TeamObject,
    /// A call that is open or was just settled, or that goes on after user input or as a task.
    Call,
    /// A call or a change that waits for approval.
    Request,
    /// A sign-in, an authorization code, a one-time link, or the lease of a token's renewal.
    Session,
    /// The two-person setting. It is last, because it makes other changes wait.
    ChangeControl,
}

impl State {
    /// The kinds that have at least one row, in order.
    #[must_use]
    pub fn row_kinds(&self) -> BTreeSet<RowKind> {
        self.rows().map(|row| kind(&row)).collect()
    }
}

pub(super) fn kind(row: &Row) -> RowKind {
    match row {
        Row::Cluster
        | Row::JoinToken(_)
        | Row::LogKeyChanges
        | Row::Meta
        | Row::Origin
        | Row::Recovery
        | Row::Seen(..)
        | Row::Start(_)
        | Row::Written => RowKind::Cluster,
        Row::Baseline
        | Row::Census
        | Row::Counted(_)
        | Row::GrantHistory(_)
        | Row::UserImport
        | Row::Gs(_)
        | Row::Evicted
        | Row::Manifest(_)
        | Row::PayloadFile
        | Row::Pruned
        | Row::Sweep => RowKind::LogProgress,
        Row::Server(_) => RowKind::Server,
        Row::Tools(
            ToolRow::Inventory(_) | ToolRow::Tool(..) | ToolRow::Variants(..) | ToolRow::Pinned(_),
        ) => RowKind::Inventory,
        Row::Software(_) => RowKind::Software,
        Row::Issuer(_) => RowKind::Issuer,
        Row::Team(row) => match **row {
            TeamRow::Team(_) => RowKind::Team,
            TeamRow::Object(_)
            | TeamRow::Guardrails(_)
            | TeamRow::Namespace(_)
            | TeamRow::FormerMarks(_) => RowKind::TeamObject,
            TeamRow::Roles(_) => RowKind::Role,
        },
        Row::Policy(_) => RowKind::Policy,
        Row::Console(ConsoleRow::Former(..) | ConsoleRow::Authors(_)) => RowKind::FormerPolicy,
        Row::Annotations | Row::Managed(_) => RowKind::Request,
        Row::User(_) => RowKind::User,
        Row::Shadow(_) => RowKind::Shadow,
        Row::Grant(_) | Row::Parts(_) | Row::Sender(SenderRow::Binding(_)) => RowKind::Grant,
        Row::Sender(SenderRow::Key(_) | SenderRow::Proof(_) | SenderRow::Assertion(_)) => {
            RowKind::Session
        }
        Row::DayKey(..) | Row::GrantDays(_) => RowKind::DayKey,
        Row::Counter(_) => RowKind::Counter,
        Row::OAuth(OAuthRow::Connector(_)) => RowKind::Connector,
        Row::OAuth(OAuthRow::Rules) => RowKind::SignInRules,
        Row::OAuth(OAuthRow::SsoUser(_)) => RowKind::SsoUser,
        Row::Tools(ToolRow::Sums(_)) => RowKind::Sums,
        Row::Tools(ToolRow::Staff(_) | ToolRow::RoleTerms(_)) => RowKind::Role,
        Row::Console(ConsoleRow::Control) => RowKind::ChangeControl,
        Row::Capture | Row::Setting(_) => RowKind::Setting,

        Row::Destination(_) => RowKind::Destination,
        Row::LegalHold(_) => RowKind::LegalHold,
        Row::Scim(_) => RowKind::Scim,
        Row::Access(_) => RowKind::Access,
        Row::Lock(_) => RowKind::Lock,
        Row::Mark(_) => RowKind::Mark,
        Row::Check(_) => RowKind::Check,
        Row::Known(_) => RowKind::KnownValue,
        Row::Denials(_) => RowKind::Denials,
        Row::Credential(_) | Row::Vault => RowKind::Credential,
        Row::Handle(..)
        | Row::Holder(_)
        | Row::Hook(_)
        | Row::Open(_)
        | Row::Round(..)
        | Row::Settled(_)
        | Row::TaskCall(..)
        | Row::Tools(ToolRow::Task(..) | ToolRow::TaskPolicy(_)) => RowKind::Call,
        Row::Console(ConsoleRow::Change(_)) | Row::Tools(ToolRow::Request(_)) => RowKind::Request,
        Row::Console(ConsoleRow::Ticket(_))
        | Row::TokensSince
        | Row::OAuth(OAuthRow::Code(_) | OAuthRow::Lease(_) | OAuthRow::SignIn(_)) => {
            RowKind::Session
        }
    }
}
