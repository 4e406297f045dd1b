//! Shares the reading of the audit log between requests. Backups, `doctor` and reports have permits
//! of their own, so that no number of searches crowds them out.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::web::problem::AdminApiError;

/// Requests that read at one time. Each has a thread and a buffer.
const TURNS: usize = 8;
/// Requests that are open, whether they read or wait, and those of one caller.
const OPEN_MAX: usize = 96;
const OPEN_PER_CALLER_MAX: usize = 16;
/// Backups that read a chunk at one time, and likewise diagnoses.
const OWN_TURNS: usize = 4;

#[derive(Debug)]
pub(crate) struct LogReaders {
    turns: Arc<Semaphore>,
    open: Mutex<HashMap<String, usize>>,
    pub(crate) backups: Semaphore,
    pub(crate) diagnoses: Semaphore,
    /// A report's memory grows with the number of grants, so only one is made at a time.
    pub(crate) report: Arc<Semaphore>,
}

/// An open request to read the audit log.
#[derive(Debug)]
pub(crate) struct OpenRead {
    readers: Arc<LogReaders>,
    caller: String,
}

impl LogReaders {
    pub(crate) fn new() -> Self {
        Self {
            turns: Arc::new(Semaphore::new(TURNS)),
            open: Mutex::default(),
            backups: Semaphore::new(OWN_TURNS),
            diagnoses: Semaphore::new(OWN_TURNS),
            report: Arc::new(Semaphore::new(1)),
        }
    }

    pub(crate) fn open(self: &Arc<Self>, caller: &str) -> Result<OpenRead, AdminApiError> {
        let mut open = self.open.lock();
        if open.values().sum::<usize>() >= OPEN_MAX
            || open.get(caller) >= Some(&OPEN_PER_CALLER_MAX)
        {
            return Err(AdminApiError::ReadersBusy);
        }
        *open.entry(caller.to_owned()).or_default() += 1;
        drop(open);
        Ok(OpenRead { readers: Arc::clone(self), caller: caller.to_owned() })
    }
}

impl OpenRead {
    /// Waits behind the requests that have asked earlier. Hold it only while reading.
    pub(crate) async fn turn(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.readers.turns).acquire_owned().await.ok()
    }
}

impl Drop for OpenRead {
    fn drop(&mut self) {
        let mut open = self.readers.open.lock();
        if let Some(count) = open.get_mut(&self.caller) {
            *count -= 1;
        }
        open.retain(|_, count| *count > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_caller_leaves_room_for_others_and_an_ended_request_leaves_nothing() {
        let readers = Arc::new(LogReaders::new());
        let own = Vec::from_iter(std::iter::from_fn(|| readers.open("rita").ok()));
        assert_eq!(own.len(), OPEN_PER_CALLER_MAX);
        let others = Vec::from_iter((0..).map_while(|at: u32| readers.open(&at.to_string()).ok()));
        assert_eq!(own.len() + others.len(), OPEN_MAX);
        drop((own, others));
        assert!(readers.open.lock().is_empty());
    }
}
