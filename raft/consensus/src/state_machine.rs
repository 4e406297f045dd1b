//! openraft's state machine: has each entry applied, notifies its waiters, and builds and installs
//! snapshots. Normal operation and recovery use the same path.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftStateMachine};
use tokio::sync::watch;

use tollbook_state::codec::decode_place;
use tollbook_state::command::BatchId;
use tollbook_state::{Changed, Effects, LoadError, State, StateLoader};
use tollbook_storage::Engine;

use crate::apply_entry::{DecodedEntry, EntryApplier};
use crate::backfill::{self, head_place};
use crate::change_feed::ChangePublisher;
use crate::codec::{self, AppliedMark};
use crate::error::StartError;
use crate::fatal::{Fatal, FatalFailure};
use crate::limits::{OFFLOADED_APPLY_BYTES, SYNC_SEGMENTS_BYTES};
use crate::log_retention::RetainedEntries;
use crate::options::{FlushPolicy, FrameHook};
use crate::payloads::SnapshotCount;
use crate::persist_requests::{PendingSeal, PersistRequests};
use crate::snapshot::{
    Snapshot, SnapshotBuilder, SnapshotContent, StagedSnapshot, StateCopy, is_at,
};
use crate::state::{LockedState, Progress, SharedState};
use crate::stats::StatCounters;
use crate::stored_state::memory_pages;
use crate::tile_roots::RecentTileRoots;
use crate::types::{
    EntryApplied, EntryPayload, LogEntry, LogId, SnapshotMeta, StoredMembership, TypeConfig,
};
use crate::waiters::Waiters;
use crate::workers::Offloader;

/// The state machine's notification channels and dependencies.
pub(crate) struct StateMachineOutputs {
    pub(crate) waiters: Waiters,
    pub(crate) progress: watch::Sender<Progress>,
    /// Separate from `progress`, so that watchers of changes are not woken by every call.
    pub(crate) changes: ChangePublisher,
    pub(crate) wanted: watch::Sender<PersistRequests>,
    pub(crate) on_frames: Option<FrameHook>,
    pub(crate) tile_roots: RecentTileRoots,
    pub(crate) replay: FlushPolicy,
    pub(crate) away: Offloader,
    pub(crate) held: RetainedEntries,
    pub(crate) counters: Arc<StatCounters>,
    pub(crate) fatal: Fatal,
}

/// The openraft instance for an engine's state machine.
pub(crate) type ConsensusCore<E> = openraft::Raft<TypeConfig, StateMachine<E>>;

/// The replicated state on an engine.
pub(crate) struct StateMachine<E> {
    engine: Arc<E>,
    state: SharedState,
    /// The last applied entry. `None` before the first one.
    mark: Option<Arc<AppliedMark>>,
    /// The last entry that has written its rows. A flush or a snapshot has the state of that entry.
    stored_index: u64,
    applier: Arc<EntryApplier<E>>,
    /// Whether openraft has built or installed a snapshot.
    snapshot: bool,
    installed: SnapshotCount,
    outlets: StateMachineOutputs,
    unflushed: Unflushed,
}

/// The work since the last flush or sync was requested.
#[derive(Default)]
struct Unflushed {
    bytes: u64,
    entries: u64,
    frame_bytes: u64,
}

impl<E: Engine> StateMachine<E> {
    /// Loads the stored state from the engine.
    pub(crate) fn open(engine: Arc<E>, outlets: StateMachineOutputs) -> Result<Self, StartError> {
        let applied = engine.applied().map_err(FatalFailure::from)?;
        let mark = applied
            .map(|applied| codec::decode_mark(&applied.mark))
            .transpose()
            .map_err(FatalFailure::from)?;
        let state = load(mark.as_ref(), &*engine)?;
        backfill::resolve_staged_head(&*engine, state.head()).map_err(FatalFailure::from)?;
        if let Some(mark) = &mark {
            outlets.counters.flushed(mark.applied.index);
        }
        let state = Arc::new(LockedState::new(state));
        let unflushed = Unflushed::default();
        let applier = Arc::new(EntryApplier {
            engine: Arc::clone(&engine),
            state: Arc::clone(&state),
            counters: Arc::clone(&outlets.counters),
            fatal: outlets.fatal.clone(),
        });
        Ok(Self {
            engine,
            state,
            stored_index: mark.as_ref().map_or(0, |mark| mark.applied.index),
            mark: mark.map(Arc::new),
            applier,
            snapshot: false,
            installed: SnapshotCount::default(),
            outlets,
            unflushed,
        })
    }

    pub(crate) fn state(&self) -> SharedState {
        Arc::clone(&self.state)
    }

