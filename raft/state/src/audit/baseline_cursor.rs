//! How far an unfinished baseline has come.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::command::{GrantId, Label, LockId, ServerId, SetHolder, UserId, ValueHash};
use crate::rows::TeamRow;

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
