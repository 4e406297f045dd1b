//! Why a command is not committed, or not applied.

use thiserror::Error;

pub use crate::bounds::{Bound, SystemLimit};
use crate::codec::CodecError;
use crate::limits;

/// Why a command has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum CommitError {
    /// No leader was found in time. The command was not proposed.
    #[error("the cluster has no leader")]
    NoLeader,
    /// Too many commands are waiting. The command was not proposed.
    #[error("too many commands are waiting to be committed")]
    QueueFull,
    /// The node is stopping. The command was not proposed.
    #[error("the node is stopping")]
    Stopping,
    /// The command does not fit in an entry. It was not proposed.
    #[error("the command is {bytes} bytes long; the limit is {limit}")]
    TooLarge { bytes: usize, limit: usize },
    /// The command was proposed, but it is unknown whether it committed. Assume that it did.
    #[error("the outcome of the commit is unknown: it may have been applied")]
    Unknown,
}

/// What is wrong with a batch or a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Rejection {
    #[error("the object has changed since it was read")]
    Changed,
    #[error("the object exists already")]
    Exists,
    /// A change set contains a command that is unknown, or is not an administrator's change.
    #[error("the change set contains a command that it cannot have")]
    ChangeSet,
    /// The decision is impossible under the grant's policy: an allow without a policy, or
    /// `no_policy` with one.
    #[error("the decision does not match the policy that it names")]
    Decision,
    #[error("the call id is in use")]
    DuplicateCall,
    #[error("the intent has no elements")]
    Empty,
    /// The token would expire at once, or too far in the future.
    #[error("the token's expiry is in the past or too far in the future")]
    Expires,
    /// A second genesis command.
    #[error("the audit log is already initialized")]
    Genesis,
    /// The command would delete data that a legal hold covers.
    #[error("a legal hold covers these records; see `tollbook audit hold list`")]
    Held,
    /// The command would delete records that an export still needs.
    #[error("an export has not received these records yet; see `tollbook destination list`")]
    NotExported,
    /// A text that must be one line is empty or holds a control character.
    #[error("a single-line text is empty or contains a control character")]
    Line,
    /// A limit's `max`, or an imported counter, is over `limits::AMOUNT_MAX`.
    #[error("a limit's max is over {}", limits::AMOUNT_MAX)]
    Max,
    /// A command before the genesis command.
    #[error("the audit log is not initialized yet")]
    NoGenesis,
    #[error("the user was offboarded; run `tollbook user allow` before giving them access again")]
    Offboarded,
    /// A server would get credentials over plain HTTP, and its definition does not allow that.
    #[error("the server would get its credentials over plain HTTP; use `https`, or `--plain-http`")]
    PlainHttp,
    /// A row that the policy's tables do not have.
    #[error("row {row} is not in the policy's tables")]
    Row { row: u32 },
    /// Sequence numbers begin at 1.
    #[error("the batch has the number 0; the first of a node is 1")]
    Sequence,
    /// The node's binary does not support the cluster's version.
    #[error("the cluster is at version {cluster}, which this binary does not support")]
    Speaks { cluster: u16 },
    /// Starts are counted from 1.
    #[error("the node counts this start as 0; its first is 1")]
    Start,
    /// A count or size exceeds its limit.
    #[error("`{what}` is over its limit of {limit}")]
    TooLarge {
        /// The name of the oversized field.
        what: &'static str,
        limit: usize,
    },
    #[error("the batch cannot be read")]
    Undecodable(#[source] CodecError),
    /// The command is newer than the cluster version. The whole batch is skipped, because a member
    /// that does not know the command cannot decode any of it.
    #[error(
        "the command requires cluster version {command}, but the cluster is at version {cluster}"
    )]
    Version {
        /// The command's version.
        command: u16,
        /// The cluster's version.
        cluster: u16,
    },
    #[error(transparent)]
    Team(TeamFault),
}

/// Why a command about teams, or of a team, is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TeamFault {
    #[error("only a central administrator can make this change")]
    Central,
    #[error(
        "the names of a team's new servers, policies, credentials, grants and reviews must begin \
         with the team's name and a dot, as in `payments.refunds`"
    )]
    Name,
    #[error(
        "the grant also covers servers outside the team; the team can change the policy of its own \
         servers or remove them, and a central administrator can change the rest"
    )]
    SharedGrant,
    #[error("a team's lock must name one of the team's servers; pass `--server`")]
    LockServer,
    #[error(
        "a policy cannot both be a guardrail and belong to a team; detach it, or make it central"
    )]
    TeamGuardrail,
    #[error("the policy is a guardrail; detach it first with `tollbook guardrail detach`")]
    Attached,
    #[error(
        "a team's policy can be used only on that team's servers; choose a central policy or \
         one of the server's team, or see `tollbook team move`"
    )]
    ForeignPolicy,
    #[error(
        "the team still has objects, roles, guardrails or SSO rules; move or remove them first"
    )]
    NotEmpty,
    #[error("the SSO rules do not offer this access to the user, or not for this long")]
    NotOffered,
    #[error(
        "the policy has moved too often while its marks are active, and would no longer find all \
         of them; wait until they expire"
    )]
    MovedTooOften,
    #[error("the grant has no requested access; to take all access away, revoke the grant")]
    NotRequested,
}
