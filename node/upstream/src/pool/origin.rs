//! The idle connections to one server, its connection limit, and whether it is reachable.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use tollbook_base::clock::{Clock, Moment};

use super::PoolShared;
use super::connection::Connection;
use crate::{ConnectFailure, NotSent};

/// The consecutive failures after which connections back off, with the first and the longest pause.
/// Each further failure doubles the pause.
const FAILURES_BEFORE_REST: u32 = 5;
const RECONNECT_PAUSE_FIRST: Duration = Duration::from_millis(500);
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(15);

/// The connections to one server.
#[derive(Debug)]
pub(super) struct OriginPool {
    clock: Clock,
    idle_limit: Duration,
    /// One permit for each busy connection. A new one is opened only if none is idle, so busy and
    /// idle ones together never exceed the limit.
    permits: Arc<Semaphore>,
    /// Shared by all servers: one permit for each idle connection.
    idle_places: Arc<Semaphore>,
    idle: Mutex<IdleConnections>,
    tasks: TaskTracker,
    /// Ends the task that closes idle connections.
    closed: CancellationToken,
    health: Mutex<Reachability>,
}

/// Counts consecutive connection failures, so that an unreachable server does not cost every call a
/// connection attempt.
#[derive(Debug, Default)]
struct Reachability {
    failures: u32,
    rests_until: Option<Moment>,
}

#[derive(Debug, Default)]
struct IdleConnections {
    /// The newest is the last.
    all: Vec<Idle>,
    /// Whether a task is running that closes those that have expired.
    is_watched: bool,
}

#[derive(Debug)]
struct Idle {
    connection: Box<Connection>,
    until: Moment,
    _place: OwnedSemaphorePermit,
}

impl OriginPool {
    pub(super) fn new(shared: &PoolShared) -> Self {
        Self {
            clock: shared.clock,
            idle_limit: shared.limits.idle,
            permits: Arc::new(Semaphore::new(shared.limits.connections)),
            idle_places: Arc::clone(&shared.idle_places),
            idle: Mutex::default(),
            tasks: shared.tasks.clone(),
            closed: CancellationToken::new(),
            health: Mutex::default(),
        }
    }

    pub(super) fn has_idle(&self) -> bool {
        !self.idle.lock().all.is_empty()
    }

    /// Closes the idle connections, and keeps no more.
    pub(super) fn close(&self) {
        self.permits.close();
        self.closed.cancel();
        self.idle.lock().all.clear();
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

    /// A permit for one connection, and the time, which is still `now` unless it had to wait.
    pub(super) async fn permit(
        &self,
        shared: &PoolShared,
        now: Moment,
        admit: Moment,
    ) -> Result<(OwnedSemaphorePermit, Moment), NotSent> {
        if let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() {
            return Ok((permit, now));
        }
        let permit = self.clock.within(admit, Arc::clone(&self.permits).acquire_owned());
        match Box::pin(permit).await {
            Ok(Ok(permit)) => Ok((permit, self.clock.moment())),
            Ok(Err(_closed)) => Err(NotSent::Closed),
            Err(_passed) => Err(NotSent::PoolFull { connections: shared.limits.connections }),
        }
    }

    /// The newest idle connection, if possible one of the caller's runtime. The caller has a
    /// permit. The server may have closed it, which the first write finds out.
    pub(super) fn take_idle(&self, now: Moment) -> Option<Box<Connection>> {
        let (here, all) = (Handle::current().id(), &mut self.idle.lock().all);
        loop {
            let own = all.iter().rposition(|idle| idle.connection.runtime == here);
            let Idle { mut connection, until, .. } =
                all.remove(own.or_else(|| all.len().checked_sub(1))?);
            if until > now {
                connection.foreign_uses = own.map_or(connection.foreign_uses + 1, |_| 0);
                return Some(connection);
            }
        }
    }

    /// Keeps a connection for the next request, for at most the server's idle limit.
    pub(super) fn keep(self: &Arc<Self>, connection: Box<Connection>, limit: Option<Duration>) {
        let keep = limit.map_or(self.idle_limit, |limit| limit.min(self.idle_limit));
        let Ok(place) = Arc::clone(&self.idle_places).try_acquire_owned() else {
            return;
        };
        let mut idle = self.idle.lock();
        // Checked under the lock, or a connection could be left behind in a closed pool.
        if keep.is_zero() || self.permits.is_closed() {
            return;
        }
        idle.all.push(Idle { connection, until: self.clock.moment().after(keep), _place: place });
        if !std::mem::replace(&mut idle.is_watched, true) {
            // A weak reference, or the task would keep the origin alive after the pool is gone.
            let watch = close_expired(Arc::downgrade(self), self.idle_limit);
            self.tasks.spawn(self.closed.clone().run_until_cancelled_owned(watch));
        }
    }
}

impl Drop for OriginPool {
    fn drop(&mut self) {
        self.closed.cancel();
    }
}

/// Closes the idle connections that have expired, until there are none.
async fn close_expired(origin: Weak<OriginPool>, period: Duration) {
    loop {
        tokio::time::sleep(period).await;
        let Some(origin) = origin.upgrade() else { return };
        let (now, mut idle) = (origin.clock.moment(), origin.idle.lock());
        idle.all.retain(|idle| idle.until > now);
        idle.is_watched = !idle.all.is_empty();
        if !idle.is_watched {
            return;
        }
    }
}
