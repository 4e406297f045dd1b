//! Waits for the disk without stopping the async tasks of the calling thread.
//!
//! The consensus thread calls the engine directly, because nearly all writes only reach the page
//! cache. A few need a sync, or a lock that is held during one, and a stalled disk makes those take
//! seconds. Every such wait goes through this module, which first hands the thread's other tasks
//! to another thread. Health checks, rejections and timeouts therefore continue.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::{Handle, RuntimeFlavor};

/// A lock that is held for longer than this is probably held during a sync. Shorter waits are
/// cheaper than handing the tasks over.
const BRIEF_WAIT: Duration = Duration::from_millis(2);

/// Runs `work`, which may wait for the disk.
pub(crate) fn wait_for_disk<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        // A storage thread, a command-line tool or the simulator.
        Ok(_) | Err(_) => work(),
    }
}

/// A mutex whose holder may wait for the disk.
#[derive(Debug, Default)]
pub(crate) struct DiskMutex<T>(Mutex<T>);

impl<T> DiskMutex<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        let locked = self.0.try_lock_for(BRIEF_WAIT);
        locked.unwrap_or_else(|| wait_for_disk(|| self.0.lock()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use tokio::runtime::{Builder, Runtime};

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(30);

    /// Runs `blocked` on a runtime with one worker, and returns once a later task has run there.
    fn another_task_runs_during(blocked: impl FnOnce() + Send + 'static) -> Runtime {
        let runtime = Builder::new_multi_thread().worker_threads(1).build();
        let runtime = runtime.unwrap();
        let (ran, has_run) = mpsc::channel();
        let handle = runtime.handle().clone();
        runtime.spawn(async move {
            handle.spawn(async move { ran.send(()) });
            blocked();
        });
        has_run.recv_timeout(PATIENCE).unwrap();
        runtime
    }

    #[test]
    fn other_tasks_run_while_one_waits_for_the_disk() {
        let (finish, stalled) = mpsc::channel::<()>();
        let _runtime = another_task_runs_during(move || {
            wait_for_disk(|| stalled.recv_timeout(2 * PATIENCE)).unwrap();
        });
        finish.send(()).unwrap();
    }

    #[test]
    fn other_tasks_run_while_one_waits_for_a_lock() {
        let mutex = Arc::new(DiskMutex::new(()));
        let held = mutex.lock();
        let waiting = Arc::clone(&mutex);
        let _runtime = another_task_runs_during(move || drop(waiting.lock()));
        drop(held);
    }
}
