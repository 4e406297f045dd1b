//! Background deletion of audit log files while the node runs: records that the cluster has pruned,
//! most checkpoints of earlier days, and unused tiles.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tollbook_audit::Head;
use tollbook_audit::dir::{self, DeletedFiles, PruneError};
use tollbook_base::clock::Moment;
use tollbook_evidence::calls::remove_pruned_summaries;
use tollbook_state::State;

use crate::audit_log::{AuditLog, retention};

/// How often to check for files to delete.
const PRUNE_CHECK_EVERY: Duration = Duration::from_secs(1);
/// Old checkpoints are thinned out once in this many checks, which is hourly.
const LOOKS_PER_THINNING: u64 = 3600;
/// The number of tiles to delete per check.
const TILES_AT_ONCE: usize = 1000;

/// Runs until the node stops. The steps are sequential, because pruning writes some of the tiles
/// that are removed here.
pub async fn run_pruning(audit_log: Arc<AuditLog>) {
    let mut done = PruneProgress::default();
    for look in 0_u64.. {
        if let Some(before) = allowed(&audit_log, &mut done)
            && is_archived(&audit_log, before, &mut done).await
        {
            prune(&audit_log, before, &mut done).await;
        }
        if look.is_multiple_of(LOOKS_PER_THINNING) {
            thin_checkpoints(&audit_log).await;
        }
        if !done.tiles {
            done.tiles = remove_tiles(&audit_log).await;
        }
        if audit_log.gateway.health.stops_within(PRUNE_CHECK_EVERY).await {
            return;
        }
    }
}

/// Work that is already done, so that it is not repeated.
#[derive(Default)]
struct PruneProgress {
    /// Records below this index have been deleted.
    pruned: u64,
    /// The pruning boundary, and the log size when it was first seen, which includes the pruning
    /// record.
    told: (u64, u64),
    /// The boundary for which a failure has already been logged.
    warned: u64,
    /// Whether all redundant lowest-level tiles are deleted. Only those of pruned records remain.
    tiles: bool,
    /// When to try again after archiving has failed.
    archive_at: Option<Moment>,
}

/// Returns the index of the first retained record, if the boundary has advanced and a signed
/// checkpoint covers the pruning record. Without that checkpoint, the log would appear truncated.
fn allowed(audit_log: &AuditLog, done: &mut PruneProgress) -> Option<u64> {
    let told = |state: &State| {
        let before = state.log.pruned().map(|pruned| pruned.before);
        before.zip(state.head().map(Head::size))
    };
    let (before, size) = audit_log.cluster.read(told)?;
    if before <= done.pruned || !audit_log.cluster.reach().borrow().whole {
        return None;
    }
    if done.told.0 < before {
        done.told = (before, size);
    }
    (*audit_log.signed.borrow() >= done.told.1).then_some(before)
}

/// A node with an archive deletes only segments that are in it.
async fn is_archived(audit_log: &AuditLog, before: u64, done: &mut PruneProgress) -> bool {
    let clock = audit_log.identity.clock;
    if done.archive_at.is_some_and(|at| clock.moment() < at) {
        return false;
    }
    let Err(error) = retention::archive(audit_log, before).await else {
        return true;
    };
    done.archive_at = Some(clock.moment().after(retention::RETRY_PRUNING_AFTER));
    if !audit_log.gateway.health.stopping.is_cancelled() {
        let error = &error as &dyn std::error::Error;
        tracing::warn!(error, "cannot archive pruned segments, so this node retains them");
    }
    false
}

async fn prune(audit_log: &AuditLog, before: u64, done: &mut PruneProgress) {
    let log = audit_log.identity.dir.log();
    let old = audit_log.cluster.old_segments();
    let stopping = audit_log.gateway.health.stopping.clone();
    let summaries = audit_log.identity.dir.call_summaries();
    let _one_at_a_time = audit_log.deleting.lock().await;
    let pruned = tokio::task::spawn_blocking(move || {
        remove_pruned_summaries(&summaries, before);
        if dir::segments(&log).map_err(PruneError::Io)?.first() >= Some(&before) {
            return Ok(DeletedFiles::default());
        }
        // Otherwise the next start would recreate the deleted segments from the Raft log.
        old.settle().map_err(PruneError::Io)?;
        dir::prune(&log, before, |next| {
            if stopping.is_cancelled() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            old.forget(next)
        })
    });
    match pruned.await {
        Ok(Ok(DeletedFiles { segments, bytes })) => {
            done.pruned = before;
            if segments > 0 {
                tracing::info!(segments, bytes, before, "deleted old audit log segments");
            }
        }
        // Pruning resumes at the next start.
        _ if audit_log.gateway.health.stopping.is_cancelled() => {}
        Ok(Err(error)) if done.warned != before => {
            done.warned = before;
            let error = &error as &dyn std::error::Error;
            tracing::warn!(error, "cannot prune the audit log yet; retrying");
        }
        Ok(Err(_)) => {}
        Err(error) => tracing::error!(%error, "cannot prune the audit log"),
    }
}

async fn thin_checkpoints(audit_log: &AuditLog) {
    let log = audit_log.identity.dir.log();
    let now = audit_log.identity.clock.wall();
    let stopping = audit_log.gateway.health.stopping.clone();
    let thin = move || dir::thin_checkpoints(&log, now, || !stopping.is_cancelled());
    match tokio::task::spawn_blocking(thin).await {
        Ok(Ok(0)) => {}
        Ok(Ok(removed)) => tracing::debug!(removed, "thinned out old checkpoints"),
        Ok(Err(error)) => tracing::warn!(%error, "cannot thin out old checkpoints"),
        Err(error) => tracing::error!(%error, "cannot thin out old checkpoints"),
    }
}

/// Removes a batch of unused tiles. Returns true if no further attempt is needed.
async fn remove_tiles(audit_log: &AuditLog) -> bool {
    let log = audit_log.identity.dir.log();
    let _one_at_a_time = audit_log.deleting.lock().await;
    let remove = move || dir::remove_lowest_tiles(&log, TILES_AT_ONCE);
    match tokio::task::spawn_blocking(remove).await {
        Ok(Ok(removed)) => removed == 0,
        Ok(Err(error)) => {
            tracing::warn!(%error, "cannot delete unused tiles; they remain until the next start");
            true
        }
        Err(_panicked) => true,
    }
}
