//! Rows and keys for two-person approval and policy history.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::joined;
use super::tools::ApprovalStatus;
use crate::command::{Micros, ProposedChange, SecondPerson};
use crate::times::micros;

/// A change that a second person was asked about.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangeRequest {
    /// What people call it.
    pub id: String,
    /// What is to change.
    pub change: ProposedChange,
    /// When it was proposed.
    #[serde(with = "micros")]
    pub asked: Micros,
    /// When it ends.
    #[serde(with = "micros")]
    pub until: Micros,
    /// How it stands; an approved one is made.
    pub status: ApprovalStatus,
    /// Who approved it; two approvers are on a line each.
    pub approver: Option<String>,
}

impl ChangeRequest {
    /// Who has approved it.
    pub fn approvers(&self) -> impl Iterator<Item = &str> {
        self.approver.iter().flat_map(|all| all.lines())
    }
}

/// Who wrote each remembered revision of a policy, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PolicyAuthors {
    pub(crate) name: String,
    pub(crate) authors: Vec<(u64, String)>,
}

/// The newest time that the setting was changed without a second person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokenGlass {
    /// When.
    #[serde(with = "micros")]
    pub time: Micros,
    /// Why.
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeControl {
    pub(crate) setting: SecondPerson,
    pub(crate) broken: Option<BrokenGlass>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FormerText {
    pub(crate) name: String,
    pub(crate) revision: u64,
    pub(crate) text: String,
    #[serde(with = "micros")]
    pub(crate) replaced: Micros,
}

/// Names one row.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ConsoleRow {
    Change(String),
    Control,
    Former(String, u64),
    Ticket([u8; 32]),
    Authors(String),
}

pub(crate) const CHANGE: u8 = b'D';
pub(crate) const CONTROL: u8 = b'E';
pub(crate) const FORMER: u8 = b'F';
pub(crate) const AUTHORS: u8 = b'G';
pub(crate) const TICKET: u8 = b'H';

impl ConsoleRow {
    pub(super) fn key(&self) -> Vec<u8> {
        match self {
            Self::Authors(name) => joined(AUTHORS, name.as_bytes()),
            Self::Change(id) => joined(CHANGE, id.as_bytes()),
            Self::Control => joined(CONTROL, &[]),
            Self::Former(name, revision) => {
                [&[FORMER][..], &revision.to_be_bytes(), name.as_bytes()].concat()
            }
            Self::Ticket(hash) => joined(TICKET, hash),
        }
    }
}
