//! The groups of rows whose encoding is their key.

use alloc::boxed::Box;
use alloc::string::String;

use serde::{Deserialize, Serialize};

use super::Row;
use crate::command::{GuardrailScope, Label, PolicyMark, ScimId, SetHolder, TeamObject, ValueHash};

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
