//! Purges the Raft log, to limit both its size and the age of its entries.
//!
//! Size is limited by a purge after each state flush. A quiet node rarely flushes, but entries
//! contain payloads and keys that must not stay on disk after their deletion. So the node also
//! rotates the log at intervals, and first purges everything from before the previous rotation.
//! The interval is short while the log may contain expired payloads or pruned records.

use std::sync::Arc;
use std::time::Duration;

use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use tollbook_audit::Head;
use tollbook_storage::Engine;

use crate::backfill::expired_before;
use crate::fatal::Fatal;
use crate::log_retention::{PurgePlanner, RetainedEntries};
use crate::options::FlushPolicy;
use crate::peers::Peers;
use crate::persister::flush_state;
use crate::state::{SharedState, read_shared_state};
use crate::state_machine::ConsensusCore;
use crate::stats::StatCounters;
use crate::types::TypeConfig;
use crate::workers::Offloader;

/// How often the age of the log is checked. This is also the short interval between rotations.
const AGE_CHECK_EVERY: Duration = Duration::from_secs(5);
/// A member that has been silent for this long does not delay the purge of old entries.
const MEMBER_OFFLINE_AFTER: Duration = Duration::from_secs(10);

/// The task that purges. Its methods return `None` once the node has stopped or failed.
pub(crate) struct LogPurger<E: Engine> {
    pub(crate) raft: ConsensusCore<E>,
    pub(crate) engine: Arc<E>,
    pub(crate) state: SharedState,
    pub(crate) peers: Peers,
    pub(crate) held: RetainedEntries,
    pub(crate) replay: FlushPolicy,
    pub(crate) away: Offloader,
    pub(crate) counters: Arc<StatCounters>,
    pub(crate) fatal: Fatal,
}

/// The latest rotation of the log, or the node's start before the first one.
struct LogRotation {
    at: Instant,
    /// A purge up to this entry deletes all files from before the rotation.
    last_entry: Option<u64>,
    /// The size of the audit log before the rotation.
    records: u64,
    /// The entries of the audit records below this index are known to have left the disk.
    purged_records: u64,
    /// When the next rotation became due.
    due_since: Option<Instant>,
}

impl<E: Engine> LogPurger<E> {
    /// Runs until the node stops. `flushed` reports the flushes that the state machine requests.
    pub(crate) async fn run(self, mut flushed: watch::Receiver<u64>) -> Option<()> {
        let begin = self.engine.log_range().map_or(0, |(first, _)| first);
        let mut line = PurgePlanner::new(self.replay.keep, self.replay.held, begin);
        let mut next_check = Instant::now();
        let mut rotation = LogRotation {
            at: next_check,
            last_entry: None,
            records: 0,
            purged_records: 0,
            due_since: None,
        };
        loop {
            tokio::select! {
                biased;
                () = sleep_until(next_check) => {
                    self.limit_age(&mut rotation).await?;
                    next_check = Instant::now() + self.check_every();
                }
                changed = flushed.changed() => {
                    changed.ok()?;
                    let index = *flushed.borrow_and_update();
                    if let Some(upto) = line.after(index, self.last_unneeded()) {
                        self.request_purge(upto).await?;
                    }
                }
            }
        }
    }

    fn check_every(&self) -> Duration {
        AGE_CHECK_EVERY.min(self.replay.rotate_every)
    }

    /// Purges and rotates when due. Work that cannot be done yet is left to the next check.
    async fn limit_age(&self, rotation: &mut LogRotation) -> Option<()> {
        if rotation.at.elapsed() < self.replay.rotate_every
            && self.deleted_before().await? <= rotation.purged_records
        {
            return Some(());
        }
        let due_since = *rotation.due_since.get_or_insert_with(Instant::now);
        // A new leader may have truncated the log since the rotation.
        let last = self.raft.metrics().borrow_watched().last_log_index;
        if let Some(upto) = rotation.last_entry.min(last) {
            let may_wait = due_since.elapsed() < self.replay.rotate_every;
            if (may_wait && self.online_member_lacks(upto)) || !self.flush_and_purge(upto).await? {
                return Some(());
            }
        }
        let records = read_shared_state(&self.state, |state| state.head().map_or(0, Head::size));
        let engine = Arc::clone(&self.engine);
        let fatal = self.fatal.clone();
        let rotate = move || {
            fatal.check()?;
            engine.rotate_log().map_err(|error| fatal.fail(error))
        };
        self.away.run(rotate).await?.ok()?;
        // A crash here forgets the rotation; the first one after the restart covers its files too.
        *rotation = LogRotation {
            at: Instant::now(),
            last_entry: self.engine.log_range().map(|(_, last)| last),
            records,
            purged_records: rotation.records,
            due_since: None,
        };
        Some(())
    }

