//! Limits the memory of all request bodies together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::limits::shares::{Party, Share, Shares};

/// The limit on calls covers a body of this size, so large bodies never displace it.
const UNCOUNTED_BYTES: usize = 16 << 10;

/// A node's memory for bodies. Its last quarter is kept for users who hold little of it.
#[derive(Debug)]
pub(crate) struct BodyBudget {
    free: AtomicUsize,
    reserved: usize,
    held: Shares,
}

impl BodyBudget {
    pub(crate) fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            free: AtomicUsize::new(bytes),
            reserved: bytes / 4,
            held: Shares::default(),
        })
    }
}

/// The memory that one request's body has taken from the node's budget, until this is dropped.
#[derive(Debug)]
pub struct BodyMemory {
    budget: Arc<BodyBudget>,
    user: Party,
    taken: usize,
    share: Option<Share>,
}

impl BodyMemory {
    pub(crate) const fn new(budget: Arc<BodyBudget>, user: Party) -> Self {
        Self { budget, user, taken: 0, share: None }
    }

    /// Returns false if the budget has no room for a body of this size.
    pub fn grow_to(&mut self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(UNCOUNTED_BYTES + self.taken);
        if more == 0 {
            return true;
        }
        let budget = &self.budget;
        let order = Ordering::Relaxed;
        let take = |free: usize| {
            let left = free.checked_sub(more)?;
            let is_allowed = left >= budget.reserved
                || budget.held.is_within_share((self.user, self.taken), free);
            is_allowed.then_some(left)
        };
        let has_room = budget.free.try_update(order, order, take).is_ok();
        if has_room {
            self.taken += more;
            self.share = Some(budget.held.count(self.user, self.taken));
        }
        has_room
    }
}

impl Drop for BodyMemory {
    fn drop(&mut self) {
        if self.taken > 0 {
            self.budget.free.fetch_add(self.taken, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use tollbook_state::command::UserId;

    use super::*;

    #[test]
    fn large_bodies_share_a_budget_and_small_ones_need_none() {
        let budget = BodyBudget::new(100);
        let [mut first, mut second, mut of_other_user] =
            [1, 1, 2].map(|id| BodyMemory::new(Arc::clone(&budget), Party::User(UserId(id))));
        assert!(first.grow_to(UNCOUNTED_BYTES + 60) && first.grow_to(UNCOUNTED_BYTES + 75));
        assert!(second.grow_to(UNCOUNTED_BYTES));
        assert!(!second.grow_to(UNCOUNTED_BYTES + 1));
        assert!(of_other_user.grow_to(UNCOUNTED_BYTES + 20));
        assert!(of_other_user.grow_to(UNCOUNTED_BYTES + 25));
        assert!(!of_other_user.grow_to(UNCOUNTED_BYTES + 26));
        drop(first);
        assert!(second.grow_to(UNCOUNTED_BYTES + 75));
    }
}
