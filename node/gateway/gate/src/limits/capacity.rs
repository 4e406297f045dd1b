//! Decides which calls a busy node takes.
//!
//! Calls that wait for servers use up slots, and calls that arrive too fast use up CPU time. In
//! both cases the node first rejects those who hold the most, before it works on their calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

use tollbook_state::command::ServerId;

use crate::limits::bodies::BodyBudget;
use crate::limits::resources::NodeResources;
use crate::limits::shares::{Party, Share, Shares};
use crate::limits::{BodyMemory, Limits};

/// Up to this many calls in flight, all slots are open to anyone.
const UNRESERVED_CALLS: usize = 4096;
/// Intents that are prepared and committed at once: enough for two full Raft entries. Other calls
/// wait without using a thread, which keeps the threads free to respond.
const TURNS: usize = 512;
/// More turns, for users with no waiting call, so that they do not wait behind a busy user's calls.
const SPARE_TURNS: usize = 64;
/// Calls that may wait for a turn. Once half of them do, the node is overloaded.
const QUEUED_MAX: usize = 8192;

/// How many requests of flooding users are rejected at once in a second. A rejected request is
/// read and authenticated too, so without a limit a flood would leave no CPU time for calls.
const PROMPT_REJECTIONS: u32 = 500;
/// How long the other rejections wait. Their connections cannot send a request meanwhile.
const REJECTION_PAUSE: Duration = Duration::from_secs(2);

/// A node's slots for calls in flight, its queue for recording intents, and its memory for bodies.
#[derive(Debug)]
pub struct Capacity {
    /// A permit for each call or stream in flight.
    pub slots: Arc<Semaphore>,
    /// The last slots, which are kept for users and servers that hold few.
    reserved: usize,
    in_flight: Shares,
    turns: Semaphore,
    spare_turns: Semaphore,
    queue: Semaphore,
    queued: Shares,
    /// Since the queue was last empty, a call has used a third of its time to wait for a turn.
    is_late: AtomicBool,
    /// When the current second began, and the rejections of flooding users in it.
    rejections: Mutex<(Instant, u32)>,
    bodies: Arc<BodyBudget>,
    /// Separate, so that a flood of large calls cannot displace the report of a call that has run.
    hook_bodies: Arc<BodyBudget>,
}

impl Capacity {
    pub fn new(limits: &Limits) -> Self {
        // A body is copied a few times on its way to the audit log.
        let eighth = NodeResources::of_this_process().memory_bytes / 8;
        let budget = |largest: usize| BodyBudget::new(eighth.max(largest.saturating_mul(16)));
        Self {
            slots: Arc::new(Semaphore::new(limits.calls)),
            reserved: (limits.calls / 5).min(limits.calls.saturating_sub(UNRESERVED_CALLS)),
            in_flight: Shares::default(),
            turns: Semaphore::new(TURNS),
            spare_turns: Semaphore::new(SPARE_TURNS),
            queue: Semaphore::new(QUEUED_MAX),
            queued: Shares::default(),
            is_late: AtomicBool::new(false),
            rejections: Mutex::new((Instant::now(), 0)),
            bodies: budget(limits.body_bytes),
            hook_bodies: budget(limits.hook_bytes()),
        }
    }

    /// Whether the node is overloaded, and this user has more than a share of the waiting calls.
    pub fn is_flooding(&self, user: Party) -> bool {
        let free = self.queue.available_permits();
        let is_overloaded = free <= QUEUED_MAX / 2 || self.is_late.load(Ordering::Relaxed);
        // Even if the queue is full, a user with no waiting call may get a spare turn.
        is_overloaded && !self.queued.is_within_share((user, 0), free.max(1))
    }

    /// How long to hold back the response that rejects a request of this user.
    pub fn pause_before_rejection(&self, user: Party) -> Option<Duration> {
        if !self.is_flooding(user) {
            return None;
        }
        let (began, count) = &mut *self.rejections.lock();
        if began.elapsed() >= Duration::from_secs(1) {
            (*began, *count) = (Instant::now(), 0);
        }
        *count = count.saturating_add(1);
        (*count > PROMPT_REJECTIONS).then_some(REJECTION_PAUSE)
    }

