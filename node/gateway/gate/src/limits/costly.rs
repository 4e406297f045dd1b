//! Keeps long computations from holding up the other tasks of their thread, such as consensus.
//!
//! Such work hands its thread's tasks to another thread first, so the operating system shares the
//! processor between them. Turns limit how many threads one user, and all users, can keep busy.

use std::collections::HashMap;
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use tollbook_mcp::ToolCall;
use tollbook_policy::{CallEstimate, PolicyStack};

use crate::limits::shares::Party;

/// Work that can take longer than this on its worst input does not run among other tasks.
pub(crate) const INLINE_COST_MAX: Duration = Duration::from_millis(2);
/// A user has one turn for each core. This many users can have all of theirs at once.
const BUSY_USERS_MAX: usize = 8;
/// While results of this size wait for their turns, their users get no further calls.
const WAITING_BYTES_MAX: usize = 256 << 20;

/// The estimated time to evaluate a call, if all calls of its batch are like it. They are evaluated
/// without a pause between them.
pub(crate) fn estimate(policy: &PolicyStack, tool: &ToolCall<'_>, calls: usize) -> CallEstimate {
    match tool.arguments {
        Some(arguments) if calls == 1 => {
            policy.estimate_call(&tool.name, arguments, INLINE_COST_MAX)
        }
        Some(arguments) => policy.call_cost(&tool.name, arguments.raw().len() * calls).into(),
        None => CallEstimate::default(),
    }
}

#[derive(Debug)]
pub(crate) struct CostlyWork {
    cores: usize,
    all: Arc<Semaphore>,
    of_user: Mutex<HashMap<Party, Weak<Semaphore>>>,
    waiting_bytes: AtomicUsize,
}

/// Counts a result while it waits.
struct WaitingResult<'w> {
    all: &'w AtomicUsize,
    bytes: usize,
}

impl Drop for WaitingResult<'_> {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The right to run one piece of work. Cheap work holds no permit.
#[derive(Debug)]
pub(crate) struct WorkTurn(Option<[OwnedSemaphorePermit; 2]>);

impl CostlyWork {
    pub(crate) fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let all = Arc::new(Semaphore::new(cores * BUSY_USERS_MAX));
        Self { cores, all, of_user: Mutex::default(), waiting_bytes: AtomicUsize::new(0) }
    }

    /// Waits for a turn, if work of this estimated cost needs one. `None` after `within`.
    pub(crate) async fn turn(
        &self,
        user: Party,
        cost: Duration,
        within: Duration,
    ) -> Option<WorkTurn> {
        if cost <= INLINE_COST_MAX {
            return Some(WorkTurn(None));
        }
        // Boxed, so that it does not enlarge the future of every call.
        let permits = Box::pin(tokio::time::timeout(within, self.permits(user))).await.ok()??;
        Some(WorkTurn(Some(permits)))
    }

    /// Waits for a turn for as long as it takes. A call that has run cannot be rejected any more.
    pub(crate) async fn turn_for_result(&self, user: Party, bytes: usize) -> WorkTurn {
        self.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
        let _waiting = WaitingResult { all: &self.waiting_bytes, bytes };
        WorkTurn(self.permits(user).await)
    }

    /// Whether the waiting results have used up their memory, and this user has work among them.
    pub(crate) fn is_crowded_by(&self, user: Party) -> bool {
        self.waiting_bytes.load(Ordering::Relaxed) >= WAITING_BYTES_MAX
            && self.of_user.lock().get(&user).is_some_and(|turns| turns.strong_count() > 0)
    }

    async fn permits(&self, user: Party) -> Option<[OwnedSemaphorePermit; 2]> {
        // The user's own turn comes first, so that a flood waits outside the shared queue.
        let own = self.turns_of(user).acquire_owned().await.ok()?;
        Some([own, Arc::clone(&self.all).acquire_owned().await.ok()?])
    }

    fn turns_of(&self, user: Party) -> Arc<Semaphore> {
        let mut of_user = self.of_user.lock();
        if let Some(turns) = of_user.get(&user).and_then(Weak::upgrade) {
            return turns;
        }
        of_user.retain(|_, turns| turns.strong_count() > 0);
        let turns = Arc::new(Semaphore::new(self.cores));
        of_user.insert(user, Arc::downgrade(&turns));
        turns
    }
}

impl WorkTurn {
    /// Every runtime that serves calls is of the multi-threaded kind, which `block_in_place` needs.
    pub(crate) fn run<T>(self, work: impl FnOnce() -> T) -> T {
        if self.0.is_some() { tokio::task::block_in_place(work) } else { work() }
    }
}

#[cfg(test)]
mod tests {
    use tollbook_state::command::UserId;

    use super::*;

    #[tokio::test]
    async fn a_user_who_has_used_all_turns_delays_no_other_user_and_no_cheap_work() {
        let work = CostlyWork::new();
        let turn = |id, cost| work.turn(Party::User(UserId(id)), cost, Duration::from_millis(10));
        let mut held = Vec::new();
        while let Some(turn) = turn(1, Duration::MAX).await {
            held.push(turn);
        }
        assert_eq!(held.len(), work.cores);
        assert!(turn(2, Duration::MAX).await.is_some());
        assert!(turn(1, INLINE_COST_MAX).await.is_some());
        held.pop();
        assert!(turn(1, Duration::MAX).await.is_some());
    }

    #[tokio::test]
    async fn results_that_fill_their_memory_stop_only_their_own_users_calls_while_they_wait() {
        let work = CostlyWork::new();
        let [busy, other] = [1, 2].map(|id| Party::User(UserId(id)));
        let mut held = Vec::new();
        for _ in 0..work.cores {
            held.push(work.turn_for_result(busy, WAITING_BYTES_MAX).await);
        }
        assert!(!work.is_crowded_by(busy));
        let mut waiting = Box::pin(work.turn_for_result(busy, WAITING_BYTES_MAX));
        tokio::time::timeout(Duration::ZERO, &mut waiting).await.unwrap_err();
        assert!(work.is_crowded_by(busy) && !work.is_crowded_by(other));
        drop(waiting);
        assert!(!work.is_crowded_by(busy));
        drop(held);
    }
}
