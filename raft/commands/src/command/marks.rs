//! Marks: keyed hashes of arguments that calls leave, and that later calls test.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{CallId, Micros, SetHolder, ValueHash};

/// One mark, as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The call that left it.
    pub call: CallId,
    pub hash: ValueHash,
    /// The call's user, or its grant if that has no owner.
    pub holder: SetHolder,
    #[serde(with = "crate::times::micros")]
    pub until: Micros,
}

/// The marks that one call leaves and tests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkUse {
    /// The ID of the key of the hashes.
    pub key: [u8; 16],
    pub left: Vec<LeftMarks>,
    pub tested: Vec<TestedMarks>,
}

/// The marks of one entry of a tool's `mark`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftMarks {
    /// The row of the policy's rules that a denial names.
    pub rule: u32,
    pub seconds: u32,
    pub hashes: Vec<ValueHash>,
}

/// A deferred rule that matches only if one of these marks exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestedMarks {
    /// Row of the policy's rules.
    pub rule: u32,
    /// Only the marks of the caller's own user count.
    pub is_own: bool,
    pub hashes: Vec<ValueHash>,
}

impl MarkUse {
    /// The hash of each mark that the call leaves.
    pub fn hashes(&self) -> impl Iterator<Item = &ValueHash> {
        self.left.iter().flat_map(|marks| &marks.hashes)
    }

    #[must_use]
    pub fn test_of(&self, rule: u32) -> Option<&TestedMarks> {
        self.tested.iter().find(|test| test.rule == rule)
    }
}
