//! Commands for policies, with the policy tables that the state needs for counting.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::PolicyDigest;

/// A new revision of a policy. The same digest again changes nothing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PolicyPut {
    /// Who: the public id of the admin token.
    pub actor: String,
    /// What grants point at.
    pub name: String,
    /// Digest of the canonical form. The tables below are a function of that form.
    pub digest: PolicyDigest,
    /// The document as it was applied.
    pub text: String,
    /// What denials name.
    pub rules: Vec<RuleRow>,
    /// What charges name.
    pub limits: Vec<LimitRow>,
    /// The revision that it was written on, 0 for a new one; none: whatever it is.
    pub expected: Option<u64>,
}

/// One condition's place in the policy, which a denial names by row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleRow {
    /// The pointer that people read.
    pub rule: String,
    /// RFC 6901 pointer.
    pub pointer: String,
    /// The policy's `on_deny`.
    pub message: Option<String>,
}

/// One limit as plain data: all that the state knows of a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitRow {
    /// The pointer that people read.
    pub rule: String,
    /// RFC 6901 pointer.
    pub pointer: String,
    /// The policy's `on_deny`.
    pub message: Option<String>,
    /// What is counted.
    pub counter: String,
    /// Over which time.
    pub window: Window,
    /// Over whose calls.
    pub scope: Scope,
    /// No sum goes over it. At most 2^53 - 1.
    pub max: u64,
}

/// Calendar-aligned, UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Window {
    /// 60 seconds.
    Minute,
    /// 60 minutes.
    Hour,
    /// From midnight to midnight.
    Day,
    /// From its first midnight to the next one's.
    Month,
}

/// Whose calls share a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Scope {
    /// One grant.
    Grant,
    /// All grants under one policy name.
    Policy,
    /// All grants of one server.
    Server,
    /// All grants of one person; a grant without owner is its own.
    Owner,
}
