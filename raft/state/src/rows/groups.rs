//! The groups of rows that share the first byte of their keys.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{Row, joined};
use crate::command::{
    GrantId, GuardrailScope, Label, ListScope, PolicyMark, RemovedAccess, ScimId, ServerId,
    SetHolder, SignInId, TeamObject, TokenHash, UsedProof, ValueHash,
};

/// A row about teams. Its encoding is its key: append variants, never reorder.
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

/// A row about SCIM. Its encoding is its key: append variants, never reorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) enum ScimRow {
    Setting,
    User(ScimId),
    Group(ScimId),
    /// A group, and one of its members.
    Member(ScimId, ScimId),
    Refusals,
}

impl From<ScimRow> for Row {
    fn from(row: ScimRow) -> Self {
        Self::Scim(Box::new(row))
    }
}

/// A row about known values. Its encoding is its key: append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) enum KnownRow {
    Key(SetHolder),
    Value((SetHolder, Label, ValueHash)),
    /// One block of the filter of supplied values.
    Supplied(SetHolder, u16),
}

impl From<KnownRow> for Row {
    fn from(row: KnownRow) -> Self {
        Self::Known(Box::new(row))
    }
}

/// A row about the senders of tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SenderRow {
    Binding(GrantId),
    Key(SignInId),
    Proof(UsedProof),
    Assertion(SignInId),
}

impl SenderRow {
    pub(super) fn key(self) -> Vec<u8> {
        match self {
            Self::Binding(grant) => joined(b'b', &grant.0),
            Self::Key(id) => joined(b'k', &id.0),
            Self::Assertion(id) => joined(b'a', &id.0),
            Self::Proof(UsedProof { until, hash }) => {
                joined(b'p', &[&until.0.to_be_bytes()[..], &hash].concat())
            }
        }
    }
}

/// A row about access. Its encoding is its key: append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) enum ReachRow {
    Removal(RemovedAccess),
    SeenToken(TokenHash),
    TeamReach(String),
    FirstList(ServerId, ListScope),
}

impl From<ReachRow> for Row {
    fn from(row: ReachRow) -> Self {
        Self::Access(Box::new(row))
    }
}
