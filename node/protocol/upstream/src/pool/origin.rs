//! The idle connections to one server, its connection limit, its addresses and its reachability.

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
use super::reachability::Reachability;
use crate::NotSent;
use crate::resolve::HostAddresses;
use crate::target::Origin;

/// How long a connection stays idle if its server announces no timeout. gunicorn closes after 2 s
/// without notice, and a request that crosses the close on the network is lost but may have run.
const UNANNOUNCED_IDLE_LIMIT: Duration = Duration::from_secs(1);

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
    /// Ends lookups, and the task that closes idle connections.
    closed: CancellationToken,
    pub(super) addresses: HostAddresses,
    pub(super) reachability: Mutex<Reachability>,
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
    pub(super) fn new(shared: &PoolShared, origin: &Origin) -> Self {
        let closed = CancellationToken::new();
        let ways = &shared.limits.ways;
        let addresses = HostAddresses::new(
            ways.first_hop(origin),
            Arc::clone(&ways.resolver),
            shared.clock,
            shared.tasks.clone(),
            closed.clone(),
        );
        Self {
            clock: shared.clock,
            idle_limit: shared.limits.idle,
            permits: Arc::new(Semaphore::new(shared.limits.connections)),
            idle_places: Arc::clone(&shared.idle_places),
            idle: Mutex::default(),
            tasks: shared.tasks.clone(),
            closed,
            addresses,
            reachability: Mutex::default(),
        }
    }

    pub(super) fn has_idle(&self) -> bool {
        !self.idle.lock().all.is_empty()
    }

    /// Closes the idle connections, and keeps no more.
    pub(super) fn close(&self) {
        self.permits.close();
        self.closed.cancel();
        self.close_idle();
    }

    pub(super) fn close_idle(&self) {
        self.idle.lock().all.clear();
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
        let here = Handle::current().id();
        let all = &mut self.idle.lock().all;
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
        let keep = limit.unwrap_or(UNANNOUNCED_IDLE_LIMIT).min(self.idle_limit);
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
            let watch = close_expired(Arc::downgrade(self), keep);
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
        let now = origin.clock.moment();
        let mut idle = origin.idle.lock();
        idle.all.retain(|idle| idle.until > now);
        idle.is_watched = !idle.all.is_empty();
        if !idle.is_watched {
            return;
        }
    }
}
