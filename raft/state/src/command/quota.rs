//! Command types for quota counters: their keys and used amounts.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use super::{GrantId, Micros, Scope, ServerId, Window};

/// Whose calls a counter counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Account {
    /// One grant.
    Grant(GrantId),
    /// A policy by its name, so that an edit resets nothing.
    Policy(String),
    /// One server.
    Server(ServerId),
    /// A person across their grants.
    Owner(String),
    /// A grant without owner, as its own owner: no person's name can be spelt like it.
    Ownerless(GrantId),
}

impl Account {
    /// The scope that it is an account of.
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

/// Which counter, in which window. Ordered by the window's end, so that the past stands first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CounterKey {
    /// First microsecond after the window.
    #[serde(with = "crate::times::micros")]
    pub end: Micros,
    /// First microsecond of the window.
    #[serde(with = "crate::times::micros")]
    pub start: Micros,
    /// Kind of window.
    pub window: Window,
    /// Whose calls it counts.
    pub account: Account,
    /// Name that limits give it.
    pub counter: String,
}

/// A counter and what is reserved and spent of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counter {
    /// Which one.
    pub key: CounterKey,
    /// Never above the `max` that it was charged under.
    pub used: u64,
}