    pub(crate) fn installed_snapshots(&self) -> SnapshotCount {
        Arc::clone(&self.installed)
    }

    /// `None` after a panic, which would otherwise leave openraft and all waiting callers without a
    /// response.
    async fn apply_entry(&mut self, entry: LogEntry) -> Option<io::Result<()>> {
        let place = place_of(&entry.payload);
        let logged = codec::payload_bytes(&entry);
        let index = entry.log_id.index;
        let mark = self.advance(&entry);
        let applier = Arc::clone(&self.applier);
        let batch = place.and_then(|place| self.outlets.waiters.take_proposed(place));
        let mut decoded = DecodedEntry { place, batch };
        let is_large = logged >= OFFLOADED_APPLY_BYTES;
        if !is_large {
            decoded.decode(&entry);
        }
        let may_take_long = is_large || !decoded.is_brief(&self.state);
        let apply = move || applier.apply(&entry, decoded, &mark);
        let applied = self.outlets.away.run_if(may_take_long, apply).await?;
        // Waiters are notified on this thread, where many of them run.
        let notify = |(effects, frame_bytes)| {
            self.count(index, logged, &effects, frame_bytes);
            self.tell(index, place, effects);
        };
        catch_unwind(AssertUnwindSafe(|| applied.map(notify))).ok()
    }

    fn advance(&mut self, entry: &LogEntry) -> Arc<AppliedMark> {
        let applied = entry.log_id;
        let shared = self.mark.get_or_insert_with(|| {
            Arc::new(AppliedMark { applied, membership: StoredMembership::default() })
        });
        // The previous entry has released its handle, so this copies nothing.
        let mark = Arc::make_mut(shared);
        mark.applied = applied;
        if let EntryPayload::Membership(membership) = &entry.payload {
            mark.membership = StoredMembership::new(Some(applied), membership.clone());
        }
        Arc::clone(shared)
    }

    /// Counts the entry's writes, and requests a flush, a sync or a seal when one is due.
    fn count(&mut self, index: u64, logged: usize, effects: &Effects, frame_bytes: u64) {
        let rows = effects.writes.iter();
        let rows = rows.map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len));
        let unflushed = &mut self.unflushed;
        unflushed.bytes += (rows.sum::<usize>() + logged) as u64 + frame_bytes;
        unflushed.entries += 1;
        unflushed.frame_bytes += frame_bytes;
        let replay = self.outlets.replay;
        let is_stored = !effects.writes.is_empty();
        if is_stored {
            self.stored_index = index;
        }
        let is_due = unflushed.bytes > replay.bytes || unflushed.entries > replay.entries;
        let flush = is_stored && is_due;
        let sync = unflushed.frame_bytes > SYNC_SEGMENTS_BYTES;
        let seal = effects.sealed.clone().map(|sealed| PendingSeal { index, sealed });
        if flush {
            *unflushed = Unflushed::default();
        }
        if sync {
            unflushed.frame_bytes = 0;
        }
        if flush || sync || seal.is_some() {
            self.outlets.wanted.send_modify(|wanted| wanted.add(flush, sync, seal));
        }
    }

    fn tell(&self, index: u64, place: Option<BatchId>, effects: Effects) {
        let StateMachineOutputs { waiters, progress, changes, on_frames, counters, .. } =
            &self.outlets;
        counters.applied(index);
        self.outlets.tile_roots.add(&effects.frames);
        if let Some(on_frames) = on_frames
            && !effects.frames.is_empty()
        {
            on_frames(index, &effects.frames);
        }
        progress.send_replace(Progress { index });
        if !effects.changed.is_empty() {
            changes.publish(effects.changed);
        }
        match (effects.receipts, place) {
            (Some(receipts), _) => waiters.deliver(receipts),
            (None, Some(place)) => waiters.give_up(place),
            (None, None) => {}
        }
    }

    fn failed(&self, failure: impl Into<FatalFailure>) -> io::Error {
        self.outlets.fatal.fail(failure)
    }

    /// Stages the image if necessary, which is the case for a copy that bypassed the network.
    async fn staged(&self, image: SnapshotContent) -> io::Result<StagedSnapshot> {
        match image {
            SnapshotContent::Staged(staged) => Ok(*staged),
            SnapshotContent::Copy(copy) => {
                let pieces = copy.pieces().await;
                let pieces = pieces.ok_or_else(|| io::Error::other("the copy ended"))?;
                let engine = Arc::clone(&self.engine);
                let staged = self.outlets.away.run(move || StagedSnapshot::new(&*engine, pieces));
                let staged = staged.await;
                let staged = staged.ok_or_else(|| io::Error::other("the copy was not read"))?;
                staged.map_err(io::Error::other)
            }
            SnapshotContent::Later => Err(io::Error::other("a snapshot without content")),
        }
    }

    fn snapshot_meta(&self) -> SnapshotMeta {
        self.mark.as_ref().map_or_else(SnapshotMeta::default, |mark| SnapshotMeta {
            last_log_id: Some(mark.applied),
            last_membership: mark.membership.clone(),
        })
    }
}

