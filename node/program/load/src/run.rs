//! Runs one stage of a load test, on threads that start together, each with its own runtime and
//! connections.

use std::io;
use std::sync::{Arc, Barrier, OnceLock};
use std::thread::JoinHandle;

use futures_util::future::try_join_all;
use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;

use crate::clock::{now, worked};
use crate::endpoint::LoadEndpoint;
use crate::fault::ExpectedFaults;
use crate::plan::{LoadPlan, LoadStage};
use crate::stats::{LoadTally, RecentTally};
use crate::worker::{LoadWorker, WorkerShare};

/// The approximate number of files that this process has open besides its connections.
const OTHER_FILES: u64 = 64;

/// What the threads of one stage share.
pub(crate) struct StageRun {
    pub(crate) endpoints: Vec<StageEndpoint>,
    pub(crate) settings: StageSettings,
    begin: OnceLock<u64>,
    ready: Barrier,
    /// Cancelled to stop making calls.
    pub(crate) stop: CancellationToken,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct StageSettings {
    pub(crate) threads: usize,
    /// Connections to each endpoint that are open when the stage begins.
    pub(crate) connections_at_first: usize,
    pub(crate) connections_max: usize,
    pub(crate) expected: ExpectedFaults,
    /// How many calls the run has made to each endpoint before this stage.
    pub(crate) first_number: u64,
}

/// One endpoint in one stage.
pub(crate) struct StageEndpoint {
    pub(crate) endpoint: Arc<LoadEndpoint>,
    pub(crate) plan: LoadPlan,
    /// One for each thread.
    tallies: Vec<Mutex<LoadTally>>,
}

/// A thread that makes calls.
pub(crate) struct LoadThread {
    thread: JoinHandle<io::Result<f64>>,
    ended: CancellationToken,
}

impl StageEndpoint {
    /// The statistics of all threads together.
    pub(crate) fn total(&self) -> LoadTally {
        let mut total = LoadTally::new(self.plan.slices().count());
        self.tallies.iter().for_each(|tally| total.add(&tally.lock()));
        total
    }
}

impl StageRun {
    pub(crate) fn new(
        endpoints: &[Arc<LoadEndpoint>],
        stage: LoadStage,
        settings: StageSettings,
    ) -> Arc<Self> {
        let plans = LoadPlan::of(stage, endpoints.len() as u64);
        let endpoints = endpoints.iter().zip(plans).map(|(endpoint, plan)| {
            let tally = |_| Mutex::new(LoadTally::new(plan.slices().count()));
            let tallies = (0..settings.threads).map(tally).collect();
            StageEndpoint { endpoint: Arc::clone(endpoint), plan, tallies }
        });
        Arc::new(Self {
            endpoints: endpoints.collect(),
            settings,
            begin: OnceLock::new(),
            ready: Barrier::new(settings.threads),
            stop: CancellationToken::new(),
        })
    }

    /// Nanoseconds since all threads were ready. `None` before that.
    pub(crate) fn elapsed(&self) -> Option<u64> {
        self.begin.get().map(|begin| now().saturating_sub(*begin))
    }

    /// The length of the stage, in nanoseconds.
    pub(crate) fn length(&self) -> u64 {
        self.endpoints.iter().map(|endpoint| endpoint.plan.end()).max().unwrap_or(0)
    }

    /// Takes the statistics collected since the previous call.
    pub(crate) fn take_recent(&self) -> RecentTally {
        let mut recent = RecentTally::default();
        for tally in self.endpoints.iter().flat_map(|endpoint| &endpoint.tallies) {
            tally.lock().take_recent(&mut recent);
        }
        recent
    }

    /// Starts all threads.
    pub(crate) fn start(self: &Arc<Self>) -> io::Result<Vec<LoadThread>> {
        allow_files((self.settings.connections_max * self.endpoints.len()) as u64);
        // All runtimes come first: a thread that never reached the barrier would block the others.
        let runtimes = (0..self.settings.threads)
            .map(|_| Builder::new_current_thread().enable_all().build())
            .collect::<io::Result<Vec<Runtime>>>()?;
        let start = |(index, runtime): (usize, Runtime)| {
            let run = Arc::clone(self);
            let ended = CancellationToken::new();
            let guard = ended.clone().drop_guard();
            let thread =
                std::thread::Builder::new().name(format!("load-{index}")).spawn(move || {
                    let _ended = guard;
                    runtime.block_on(run.work(index))
                })?;
            Ok(LoadThread { thread, ended })
        };
        runtimes.into_iter().enumerate().map(start).collect()
    }

    /// A thread's body. It has a worker for each URL of each endpoint. Returns the fraction of the
    /// stage for which the thread was busy.
    async fn work(&self, thread: usize) -> io::Result<f64> {
        let mut workers = Vec::new();
        for StageEndpoint { endpoint, plan, tallies } in &self.endpoints {
            let urls = endpoint.urls.len();
            let tally = tallies.get(thread).expect("there is one for each thread");
            for url in 0..urls {
                let share =
                    WorkerShare { index: thread * urls + url, of: self.settings.threads * urls };
                workers.push(LoadWorker::new(self, endpoint, plan, tally, share));
            }
        }
        let mut connected = Vec::new();
        for worker in &workers {
            connected.push(worker.connect().await);
        }
        // Blocking is fine here: this thread has nothing else to do until all are ready.
        self.ready.wait();
        let begin = *self.begin.get_or_init(now);
        let worked_before = worked();
        let working = workers.iter().zip(connected);
        try_join_all(working.map(|(worker, clients)| worker.work(begin, clients))).await?;
        let busy = worked().saturating_sub(worked_before) as f64;
        Ok(busy / now().saturating_sub(begin).max(1) as f64)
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
fn allow_files(connections: u64) {
    let files = getrlimit(Resource::Nofile);
    // A mock server in this process has the other end of as many connections.
    let wanted = connections.saturating_mul(2).saturating_add(OTHER_FILES);
    if files.current.is_some_and(|current| current < wanted) {
        let raised = Rlimit {
            current: Some(files.maximum.map_or(wanted, |maximum| maximum.min(wanted))),
            maximum: files.maximum,
        };
        // If this fails, connections that cannot be opened are counted as faults.
        setrlimit(Resource::Nofile, raised).unwrap_or_default();
    }
}
