//! Builds the summaries for call searches in the background, so that the first search is fast too.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rustix::process::setpriority_process;
use rustix::thread::gettid;
use tokio::sync::oneshot;

use tollbook_audit::Head;
use tollbook_evidence::calls::{CallLog, CallsError};

use crate::audit_log::Book;

const CHECK_EVERY: Duration = Duration::from_secs(30);
/// A search summarises fewer new records than this without a noticeable delay.
const NEW_RECORDS_MIN: u64 = 10_000;
/// The lowest priority: calls come first.
const NICENESS: i32 = 19;

/// Runs until the node stops.
pub(crate) async fn keep_up(book: Arc<Book>) {
    let (mut last_size, mut last_segment) = (0, 0);
    while !book.gate.health.stops_within(CHECK_EVERY).await {
        let size = book
            .cluster
            .read(|state| state.head().map_or(0, Head::size));
        let is_whole = book.cluster.reach().borrow().whole;
        if size < last_size + NEW_RECORDS_MIN || !is_whole || book.gate.health.is_disk_low() {
            continue;
        }
        // Not a thread of the runtime's pool, since the priority cannot be raised again.
        let (book, (done, result)) = (Arc::clone(&book), oneshot::channel());
        let spawned = thread::Builder::new()
            .name("summaries".into())
            .spawn(move || {
                if let Err(error) = setpriority_process(Some(gettid()), NICENESS) {
                    tracing::debug!(%error, "cannot lower the priority of building summaries");
                }
                let summarised = summarise(&book, last_segment);
                drop(book);
                drop(done.send(summarised));
            });
        match (spawned, result.await) {
            (_, Ok(Ok(segment))) => (last_size, last_segment) = (size, segment),
            (_, Ok(Err(error))) => tracing::debug!(%error, "summaries were not built"),
            (Err(error), _) => tracing::debug!(%error, "summaries were not built"),
            (Ok(_), Err(_panicked)) => return,
        }
    }
}

/// Does not read the replicated state: this thread could wait for a CPU while it holds the lock.
fn summarise(book: &Book, from_segment: u64) -> Result<u64, CallsError> {
    let dir = &book.identity.dir;
    let log = CallLog::open(&dir.log(), Some(dir.call_summaries()))?;
    log.starting_at(from_segment).summarise(&mut |_| {
        if book.gate.health.stopping.is_cancelled() || book.gate.health.is_disk_low() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        Ok(())
    })
}
