//! The idle connections to one server, its connection limit, and whether it is reachable.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use tollbook_base::clock::{Clock, Moment};

use super::{Connection, PoolShared};
use crate::{ConnectFailure, NotSent, within};

/// The consecutive failures after which connections back off, with the first and the longest pause.
/// Each further failure doubles the pause.
const FAILURES_BEFORE_REST: u32 = 5;
const RECONNECT_PAUSE_FIRST: Duration = Duration::from_millis(500);
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(15);
/// How long a returned connection may take to finish writing its last request.
const READY_WAIT: Duration = Duration::from_millis(50);

/// The connections to one server.
#[derive(Debug)]
pub(super) struct OriginPool {
    pub(super) clock: Clock,
    pub(super) idle_limit: Duration,
    /// One permit for each busy connection. A new one is opened only if none is idle, so busy and
    /// idle ones together never exceed the limit.
    pub(super) permits: Arc<Semaphore>,
    /// Shared by all servers: one permit for each idle connection.
    pub(super) idle_places: Arc<Semaphore>,
    idle: Mutex<Vec<Idle>>,
    health: Mutex<Reachability>,
}

/// Counts consecutive connection failures, so that an unreachable server does not cost every call a
/// connection attempt.
#[derive(Debug, Default)]
struct Reachability {
    failures: u32,
    rests_until: Option<Moment>,
}

#[derive(Debug)]
pub(super) struct Idle {
    pub(super) connection: Connection,
    pub(super) until: Moment,
    pub(super) _place: OwnedSemaphorePermit,
}

impl OriginPool {
    pub(super) fn new(shared: &PoolShared) -> Self {
        Self {
            clock: shared.clock,
            idle_limit: shared.limits.idle,
            permits: Arc::new(Semaphore::new(shared.limits.connections)),
            idle_places: Arc::clone(&shared.idle_places),
            idle: Mutex::default(),
            health: Mutex::default(),
        }
    }

    pub(super) fn idle(&self) -> MutexGuard<'_, Vec<Idle>> {
        self.idle.lock()
    }

    /// Fails during a backoff. The first caller after it probes the server, while the others keep
    /// failing for up to `connect`.
    pub(super) fn check_health(&self, connect: Duration) -> Result<(), NotSent> {
        let mut health = self.health.lock();
        let now = self.clock.moment();
        let failures = health.failures;
        match health.rests_until {
            Some(until) if until > now => {
                let left = until.left(now);
                Err(NotSent::Connect(ConnectFailure::Resting { failures, left }))
            }
            Some(_) => {
                health.rests_until = Some(now.after(connect));
                Ok(())
            }
            None => Ok(()),
        }
    }

    pub(super) fn note_health(&self, is_reached: bool) {
        let mut health = self.health.lock();
        if is_reached {
            *health = Reachability::default();
            return;
        }
        health.failures = health.failures.saturating_add(1);
        if let Some(doublings) = health.failures.checked_sub(FAILURES_BEFORE_REST) {
            let rest = RECONNECT_PAUSE_MAX
                .min(RECONNECT_PAUSE_FIRST * 2_u32.saturating_pow(doublings.min(8)));
            health.rests_until = Some(self.clock.moment().after(rest));
        }
    }

    pub(super) async fn permit(
        &self,
        shared: &PoolShared,
        admit: Moment,
    ) -> Result<OwnedSemaphorePermit, NotSent> {
        let permits = Arc::clone(&self.permits);
        match within(shared.clock, admit, permits.acquire_owned()).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_closed)) => Err(NotSent::Closed),
            Err(_passed) => Err(NotSent::PoolFull { connections: shared.limits.connections }),
        }
    }

    /// The newest idle connection, if possible one of the caller's runtime.
    fn pop_idle(&self) -> Option<Idle> {
        let (here, mut all) = (Handle::current().id(), self.idle());
        let is_here = |idle: &Idle| idle.connection.runtime == here;
        let at = all.iter().rposition(is_here).or_else(|| all.len().checked_sub(1))?;
        let mut idle = all.remove(at);
        let uses = idle.connection.foreign_uses + 1;
        idle.connection.foreign_uses = if is_here(&idle) { 0 } else { uses };
        Some(idle)
    }

    /// An idle connection that is still open and ready for a request. The caller has a permit.
    pub(super) async fn take_idle(&self, admit: Moment) -> Option<Connection> {
        loop {
            let mut idle = self.pop_idle()?;
            let now = self.clock.moment();
            if idle.until <= now || idle.connection.sender.is_closed() {
                continue;
            }
            if idle.connection.sender.is_ready() {
                return Some(idle.connection);
            }
            // The connection was just returned, and its driver has a last step to go. If the server
            // responded before it had read the whole request, it may never become ready.
            let wait = now.after(READY_WAIT).min(admit);
            if let Ok(Ok(())) = within(self.clock, wait, idle.connection.sender.ready()).await {
                return Some(idle.connection);
            }
        }
    }
}

pub(super) fn reap(lane: &Weak<OriginPool>) {
    if let Some(lane) = lane.upgrade() {
        let now = lane.clock.moment();
        lane.idle().retain(|idle| idle.until > now && !idle.connection.sender.is_closed());
    }
}
