//! Builds the summaries for call searches in the background, so that the first search is fast too.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tollbook_audit::Head;
use tollbook_evidence::calls::{CallLog, CallsError};

use crate::audit_log::AuditLog;
use crate::background;

const CHECK_EVERY: Duration = Duration::from_secs(30);
/// A search summarises fewer new records than this without a noticeable delay.
const NEW_RECORDS_MIN: u64 = 10_000;

/// Runs until the node stops.
pub async fn keep_up(audit_log: Arc<AuditLog>) {
    let mut last_size = 0;
    let mut last_segment = 0;
    while !audit_log.gateway.health.stops_within(CHECK_EVERY).await {
        let size = audit_log.cluster.read(|state| state.head().map_or(0, Head::size));
        let is_whole = audit_log.cluster.reach().borrow().whole;
        if size < last_size + NEW_RECORDS_MIN || !is_whole || audit_log.gateway.health.is_disk_low()
        {
            continue;
        }
        let audit_log = Arc::clone(&audit_log);
        let summarised = background::run("summaries", move || summarise(&audit_log, last_segment));
        match summarised.await {
            Ok(Ok(segment)) => (last_size, last_segment) = (size, segment),
            Ok(Err(error)) => tracing::debug!(%error, "summaries were not built"),
            Err(error) => tracing::debug!(%error, "summaries were not built"),
        }
    }
}

/// Does not read the replicated state: this thread could wait for a CPU while it holds the lock.
fn summarise(audit_log: &AuditLog, from_segment: u64) -> Result<u64, CallsError> {
    let dir = &audit_log.identity.dir;
    let log = CallLog::open(&dir.log(), Some(dir.call_summaries()))?;
    log.starting_at(from_segment).summarise(&mut |_| {
        if audit_log.gateway.health.stopping.is_cancelled()
            || audit_log.gateway.health.is_disk_low()
        {
            return Err(io::ErrorKind::Interrupted.into());
        }
        Ok(())
    })
}
