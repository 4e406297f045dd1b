//! Deletes payloads at the end of their retention period, and those of pruned records.
//!
//! Each node does this for itself, from the replicated setting. It first marks the payloads as
//! expired, so that readers and repair know why they are gone. It deletes a file once no retained
//! record refers to it. The mark also makes consensus purge the copies in the Raft log.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tollbook_audit::Head;
use tollbook_audit::dir::LogFolder;
use tollbook_audit::payload::{
    NeededFile, expired_before, first_needed_file, first_record_since, payload_files,
};
use tollbook_base::clock::Moment;
use tollbook_raft::Payloads;
use tollbook_state::command::Micros;
use tollbook_state::{PayloadFile, State};

use crate::audit_log::AuditLog;

/// How often the setting is read.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The longest time between two searches for expired payloads.
const SEARCH_EVERY_MAX: Duration = Duration::from_mins(1);

/// A consistent snapshot of the state that a search needs.
#[derive(Clone, Copy)]
struct ExpiryInputs {
    log_time: Micros,
    size: u64,
    pruned: u64,
    retention: Duration,
    /// A legal hold retains the payloads from this time on.
    held_from: Option<Micros>,
    open: PayloadFile,
}

impl ExpiryInputs {
    /// `None` before the first payload.
    fn of(state: &State, at_least: Duration) -> Option<Self> {
        Some(Self {
            log_time: state.now(),
            size: state.head().map_or(0, Head::size),
            pruned: state.log.pruned().map_or(0, |pruned| pruned.before),
            retention: Duration::from_micros(state.capture().retention_us).max(at_least),
            held_from: state.legal_holds.earliest().map(|(_, from)| from),
            open: state.log.payload_file()?,
        })
    }
}

/// Runs until the node stops. `at_least` is this node's own minimum retention.
pub async fn delete_expired(audit_log: Arc<AuditLog>, at_least: Duration) {
    let clock = &audit_log.identity.clock;
    let since = |then: Moment| Duration::from_micros(clock.moment().micros_since(then));
    let mut log_time = (Micros(0), clock.moment());
    let mut searched: Option<(Moment, (u64, Duration))> = None;
    let mut needed = None;
    let mut has_warned = false;
    while !audit_log.gateway.health.stops_within(CHECK_EVERY).await {
        let Some(inputs) = audit_log.cluster.read(|state| ExpiryInputs::of(state, at_least)) else {
            continue;
        };
        // Idle time does not count without a quorum, because this node may have missed a legal
        // hold.
        if log_time.0 != inputs.log_time || !audit_log.gateway.health.has_quorum() {
            log_time = (inputs.log_time, clock.moment());
        }
        let terms = (inputs.pruned, inputs.retention);
        let pause = (inputs.retention / 4).min(SEARCH_EVERY_MAX);
        if searched.is_some_and(|(at, then)| then == terms && since(at) < pause) {
            continue;
        }
        searched = Some((clock.moment(), terms));
        let cutoff = cutoff(&inputs, since(log_time.1), clock.wall());
        let log = audit_log.whole_log();
        let payloads = audit_log.cluster.payloads().clone();
        let search = move || expire(&log, &payloads, &inputs, cutoff, needed);
        let found = tokio::task::spawn_blocking(search).await;
        match found.unwrap_or_else(|panicked| Err(panicked.into())) {
            Ok(found) => (needed, has_warned) = (found, false),
            Err(error) if !has_warned && !audit_log.gateway.health.stopping.is_cancelled() => {
                has_warned = true;
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, "cannot delete expired payloads; retrying");
            }
            Err(_) => {}
        }
    }
}

/// Payloads from before this time have expired. The audit log's clock stands still while the
/// cluster is idle, so the idle time is added. The wall clock only limits the result: a wrong
/// wall clock on one node must not delete payloads early.
fn cutoff(inputs: &ExpiryInputs, idle: Duration, wall: Micros) -> Micros {
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let now = inputs.log_time.0.saturating_add(micros(idle)).min(wall.0);
    let expired = Micros(now.saturating_sub(micros(inputs.retention)));
    inputs.held_from.map_or(expired, |from| from.min(expired))
}

/// Marks expired payloads and deletes their files. `known` is the result of the previous call,
/// which can save a search.
fn expire(
    log: &LogFolder,
    payloads: &Payloads,
    inputs: &ExpiryInputs,
    cutoff: Micros,
    known: Option<NeededFile>,
) -> io::Result<Option<NeededFile>> {
    let first = first_record_since(log, cutoff, inputs.size)?;
    let first = first.max(inputs.pruned).max(expired_before(log));
    // On a full disk the mark cannot be written, and deleting files is what makes room.
    let marked = payloads.expire(first);
    // A crash here leaves expired files; they are deleted after the next start.
    let files = payload_files(log)?;
    let needed = match known.filter(|known| first < known.record) {
        _ if files.first().is_none_or(|oldest| *oldest >= first) => None,
        Some(known) => Some(known),
        None => first_needed_file(log, first, inputs.size)?,
    };
    let mut deleted = 0_u64;
    let below = needed.map_or(0, |needed| needed.file);
    for file in files.into_iter().take_while(|file| *file < below) {
        // The open file may have received a payload since the state was read.
        let open = Some(inputs.open).filter(|open| open.file == file);
        let bytes_max = open.map_or(u64::MAX, |open| open.bytes);
        deleted += u64::from(payloads.remove(file, bytes_max)?);
    }
    if deleted > 0 {
        tracing::info!(files = deleted, before = first, "deleted expired payloads");
    }
    marked.map(|()| needed)
}

#[cfg(test)]
mod tests {
    use super::{Duration, ExpiryInputs, Micros, PayloadFile, cutoff};

    #[test]
    fn idle_time_counts_but_a_wall_clock_that_is_ahead_does_not() {
        let inputs = ExpiryInputs {
            log_time: Micros(1000),
            size: 1,
            pruned: 0,
            retention: Duration::from_micros(300),
            held_from: None,
            open: PayloadFile { file: 0, bytes: 1, began: Micros(0) },
        };
        let idle = Duration::from_micros(50);
        assert_eq!(cutoff(&inputs, idle, Micros(u64::MAX)), Micros(750));
        assert_eq!(cutoff(&inputs, idle, Micros(1020)), Micros(720));
        assert_eq!(cutoff(&inputs, idle, Micros(5)), Micros(0));
        let held = ExpiryInputs { held_from: Some(Micros(100)), ..inputs };
        assert_eq!(cutoff(&held, idle, Micros(u64::MAX)), Micros(100));
    }
}
