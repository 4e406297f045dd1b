//! Runs a load test on threads that start together, each with its own runtime and connections.

use std::io;
use std::sync::{Arc, Barrier, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::BearerHeader;
use crate::clock::{Timer, now, worked};
use crate::connection::ConnectionReuse;
use crate::plan::{LoadPlan, Schedule};
use crate::probe::ProbedEndpoint;
use crate::requests::RequestTemplate;
use crate::stats::{LoadTally, RecentTally};
use crate::worker::{EndpointWorker, OpenConnection};

/// The approximate number of files that this process has open besides its connections.
const OTHER_FILES: u64 = 64;

/// One endpoint and its settings, shared by all threads.
pub(crate) struct LoadEndpoint {
    pub(crate) contact: ProbedEndpoint,
    /// The name of the repeated tool or method.
    pub(crate) called: String,
    pub(crate) template: RequestTemplate,
    pub(crate) plan: LoadPlan,
    /// Connections that are open when the run begins, in all threads together.
    pub(crate) lines_at_first: usize,
    pub(crate) lines_max: usize,
    pub(crate) kept: ConnectionReuse,
    /// The timeout for a response once the call is sent, and for sending a call once it is due.
    pub(crate) within: Duration,
    pub(crate) accept_errors: bool,
}

pub(crate) struct LoadRun {
    sites: Vec<LoadEndpoint>,
    threads: usize,
    /// One tally for each thread and endpoint.
    tallies: Vec<Mutex<LoadTally>>,
    begin: OnceLock<u64>,
    ready: Barrier,
    /// Cancelled to stop making calls.
    pub(crate) stop: CancellationToken,
}

/// A thread that makes calls.
pub(crate) struct LoadThread {
    thread: JoinHandle<io::Result<f64>>,
    ended: CancellationToken,
}

impl LoadEndpoint {
    pub(crate) fn secret(&self) -> Option<&str> {
        self.contact.token.as_ref().map(BearerHeader::secret)
    }
}

impl LoadRun {
    pub(crate) fn new(sites: Vec<LoadEndpoint>, threads: usize) -> Arc<Self> {
        let tallies = (0..threads).flat_map(|_| &sites);
        let tallies = tallies.map(|site| Mutex::new(LoadTally::new(site.plan.slices().count())));
        Arc::new(Self {
            tallies: tallies.collect(),
            sites,
            threads,
            begin: OnceLock::new(),
            ready: Barrier::new(threads),
            stop: CancellationToken::new(),
        })
    }

    pub(crate) fn sites(&self) -> &[LoadEndpoint] {
        &self.sites
    }

    pub(crate) fn site(&self, site: usize) -> &LoadEndpoint {
        self.sites.get(site).expect("crews are made of the sites")
    }

    pub(crate) fn tally(&self, thread: usize, site: usize) -> MutexGuard<'_, LoadTally> {
        let tally = self.tallies.get(thread * self.sites.len() + site);
        tally.expect("there is one for each thread and site").lock()
    }

    /// When the run began, on the clock of [`now`]. The first call sets it.
    pub(crate) fn begin(&self) -> u64 {
        *self.begin.get_or_init(now)
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.begin.get().is_some()
    }

    /// The length of the run, in nanoseconds.
    pub(crate) fn length(&self) -> u64 {
        let ends = self.sites.iter().map(|site| site.plan.end());
        ends.max().unwrap_or(0)
    }

    /// The schedule of one thread's calls to an endpoint.
    pub(crate) fn schedule(&self, thread: usize, site: usize) -> Schedule<'_> {
        let of = |number| u64::try_from(number).unwrap_or(u64::MAX);
        self.site(site).plan.schedule(of(thread), of(self.threads))
    }

    /// The number of a thread's next call, which is unique across threads.
    pub(crate) fn number(&self, taken: u64, thread: usize) -> u64 {
        let of = |number| u64::try_from(number).unwrap_or(u64::MAX);
        taken * of(self.threads) + of(thread)
    }

    /// A thread's share of `lines` connections.
    pub(crate) fn share(&self, lines: usize, thread: usize) -> usize {
        lines / self.threads + usize::from(thread < lines % self.threads)
    }

    /// Takes the statistics collected since the previous call.
    pub(crate) fn take_recent(&self) -> RecentTally {
        let mut recent = RecentTally::default();
        for tally in &self.tallies {
            tally.lock().take_recent(&mut recent);
        }
        recent
    }

    /// An endpoint's statistics, summed over all threads.
    pub(crate) fn total(&self, site: usize) -> LoadTally {
        let mut total = LoadTally::new(self.site(site).plan.slices().count());
        for thread in 0..self.threads {
            total.add(&self.tally(thread, site));
        }
        total
    }

    /// Starts all threads.
    pub(crate) fn start(self: &Arc<Self>) -> io::Result<Vec<LoadThread>> {
        let lines = self.sites.iter().map(|site| site.lines_max);
        allow_files(u64::try_from(lines.sum::<usize>()).unwrap_or(u64::MAX));
        let hand = |thread: usize| {
            let run = Arc::clone(self);
            // Build the runtime here: a thread that failed before the barrier would block the
            // others.
            let runtime = Builder::new_current_thread().enable_all().build()?;
            let ended = CancellationToken::new();
            let guard = ended.clone().drop_guard();
            let thread =
                std::thread::Builder::new().name(format!("load-{thread}")).spawn(move || {
                    let _ended = guard;
                    run.work(thread, &runtime)
                })?;
            Ok(LoadThread { thread, ended })
        };
        (0..self.threads).map(hand).collect()
    }

    /// A thread's body. Returns the fraction of the time for which it was busy.
    fn work(self: &Arc<Self>, thread: usize, runtime: &Runtime) -> io::Result<f64> {
        runtime.block_on(async {
            let sites = 0..self.sites.len();
            let crews = sites.map(|site| EndpointWorker::new(Arc::clone(self), thread, site));
            let mut ready: Vec<(Arc<EndpointWorker>, Vec<OpenConnection>, io::Result<Timer>)> =
                Vec::new();
            for crew in crews {
                let open = crew.prepare().await;
                ready.push((crew, open, Timer::new()));
            }
            // Blocking is fine here: this thread has nothing else to do until all are ready.
            self.ready.wait();
            let begun = self.begin();
            let busy = worked();
            let crews = TaskTracker::new();
            let mut working = Vec::new();
            for (crew, open, timer) in ready {
                working.push(crews.spawn(crew.work(open, timer?)));
            }
            for crew in working {
                crew.await.map_err(io::Error::other)??;
            }
            let busy = worked().saturating_sub(busy) as f64;
            Ok(busy / now().saturating_sub(begun).max(1) as f64)
        })
    }
}

impl LoadThread {
    /// Waits until the thread has finished.
    pub(crate) async fn ended(&self) {
        self.ended.cancelled().await;
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.ended.is_cancelled()
    }

    /// Joins the thread, and returns the fraction of the time for which it was busy.
    pub(crate) fn busy(self) -> io::Result<f64> {
        let panicked = |_| io::Error::other("a load generator thread exited early");
        self.thread.join().map_err(panicked)?
    }
}

/// Raises the number of files that this process may open, as far as this user may.
fn allow_files(lines: u64) {
    let files = getrlimit(Resource::Nofile);
    let wanted = lines.saturating_add(OTHER_FILES);
    if files.current.is_some_and(|current| current < wanted) {
        let raised = Rlimit {
            current: Some(files.maximum.map_or(wanted, |maximum| maximum.min(wanted))),
            maximum: files.maximum,
        };
        // If this fails, connections that cannot be opened are counted as faults.
        setrlimit(Resource::Nofile, raised).unwrap_or_default();
    }
}
