//! The grants whose sessions a full table has dropped.
//!
//! A client of the legacy era shows its session's ID, so a node can tell that it has forgotten the
//! session. A client of the modern era shows nothing, and would pass for one that has no state yet.

use std::collections::BTreeSet;

use tollbook_commands::command::GrantId;

/// With this many, every grant counts as forgotten.
const FORGOTTEN_MAX: usize = 1 << 20;

/// A set that errs on the side of lost state when it is full.
#[derive(Debug, Default)]
pub struct ForgottenGrants(BTreeSet<GrantId>);

impl ForgottenGrants {
    pub fn insert(&mut self, grant: GrantId) {
        if self.0.len() < FORGOTTEN_MAX {
            self.0.insert(grant);
        }
    }

    pub fn may_contain(&self, grant: GrantId) -> bool {
        self.0.len() >= FORGOTTEN_MAX || self.0.contains(&grant)
    }
}