    /// Counts a request's slot for its user.
    pub fn count(&self, user: Party) -> Share {
        self.in_flight.count(user, 1)
    }

    /// Whether a request that is counted for this user may keep its slot, whatever it asks for.
    /// Busy users get a quarter of the reserved slots for this: the request may end a call.
    pub fn may_read(&self, user: Party) -> bool {
        self.may_keep_slot((user, 1), self.reserved * 3 / 4)
    }

    /// Whether a request that is counted for this user may keep its slot for a call or a stream.
    pub fn has_room_for(&self, user: Party) -> bool {
        self.may_keep_slot((user, 1), self.reserved)
    }

    /// Counts the slot for the call's server too. `None` if the user or the server must leave it to
    /// others. A server may use half of the reserved slots, so that a busy user leaves some to that
    /// server's other users.
    pub fn share(&self, user: Party, server: ServerId) -> Option<Share> {
        let server = Party::Server(server);
        let has_room =
            self.has_room_for(user) && self.may_keep_slot((server, 0), self.reserved / 2);
        has_room.then(|| self.in_flight.count(server, 1))
    }

    fn may_keep_slot(&self, holder: (Party, usize), reserved: usize) -> bool {
        let free_before = self.slots.available_permits() + 1;
        free_before > reserved || self.in_flight.is_within_share(holder, free_before)
    }

