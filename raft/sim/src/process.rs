//! A simulated process: a separate runtime, whose clock moves only when the world advances it.
//!
//! Dropping the runtime ends all of the process's tasks, including openraft's, wherever they are
//! suspended. This acts like `kill -9`, and needs no support from the code under test.
//! [`Process::die_after`] stops the process between any two polls.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Builder, RngSeed, Runtime, UnhandledPanic};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use tollbook_raft::WallClock;
use tollbook_state::command::Micros;

use crate::gateway::Gateway;
use crate::rng::Rng;

/// The lifecycle stage of a process. Shared by the process and the world.
#[derive(Debug)]
pub(crate) enum Stage {
    Starting,
    /// It failed to start, with this error.
    Refused(String),
    Serving(Box<Gateway>),
    /// It stopped itself after a failure.
    Failed(String),
    /// It stopped on request.
    Stopped,
}

/// How a process ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProcessEnd {
    /// It stopped on request.
    Asked,
    /// It stopped itself, for this reason.
    Itself(String),
}

/// The world's view of a process's stage. Clones share the stage.
#[derive(Clone, Debug)]
pub(crate) struct StageHandle {
    stage: Arc<Mutex<Stage>>,
    /// The tasks of the process's clients.
    pub(crate) clients: Arc<Mutex<Vec<AbortHandle>>>,
}

impl StageHandle {
    pub(crate) fn new() -> Self {
        Self { stage: Arc::new(Mutex::new(Stage::Starting)), clients: Arc::default() }
    }

    /// Why it ended, if it did.
    pub(crate) fn end(&self) -> Option<ProcessEnd> {
        match &*self.stage.lock() {
            Stage::Starting | Stage::Serving(_) => None,
            Stage::Refused(why) => Some(ProcessEnd::Itself(format!("does not start: {why}"))),
            Stage::Failed(why) => Some(ProcessEnd::Itself(format!("ends itself: {why}"))),
            Stage::Stopped => Some(ProcessEnd::Asked),
        }
    }

    /// Sets the stage, unless the process has already ended.
    pub(crate) fn set(&self, stage: Stage) {
        let mut now = self.stage.lock();
        match &*now {
            Stage::Starting | Stage::Serving(_) => *now = stage,
            Stage::Refused(_) | Stage::Failed(_) | Stage::Stopped => {}
        }
    }

    /// The process's gateway, if it is serving.
    pub(crate) fn gateway(&self) -> Option<Gateway> {
        match &*self.stage.lock() {
            Stage::Serving(gateway) => Some(Gateway::clone(gateway)),
            Stage::Starting | Stage::Refused(_) | Stage::Failed(_) | Stage::Stopped => None,
        }
    }
}

/// Breaks a reference cycle that would leak the process's state: the stage holds the gateway and
/// its node, whose hooks hold the stage.
impl Drop for Process {
    fn drop(&mut self) {
        *self.watch.stage.lock() = Stage::Stopped;
        self.watch.clients.lock().clear();
    }
}

/// A machine's clocks. They outlive its processes.
#[derive(Clone, Debug)]
pub(crate) struct Clocks {
    /// How fast the clocks run relative to the simulation, in parts per million.
    pub(crate) drift_ppm: i64,
    /// The wall clock's offset from the time since the simulation began.
    wall_us: Arc<AtomicI64>,
    /// The machine's time at the beginning of the slice.
    slice_us: Arc<AtomicU64>,
}

impl Clocks {
    pub(crate) fn new(wall_us: i64, drift_ppm: i64) -> Self {
        Self { drift_ppm, wall_us: Arc::new(AtomicI64::new(wall_us)), slice_us: Arc::default() }
    }

    /// Steps the wall clock.
    pub(crate) fn jump(&self, by_us: i64) {
        self.wall_us.fetch_add(by_us, Ordering::Relaxed);
    }

    /// The machine's time, when the simulation's is `world_us`.
    pub(crate) fn local_us(&self, world_us: u64) -> u64 {
        let world = i64::try_from(world_us).unwrap_or(i64::MAX);
        let local = world + world / 1000 * self.drift_ppm / 1000;
        u64::try_from(local).unwrap_or(0)
    }

    /// For [`tollbook_raft::ClusterOptions`].
    pub(crate) fn wall(&self) -> WallClock {
        let clocks = self.clone();
        Arc::new(move || {
            let slice = i64::try_from(clocks.slice_us.load(Ordering::Relaxed)).unwrap_or(i64::MAX);
            let wall = clocks.wall_us.load(Ordering::Relaxed).saturating_add(slice);
            Micros(u64::try_from(wall).unwrap_or(0))
        })
    }
}

/// A running process.
#[derive(Debug)]
pub(crate) struct Process {
    runtime: Runtime,
    clocks: Clocks,
    /// The machine's time at which the process began, and the runtime's instant at that time.
    began_us: u64,
    began: Instant,
    pub(crate) watch: StageHandle,
}

impl Process {
    /// Starts `main` at the simulation's time `world_us`.
    pub(crate) fn start(
        world_us: u64,
        clocks: Clocks,
        rng: &mut Rng,
        watch: StageHandle,
        main: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            // So that a process can be stopped between any two polls.
            .event_interval(1)
            // A panic must end the process, and not go unnoticed.
            .unhandled_panic(UnhandledPanic::ShutdownRuntime)
            .rng_seed(RngSeed::from_bytes(&rng.next().to_le_bytes()))
            .build()
            .expect("a runtime without IO needs nothing of the system");
        let began = runtime.block_on(async { Instant::now() });
        drop(runtime.spawn(main));
        Self { runtime, began_us: clocks.local_us(world_us), clocks, began, watch }
    }

    /// Runs until the simulation's time is `world_us`.
    pub(crate) fn run_until(&self, from_us: u64, world_us: u64) {
        self.set_slice(from_us);
        let until = self.instant(world_us);
        let ran = catch_unwind(AssertUnwindSafe(|| {
            self.runtime.block_on(async { sleep_until(until).await });
        }));
        if ran.is_err() {
            self.watch.set(Stage::Failed("a task panicked".into()));
        }
    }

    /// Resumes a machine that was paused until `world_us`, and advances its clock.
    pub(crate) fn wake_at(&self, world_us: u64) {
        let until = self.instant(world_us);
        self.runtime.block_on(async {
            let now = Instant::now();
            tokio::time::advance(until.saturating_duration_since(now)).await;
        });
    }

    /// Runs the process for this many polls, then kills it.
    pub(crate) fn die_after(self, from_us: u64, polls: u64) {
        self.set_slice(from_us);
        let mut left = polls;
        let polls = poll_fn(|context| {
            if left == 0 {
                return Poll::Ready(());
            }
            left -= 1;
            context.waker().wake_by_ref();
            Poll::Pending
        });
        // Ignore a panic: the process is being killed anyway.
        drop(catch_unwind(AssertUnwindSafe(|| {
            self.runtime.block_on(polls);
        })));
        drop(self);
    }

    /// Spawns a task in the process.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(self.runtime.spawn(task));
    }

    fn set_slice(&self, from_us: u64) {
        let local = self.clocks.local_us(from_us);
        self.clocks.slice_us.store(local, Ordering::Relaxed);
    }

    fn instant(&self, world_us: u64) -> Instant {
        let local = self.clocks.local_us(world_us);
        self.began + Duration::from_micros(local.saturating_sub(self.began_us))
    }
}
