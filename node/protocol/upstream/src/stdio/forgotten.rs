//! The grants whose sessions a full table has dropped.
//!
//! Their clients would otherwise pass for ones that have no state yet.

use std::collections::BTreeSet;

use tollbook_commands::command::GrantId;

/// With this many, every grant counts as forgotten.
const FORGOTTEN_MAX: usize = 1 << 20;

/// A set that errs on the side of lost state when it is full.
#[derive(Debug, Default)]
pub(super) struct ForgottenGrants(BTreeSet<GrantId>);

impl ForgottenGrants {
    pub(super) fn insert(&mut self, grant: GrantId) {
        if self.0.len() < FORGOTTEN_MAX {
            self.0.insert(grant);
        }
    }

    pub(super) fn may_contain(&self, grant: GrantId) -> bool {
        self.0.len() >= FORGOTTEN_MAX || self.0.contains(&grant)
    }
}
