//! Runs storage work on dedicated threads, or as async tasks if the engine does not block.

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;

use tokio::runtime::{Builder, Handle};
use tokio_util::task::TaskTracker;

use crate::error::StartError;
use crate::fatal::{Fatal, FatalFailure};

/// Runs work that would block consensus: on blocking threads, or inline and in tasks if the engine
/// never blocks. Clones share their tasks.
#[derive(Clone, Debug)]
pub(crate) struct Offloader {
    tasks: TaskTracker,
    /// The runtime whose blocking threads do the work.
    threads: Option<Handle>,
}

impl Offloader {
    /// Runs `work` and returns its result, or `None` if it panicked.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        match &self.threads {
            Some(threads) => self.tasks.spawn_blocking_on(work, threads).await.ok(),
            None => Some(work()),
        }
    }

    /// Like [`Self::run`] if `is_large`. Otherwise runs `work` on the calling thread.
    pub(crate) async fn run_if<T: Send + 'static>(
        &self,
        is_large: bool,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        if is_large { self.run(work).await } else { catch_unwind(AssertUnwindSafe(work)).ok() }
    }

    /// Spawns a task that sometimes blocks. Shutdown waits for it.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if self.threads.is_some() {
            let runtime = Handle::current();
            drop(self.tasks.spawn_blocking(move || runtime.block_on(task)));
        } else {
            drop(self.tasks.spawn(task));
        }
    }
}

/// A node's background threads and tasks.
pub(crate) struct Workers {
    tasks: TaskTracker,
    threads: Option<Vec<thread::JoinHandle<()>>>,
    storage: Option<Handle>,
}

impl Workers {
    /// For simulations, where the engine never blocks.
    pub(crate) fn as_tasks() -> Self {
        Self { tasks: TaskTracker::new(), threads: None, storage: None }
    }

    #[cfg(feature = "rocksdb")]
    pub(crate) fn on_threads(storage: Handle) -> Self {
        Self { tasks: TaskTracker::new(), threads: Some(Vec::new()), storage: Some(storage) }
    }

    /// A handle for offloading work while the node runs.
    pub(crate) fn away(&self) -> Offloader {
        Offloader { tasks: self.tasks.clone(), threads: self.storage.clone() }
    }

    /// The tracker of the tasks that a graceful shutdown waits for.
    pub(crate) fn tasks(&self) -> TaskTracker {
        self.tasks.clone()
    }

    /// Runs `work` in the background. A panic is fatal to the node, because other tasks wait on it.
    pub(crate) fn run(
        &mut self,
        name: &'static str,
        fatal: &Fatal,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), StartError> {
        let Some(threads) = &mut self.threads else {
            drop(self.tasks.spawn(work));
            return Ok(());
        };
        let fatal = fatal.clone();
        threads.push(spawn(name, move || {
            let run =
                || Builder::new_current_thread().enable_time().build().map(|on| on.block_on(work));
            match catch_unwind(AssertUnwindSafe(run)) {
                Ok(Ok(())) => {}
                Ok(Err(_)) | Err(_) => drop(fatal.fail(FatalFailure::Thread { name })),
            }
        })?);
        Ok(())
    }

    /// Waits for the threads.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn join(self) {
        for thread in self.threads.into_iter().flatten() {
            if thread.join().is_err() {
                tracing::error!("a storage thread panicked");
            }
        }
    }
}

/// The runtime on which consensus and batching run, and small entries are applied.
///
/// It has one worker, which saves cross-thread wake-ups. It is of the multi-threaded kind so that
/// another thread can take over while a task waits for the disk.
#[cfg(feature = "rocksdb")]
pub(crate) fn consensus_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = Builder::new_multi_thread();
    let builder = builder.worker_threads(1).thread_name("raft");
    builder.enable_all().build()
}

/// A runtime that only lends its blocking threads, so that profiles tell them from consensus.
#[cfg(feature = "rocksdb")]
pub(crate) fn storage_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    Builder::new_current_thread().thread_name("raft-store").build()
}

pub(crate) fn spawn(
    name: &'static str,
    work: impl FnOnce() + Send + 'static,
) -> Result<thread::JoinHandle<()>, StartError> {
    thread::Builder::new()
        .name(name.into())
        .spawn(work)
        .map_err(|source| StartError::Thread { source })
}
