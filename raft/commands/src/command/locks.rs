//! Locks, and the commands that place, change and remove them.

use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Serialize};

use super::{CallId, GrantId, LOCKS, Micros, RELEASE_1_2, ServerId, UserId};
use crate::times::{micros, micros_option};

const ID_DIGITS: usize = 8;

/// Identifies a lock. It is written as 8 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LockId(pub u32);

impl LockId {
    /// None if the text does not have the form of an ID.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let is_id = text.len() == ID_DIGITS && text.bytes().all(|digit| digit.is_ascii_hexdigit());
        if is_id { u32::from_str_radix(text, 16).ok().map(Self) } else { None }
    }
}

impl fmt::Display for LockId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0ID_DIGITS$x}", self.0)
    }
}

/// The calls that a lock stops: those that match every selector. Without a selector, all calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockTarget {
    pub server: Option<ServerId>,
    /// The server's own name for the tool.
    pub tool: Option<String>,
    pub user: Option<UserId>,
    /// A grant, with all its parts.
    pub grant: Option<GrantId>,
}

/// What placed a lock. Append variants, never reorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockSource {
    Administrator,
    Responder,
    /// A rule of a policy's `auto_lock`.
    Policy,
    /// A restore, a recovery, or a node that has found records to be lost.
    Recovery,
}

impl LockSource {
    pub const ALL: [Self; 4] = [Self::Administrator, Self::Responder, Self::Policy, Self::Recovery];

    /// The source's name in records, metrics and the admin API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Administrator => "administrator",
            Self::Responder => "responder",
            Self::Policy => "policy",
            Self::Recovery => "recovery",
        }
    }
}

/// What a lock stops, why, and for how long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockTerms {
    pub id: LockId,
    pub target: LockTarget,
    /// For administrators and auditors. Agents never see it.
    pub reason: String,
    pub source: LockSource,
    /// The user or admin token that placed the lock.
    pub author: String,
    /// None for a lock that lasts until it is removed.
    #[serde(with = "micros_option")]
    pub until: Option<Micros>,
}

/// A change of a lock. New variants go at the end: the order is part of the format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockCommand {
    /// Places a lock. Safe to repeat.
    Add {
        actor: String,
        terms: LockTerms,
    },
    /// Extends or shortens a lock.
    SetEnd {
        actor: String,
        id: LockId,
        #[serde(with = "micros_option")]
        until: Option<Micros>,
    },
    Remove {
        actor: String,
        id: LockId,
    },
    /// Removes a lock without approval, and records that as a use of break-glass.
    BreakGlass {
        actor: String,
        id: LockId,
        reason: String,
    },
    /// Like `Add`, for the user with this name. A name that no user has gets one, who is then the
    /// first to sign in under it.
    AddForName {
        actor: String,
        terms: LockTerms,
        user: String,
    },
    /// Like `Add`, with the time at which the lost cluster placed the lock.
    Restore {
        actor: String,
        terms: LockTerms,
        #[serde(with = "micros")]
        placed: Micros,
    },
}

impl LockCommand {
    pub(super) const fn version(&self) -> u16 {
        match self {
            Self::Add { .. }
            | Self::SetEnd { .. }
            | Self::Remove { .. }
            | Self::BreakGlass { .. } => LOCKS,
            Self::AddForName { .. } | Self::Restore { .. } => RELEASE_1_2,
        }
    }
}

/// A rule of a policy's `auto_lock` that one call may set off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutoLockRule {
    pub call: CallId,
    /// The rule's position in `auto_lock`.
    pub index: u32,
    /// None if the call itself sets the rule off, because of its tool.
    pub threshold: Option<DenialThreshold>,
    /// Whether the lock is on the grant's user. A grant without one is locked by itself.
    pub locks_user: bool,
    /// How long the lock lasts.
    pub seconds: u32,
}

/// A number of denials within a sliding window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DenialThreshold {
    pub denials: u32,
    pub seconds: u32,
}