    /// The audit records below this index are pruned, or their payloads have expired.
    async fn deleted_before(&self) -> Option<u64> {
        let pruned =
            read_shared_state(&self.state, |s| s.log.pruned().map_or(0, |pruned| pruned.before));
        let engine = Arc::clone(&self.engine);
        let expired = self.away.run(move || expired_before(&*engine)).await?;
        // Expiry reports a mark that cannot be read. Any payload may have expired then.
        Some(pruned.max(expired.unwrap_or(u64::MAX)))
    }

    /// Whether a purge up to `index` would cost a responding member a snapshot, or a second one.
    /// Only the leader knows.
    fn online_member_lacks(&self, index: u64) -> bool {
        let mut online = self.peers.heard();
        online.retain(|_, contact| contact.ago < MEMBER_OFFLINE_AFTER);
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.replication.iter().flatten().any(|(node, matched)| {
            online.contains_key(node) && matched.is_none_or(|matched| matched.index < index)
        })
    }

    /// Returns whether the entries up to `upto` are gone. They stay until their rows are written.
    async fn flush_and_purge(&self, upto: u64) -> Option<bool> {
        let applied = self.raft.metrics().borrow_watched().last_applied;
        if applied.is_none_or(|applied| applied.index < upto) {
            return Some(false);
        }
        // The counter is also 0 before the first flush.
        if self.counters.snapshot().flushed_index < upto.max(1) {
            let engine = Arc::clone(&self.engine);
            let fatal = self.fatal.clone();
            let counters = Arc::clone(&self.counters);
            let flush = move || flush_state(&*engine, &fatal, &counters);
            let flushed = self.away.run(flush).await?.ok()?;
            // The rows of the newest calls are written with the next seal.
            if flushed < Some(upto) {
                return Some(false);
            }
        }
        // A crash here leaves entries that no replay needs; they are purged after the restart.
        self.request_purge(upto).await?;
        // openraft postpones the purge of entries that it is sending.
        let wait = self.raft.wait(Some(self.check_every()));
        let purged = wait.metrics(|m| m.purged.is_some_and(|p| p.index >= upto), "the purge");
        Some(purged.await.is_ok())
    }

    /// The state must be flushed up to `upto`. openraft purges only below a snapshot, so it is
    /// asked for one first; ours costs nothing.
    async fn request_purge(&self, upto: u64) -> Option<()> {
        // A newer snapshot also resumes a purge that this node postponed while it was the leader.
        let applied = self.counters.snapshot().applied_index.max(upto);
        let is_built = |m: &RaftMetrics<TypeConfig>| m.snapshot.is_some_and(|s| s.index >= applied);
        // openraft ignores the trigger while it builds an earlier snapshot, so each is awaited.
        if !is_built(&self.raft.metrics().borrow_watched()) {
            self.raft.trigger().snapshot().await.ok()?;
            let wait = self.raft.wait(None);
            wait.metrics(is_built, "a snapshot").await.ok()?;
        }
        self.raft.trigger().purge_log(upto).await.ok()
    }

    /// The last entry that no peer needs, as far as this node knows. Nothing is retained for a
    /// member that lacks purged entries, because it gets a snapshot.
    fn last_unneeded(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let purged = metrics.purged.map_or(0, |purged| purged.index);
        let members = metrics.replication.iter().flatten();
        let matched = members.filter_map(|(_, matched)| matched.map(|matched| matched.index));
        let matched = matched.filter(|&matched| matched >= purged);
        matched.chain(self.held.lowest()).min()
    }
}