impl<E: Engine> RaftStateMachine<TypeConfig> for StateMachine<E> {
    type SnapshotData = SnapshotContent;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let SnapshotMeta { last_log_id, last_membership } = self.snapshot_meta();
        Ok((last_log_id, last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let index = entry.log_id.index;
            let applied = self.apply_entry(entry).await;
            applied.unwrap_or_else(|| Err(self.failed(FatalFailure::Apply { index })))?;
            // Respond after the receipts are delivered: the proposer stops waiting on this
            // response.
            if let Some(responder) = responder {
                responder.send(EntryApplied);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.snapshot = true;
        SnapshotBuilder { meta: self.snapshot_meta() }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        image: SnapshotContent,
    ) -> Result<(), io::Error> {
        self.outlets.fatal.check()?;
        let StagedSnapshot { mark, state, ticket } = self.staged(image).await?;
        if meta.last_log_id != Some(mark.applied) {
            return Err(io::Error::other("the snapshot's content does not match its log position"));
        }
        // The caller must have fetched the open segment. Check that before anything is changed.
        let here = state
            .head()
            .map_or(Ok(true), |head| backfill::is_here(&*self.engine, &head_place(head)));
        if !here.map_err(|error| self.failed(error))? {
            return Err(io::Error::other(
                "the start of the open segment was not received before the snapshot",
            ));
        }
        let versions = (self.state.read().version(), state.version());
        self.applier.reach(versions, mark.applied.index)?;
        let engine = Arc::clone(&self.engine);
        let away = self.outlets.away.clone();
        let adopted = away.run(move || engine.adopt_state(ticket)).await;
        let adopted = adopted.ok_or_else(|| io::Error::other("the state was not replaced"))?;
        adopted.map_err(|error| self.failed(error))?;
        // A crash here leaves the new state with its open segment still staged. The next start
        // adopts the segment, and openraft then purges the Raft log up to the snapshot.
        backfill::resolve_staged_head(&*self.engine, state.head())
            .map_err(|error| self.failed(error))?;
        let old = {
            let mut shared = self.state.write();
            self.installed.fetch_add(1, Ordering::Relaxed);
            self.state.note_replaced(state.now());
            std::mem::replace(&mut *shared, state)
        };
        // Dropping millions of rows is slow, so do it off this thread.
        away.spawn(async move { drop(old) });
        self.outlets.counters.applied(mark.applied.index);
        let index = mark.applied.index;
        self.outlets.progress.send_replace(Progress { index });
        self.outlets.changes.publish(Changed::all());
        self.stored_index = index;
        self.mark = Some(Arc::new(mark));
        self.snapshot = true;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        if self.mark.is_none() || !self.snapshot {
            return Ok(None);
        }
        let StateMachineOutputs { away, fatal, held, .. } = &self.outlets;
        // No later entry is purged, because a purge follows a flush of the stored state.
        let hold = held.behind(self.stored_index);
        let (copy, copied) = StateCopy::begin(&self.engine, away, fatal, hold).await?;
        assert_eq!(copied.applied.index, self.stored_index, "nothing is applied meanwhile");
        let meta =
            SnapshotMeta { last_log_id: Some(copied.applied), last_membership: copied.membership };
        Ok(Some(Snapshot { meta, snapshot: SnapshotContent::Copy(copy) }))
    }
}

/// Loads the stored state, which must match the mark.
pub(crate) fn load(mark: Option<&AppliedMark>, engine: &impl Engine) -> Result<State, StartError> {
    let unreadable = |source: LoadError| StartError::Load { source: Box::new(source) };
    let view = engine.view().map_err(FatalFailure::from)?;
    let mut loader = StateLoader::default();
    for page in memory_pages(&*view) {
        for (key, value) in page.map_err(FatalFailure::from)? {
            loader.add(&key, &value).map_err(unreadable)?;
        }
    }
    let state = loader.finish().map_err(unreadable)?;
    let fits = match mark {
        Some(mark) => is_at(&state, mark),
        None => state.applied().is_none(),
    };
    if fits {
        Ok(state)
    } else {
        Err(StartError::Failure(FatalFailure::Stored {
            reason: "the state's rows do not match its last applied entry",
        }))
    }
}

fn place_of(payload: &EntryPayload) -> Option<BatchId> {
    match payload {
        EntryPayload::Normal(proposal) => decode_place(&proposal.batch).ok(),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}