    /// Waits, in order of arrival, for a turn to record an intent. `None` if the queue is full, or
    /// after `time_left`, which is only asked for if the call must wait.
    pub async fn turn(
        &self,
        user: Party,
        time_left: impl FnOnce() -> Duration,
    ) -> Option<SemaphorePermit<'_>> {
        if let Ok(turn) = self.turns.try_acquire() {
            self.is_late.store(false, Ordering::Relaxed);
            return Some(turn);
        }
        if self.queued.held_by(user) == 0
            && let Ok(turn) = self.spare_turns.try_acquire()
        {
            return Some(turn);
        }
        let _queued = (self.queue.try_acquire().ok()?, self.queued.count(user, 1));
        let began = Instant::now();
        let within = time_left();
        // Boxed, so that it does not enlarge the future of every call.
        let turn = Box::pin(timeout(within, self.turns.acquire())).await;
        if began.elapsed() > within / 3 {
            self.is_late.store(true, Ordering::Relaxed);
        }
        turn.ok()?.ok()
    }

    /// The account for one request's body, which is empty at first.
    pub fn body_memory(&self, user: Party) -> BodyMemory {
        BodyMemory::new(Arc::clone(&self.bodies), user)
    }

    /// The same for the request of a client's hook.
    pub fn hook_memory(&self, user: Party) -> BodyMemory {
        BodyMemory::new(Arc::clone(&self.hook_bodies), user)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::sync::OwnedSemaphorePermit;
    use tollbook_state::command::UserId;

    use super::*;

    const ADMIT: Duration = Duration::from_secs(3);

    fn with_calls(calls: usize) -> Capacity {
        Capacity::new(&Limits { calls, ..Limits::default() })
    }

    fn user(id: u64) -> Party {
        Party::User(UserId(id))
    }

    fn call(node: &Capacity, id: u64, server: u8) -> Option<(OwnedSemaphorePermit, [Share; 2])> {
        let slot = Arc::clone(&node.slots).try_acquire_owned().ok()?;
        let of_user = node.count(user(id));
        let of_server = node.share(user(id), ServerId([server; 16]))?;
        Some((slot, [of_user, of_server]))
    }

    #[test]
    fn one_user_can_use_all_slots_of_a_low_limit() {
        for calls in [1, 100, UNRESERVED_CALLS] {
            let node = with_calls(calls);
            let held: Vec<_> = std::iter::from_fn(|| call(&node, 1, 1)).collect();
            assert_eq!(held.len(), calls);
        }
    }

    #[test]
    fn a_busy_user_and_a_busy_server_leave_slots_to_others() {
        let node = with_calls(10_000);
        let of_one_user: Vec<_> = std::iter::from_fn(|| call(&node, 1, 1)).collect();
        assert_eq!(of_one_user.len(), 8000);
        assert!(call(&node, 1, 2).is_none());
        let of_other_users: Vec<_> = (2..).map_while(|id| call(&node, id, 1)).collect();
        assert_eq!(of_other_users.len(), 1000);
        let of_second_server: Vec<_> = std::iter::from_fn(|| call(&node, 0, 2)).collect();
        assert_eq!(of_second_server.len(), 59);
        assert!(call(&node, 2, 3).is_some());
        drop(of_one_user);
        assert!(call(&node, 1, 1).is_some());
    }

    #[test]
    fn requests_that_never_become_calls_leave_slots_to_others() {
        let node = with_calls(10_000);
        let request = || {
            let slot = Arc::clone(&node.slots).try_acquire_owned().ok()?;
            let share = node.count(user(1));
            node.may_read(user(1)).then_some((slot, share))
        };
        let _calls: Vec<_> = std::iter::from_fn(|| call(&node, 1, 1)).collect();
        let unread: Vec<_> = std::iter::from_fn(request).collect();
        assert_eq!(unread.len(), 500);
        assert!(call(&node, 2, 1).is_some());
    }

    #[test]
    fn calls_and_hooks_each_have_limited_memory() {
        let node = with_calls(100);
        let fill = |account: fn(&Capacity, Party) -> BodyMemory| -> Vec<_> {
            let accounts = (0..1 << 20).map(|_| account(&node, user(1)));
            let grown = accounts.map_while(|mut it| it.grow_to(4 << 20).then_some(it));
            grown.collect()
        };
        let of_calls = fill(Capacity::body_memory);
        let of_hooks = fill(Capacity::hook_memory);
        assert!(of_calls.len() >= 12 && of_hooks.len() >= of_calls.len());
        assert!(!node.hook_memory(user(1)).grow_to(4 << 20));
        assert!(node.hook_memory(user(2)).grow_to(4 << 20));
    }

    #[tokio::test]
    async fn a_full_queue_still_lets_a_user_without_waiting_calls_in() {
        let node = with_calls(20_000);
        let _turns = node.turns.try_acquire_many(512).unwrap();
        let _queue = node.queue.try_acquire_many(8192).unwrap();
        let _of_one_user = node.queued.count(user(1), QUEUED_MAX);
        assert!(node.is_flooding(user(1)) && !node.is_flooding(user(2)));
        assert!(node.turn(user(2), || ADMIT).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_flood_of_rejections_is_slowed_down() {
        let node = with_calls(20_000);
        let _queue = node.queue.try_acquire_many(8192).unwrap();
        let _of_one_user = node.queued.count(user(1), QUEUED_MAX);
        for _second in 0..2 {
            let prompt = (0..1_000).take_while(|_| node.pause_before_rejection(user(1)).is_none());
            assert_eq!(prompt.count(), 500);
            assert_eq!(node.pause_before_rejection(user(1)), Some(REJECTION_PAUSE));
            assert_eq!(node.pause_before_rejection(user(2)), None);
            tokio::time::advance(Duration::from_secs(1)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_overloaded_node_rejects_only_users_with_many_waiting_calls() {
        for (calls, wait) in [(QUEUED_MAX / 2, Duration::ZERO), (1000, ADMIT / 2)] {
            let node = with_calls(10_000);
            let _other_turns = node.turns.try_acquire_many(511).unwrap();
            let last_turn = node.turn(user(1), || ADMIT).await.unwrap();
            let spare_turns = node.spare_turns.try_acquire_many(64).unwrap();
            let mut waiting = Vec::new();
            for _ in 0..=calls {
                let is_refused = node.is_flooding(user(1));
                assert_eq!(is_refused, waiting.len() == QUEUED_MAX / 2);
                let mut turn = Box::pin(tokio::task::unconstrained(node.turn(user(1), || ADMIT)));
                assert!((&mut turn).now_or_never().is_none());
                waiting.push(turn);
            }
            tokio::time::advance(wait).await;
            drop(last_turn);
            let _last_turn = waiting.remove(0).await.unwrap();
            assert!(node.is_flooding(user(1)));
            assert!(!node.is_flooding(user(2)));
            drop(spare_turns);
            assert!(node.turn(user(2), || Duration::ZERO).await.is_some());
            assert!(node.turn(user(1), || ADMIT).await.is_none());
            drop(waiting);
            assert!(!node.is_flooding(user(1)));
        }
    }
}
