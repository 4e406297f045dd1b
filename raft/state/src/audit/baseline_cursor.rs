//! How far an unfinished baseline has come.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::command::{
    GrantId, GuardrailScope, Label, LockId, PolicyMark, ServerId, SetHolder, TeamObject, UserId,
    ValueHash,
};

pub(crate) const FIRST_SERVER: ServerId = ServerId([0; 16]);

/// The object that a baseline describes next, or the one after it if it is gone. This is a stored
/// row: append variants, and never reorder them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BaselineCursor {
    Begin,
    Server(ServerId),
    Tool(ServerId, String),
    /// With the oldest revision whose text is still to be written.
    Policy(String, u64),
    Role(String),
    Grant(GrantId),
    End,
    User(UserId),
    EndedGrant(GrantId),
    Lock(LockId),
    Value((SetHolder, Label, ValueHash)),
    Suspension(String),
    Issuer(String),
    Team(TeamRow),
}

/// A position among the rows about teams. It is stored: append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum TeamRow {
    Team(String),
    Object(TeamObject),
    Guardrails(GuardrailScope),
    /// A user's further roles.
    Roles(String),
    /// The namespace for a team of this name.
    Namespace(String),
    FormerMarks(PolicyMark),
}

impl TeamRow {
    pub(crate) const FIRST: Self = Self::Team(String::new());
}
