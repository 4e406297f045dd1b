//! Command types for quota counters: their keys and used amounts.

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::{GrantId, Micros, Scope, ServerId, Window};

/// The grant, policy, server or user whose calls a counter counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Account {
    Grant(GrantId),
    /// A policy by its name, so that an edit resets nothing.
    Policy(SmolStr),
    Server(ServerId),
    /// A user, across all their grants.
    Owner(SmolStr),
    /// A grant without an owner, in the owner scope. A separate variant cannot collide with a
    /// user's name.
    Ownerless(GrantId),
}

impl Account {
    #[must_use]
    pub fn scope(&self) -> Scope {
        match self {
            Self::Grant(_) => Scope::Grant,
            Self::Policy(_) => Scope::Policy,
            Self::Server(_) => Scope::Server,
            Self::Owner(_) | Self::Ownerless(_) => Scope::Owner,
        }
    }
}

/// Identifies a counter in one window. Ordered by the window's end, so that expired counters come
/// first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CounterKey {
    /// First microsecond after the window.
    #[serde(with = "crate::times::micros")]
    pub end: Micros,
    /// First microsecond of the window.
    #[serde(with = "crate::times::micros")]
    pub start: Micros,
    pub window: Window,
    pub account: Account,
    /// The counter's name in the policy's limits.
    pub counter: SmolStr,
}

/// A counter and its used amount, which includes reservations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counter {
    pub key: CounterKey,
    /// Never above the `max` that it was charged under, except by approval.
    pub used: u64,
}
