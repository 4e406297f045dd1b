//! Limits the memory of all request bodies together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The limit on calls covers a body of this size, so large bodies never displace it.
const UNCOUNTED_BYTES: usize = 16 << 10;

/// The memory that one request's body has taken from the node's budget, until this is dropped.
#[derive(Debug)]
pub struct BodyMemory {
    free: Arc<AtomicUsize>,
    taken: usize,
}

impl BodyMemory {
    pub(crate) const fn new(free: Arc<AtomicUsize>) -> Self {
        Self { free, taken: 0 }
    }

    /// Returns false if the budget has no room for a body of this size.
    pub fn grow_to(&mut self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(UNCOUNTED_BYTES + self.taken);
        let take = |free: usize| free.checked_sub(more);
        let order = Ordering::Relaxed;
        let has_room = more == 0 || self.free.fetch_update(order, order, take).is_ok();
        if has_room {
            self.taken += more;
        }
        has_room
    }
}

impl Drop for BodyMemory {
    fn drop(&mut self) {
        if self.taken > 0 {
            self.free.fetch_add(self.taken, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_bodies_share_a_budget_and_small_ones_need_none() {
        let free = Arc::new(AtomicUsize::new(100));
        let [mut first, mut second] = [(); 2].map(|()| BodyMemory::new(Arc::clone(&free)));
        assert!(first.grow_to(UNCOUNTED_BYTES + 60) && first.grow_to(UNCOUNTED_BYTES + 100));
        assert!(second.grow_to(UNCOUNTED_BYTES));
        assert!(!second.grow_to(UNCOUNTED_BYTES + 1));
        drop(first);
        assert!(second.grow_to(UNCOUNTED_BYTES + 100));
    }
}
