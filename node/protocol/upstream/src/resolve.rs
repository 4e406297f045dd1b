//! Looks up host names. A lookup runs in a task of its own, so it outlasts the request that began
//! it, and its result serves later requests while DNS is slow or down. This module does not decide
//! whether an address is allowed; `connect` does that each time the addresses are used.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use tollbook_base::clock::{Clock, Moment};

/// The most addresses of one host name that are tried.
const ADDRESSES_MAX: usize = 8;
/// After this time, new connections stop waiting for a lookup and use the last addresses.
const LOOKUP_SLOW_AFTER: Duration = Duration::from_secs(1);
/// How long addresses are used without a successful lookup. The standard library does not tell a
/// deleted name from a failure of DNS, so this also bounds how long a deleted name works.
const ADDRESSES_KEPT_FOR: Duration = Duration::from_mins(15);

/// Finds the addresses of a host.
pub trait Resolver: fmt::Debug + Send + Sync {
    /// `authority` is `HOST:PORT`.
    fn resolve(&self, authority: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>>;
}

/// The operating system's resolver.
#[derive(Debug)]
pub(crate) struct SystemResolver;

impl Resolver for SystemResolver {
    fn resolve(&self, authority: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        Box::pin(async move {
            let found = tokio::net::lookup_host(authority).await?;
            Ok(found.take(ADDRESSES_MAX).collect())
        })
    }
}

/// The addresses of one host. At most one lookup runs at a time.
#[derive(Debug)]
pub(crate) struct HostAddresses {
    authority: String,
    resolver: Arc<dyn Resolver>,
    clock: Clock,
    tasks: TaskTracker,
    /// Ends a running lookup.
    closed: CancellationToken,
    latest: Mutex<Option<DnsLookup>>,
    results: Arc<Mutex<DnsResults>>,
}

#[derive(Clone, Debug)]
struct DnsLookup {
    began: Moment,
    ended: CancellationToken,
}

#[derive(Debug, Default)]
struct DnsResults {
    addresses: Vec<SocketAddr>,
    /// `None` until a lookup has succeeded.
    usable_until: Option<Moment>,
    /// Why the last lookup failed, if it did.
    failure: Option<Arc<io::Error>>,
}

impl HostAddresses {
    pub(crate) fn new(
        authority: String,
        resolver: Arc<dyn Resolver>,
        clock: Clock,
        tasks: TaskTracker,
        closed: CancellationToken,
    ) -> Self {
        Self {
            authority,
            resolver,
            clock,
            tasks,
            closed,
            latest: Mutex::default(),
            results: Arc::default(),
        }
    }

    /// The addresses for a new connection, which must be open by `deadline`.
    pub(crate) async fn look_up(&self, deadline: Moment) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = self.authority.parse() {
            return Ok(vec![literal]);
        }
        let now = self.clock.moment();
        let lookup = self.begin_lookup(now, Duration::ZERO);
        let wait_until = match self.known(now) {
            // Leave most of the time for connecting to the last addresses.
            Ok(_) => lookup.began.after(LOOKUP_SLOW_AFTER).min(now.after(deadline.left(now) / 3)),
            Err(_) => deadline,
        };
        self.clock.within(wait_until, lookup.ended.cancelled()).await.unwrap_or_default();
        self.known(now)
    }

    /// The last addresses, without waiting. Refreshes them in the background once per `interval`.
    pub(crate) fn last(&self, now: Moment, interval: Duration) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = self.authority.parse() {
            return Ok(vec![literal]);
        }
        self.begin_lookup(now, interval);
        self.known(now)
    }

    fn known(&self, now: Moment) -> io::Result<Vec<SocketAddr>> {
        let results = self.results.lock();
        if results.usable_until.is_some_and(|until| now < until) {
            return Ok(results.addresses.clone());
        }
        Err(match &results.failure {
            Some(failure) => io::Error::new(failure.kind(), Arc::clone(failure)),
            None => io::Error::new(
                io::ErrorKind::TimedOut,
                "DNS did not answer in time; check this machine's name servers",
            ),
        })
    }

    /// Begins a lookup, unless one is running or began less than `interval` ago.
    fn begin_lookup(&self, now: Moment, interval: Duration) -> DnsLookup {
        let mut latest = self.latest.lock();
        if let Some(lookup) = &*latest
            && (!lookup.ended.is_cancelled() || now < lookup.began.after(interval))
        {
            return lookup.clone();
        }
        let lookup = DnsLookup { began: now, ended: CancellationToken::new() };
        // A guard, so that the lookup also counts as ended if its task is dropped.
        let ended = lookup.ended.clone().drop_guard();
        let resolving = self.resolver.resolve(self.authority.clone());
        let results = Arc::clone(&self.results);
        let host = self.authority.clone();
        self.tasks.spawn(self.closed.clone().run_until_cancelled_owned(async move {
            let found = resolving.await;
            results.lock().store(&host, found, now);
            drop(ended);
        }));
        latest.insert(lookup).clone()
    }
}

impl DnsResults {
    fn store(&mut self, host: &str, found: io::Result<Vec<SocketAddr>>, now: Moment) {
        match found {
            Ok(addresses) => {
                let usable_until = Some(now.after(ADDRESSES_KEPT_FOR));
                *self = Self { addresses, usable_until, failure: None };
            }
            Err(error) => {
                // Requests still succeed, so nothing else would report this.
                if self.failure.is_none() && self.usable_until > Some(now) {
                    tracing::warn!(%error, host, "cannot resolve a host; using its last addresses");
                }
                self.failure = Some(Arc::new(error));
            }
        }
    }
}
