//! The task that checks payloads against their records, and fetches those that are not intact.
//!
//! Payloads that this process writes while applying entries count as checked without being read.
//! A check stays valid until something else changes the payload's file.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use tollbook_audit::payload::reference_in;
use tollbook_audit::record::PayloadRef;
use tollbook_audit::{Head, next_frame};
use tollbook_state::planted::{self, Bug};
use tollbook_storage::limits::SYNC_INCOMING_BYTES;
use tollbook_storage::{Engine, EngineError, PayloadNote};

use super::checked::{CheckedPayloads, RecordRanges};
use super::{PayloadStatus, Payloads, expired_before};
use crate::backfill::BackfillProgress;
use crate::backfill::limits::{BYTES_PER_SECOND, READ_BYTES_LIMIT, RETRY_PAUSE};
use crate::state::{SharedState, read_shared_state};
use crate::types::NodeId;

/// Interval between scans of the payload folder.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// How often new checks are saved. A restart repeats the others.
const SAVE_EVERY: Duration = Duration::from_secs(30);
/// The longest pause before peers are asked again for payloads that none of them had.
const RETRY_PAUSE_MAX: Duration = Duration::from_mins(10);
/// After working this long, the task pauses for at least as long.
const WORK_SLICE: Duration = Duration::from_millis(10);

/// A payload reference, and the index of its record.
type PayloadToCheck = (u64, PayloadRef);

/// Records whose payloads could not all be obtained.
#[derive(Clone, Debug)]
struct DeferredRecords {
    records: Range<u64>,
    /// 0 if the records themselves could not be read.
    lacking: u64,
}

/// The repair task's state.
pub(crate) struct PayloadRepair {
    engine: Arc<dyn Engine>,
    state: SharedState,
    payloads: Payloads,
    checked: CheckedPayloads,
    saved: CheckedPayloads,
    save_at: Instant,
    /// The audit log's size and the number of snapshots at the last scan.
    followed: Option<(u64, u64)>,
    deferred: Vec<DeferredRecords>,
    retry_at: Instant,
    retry_pause: Duration,
    /// Members that did not answer during this scan.
    silent: BTreeSet<NodeId>,
    /// When the current slice of work began, and the bytes fetched in it.
    slice: (Instant, u64),
    unsynced_bytes: u64,
    /// Payloads fetched during this scan.
    fetched: u64,
}

impl PayloadRepair {
    pub(crate) fn new<E: Engine>(
        engine: &Arc<E>,
        state: &SharedState,
        payloads: &Payloads,
    ) -> Self {
        let saved = engine.payloads().note(PayloadNote::Checked).ok();
        let saved = saved.and_then(|bytes| CheckedPayloads::decode(&bytes));
        let saved = saved.unwrap_or_default();
        let now = Instant::now();
        Self {
            engine: Arc::<E>::clone(engine),
            state: Arc::clone(state),
            payloads: payloads.clone(),
            checked: saved.clone(),
            saved,
            save_at: now,
            followed: None,
            deferred: Vec::new(),
            retry_at: now,
            retry_pause: RETRY_PAUSE,
            silent: BTreeSet::new(),
            slice: (now, 0),
            unsynced_bytes: 0,
            fetched: 0,
        }
    }

    /// Runs until it is dropped. It returns only after a failed sync, which must stop the node.
    pub(crate) async fn run(mut self, mut reach: watch::Receiver<BackfillProgress>) -> EngineError {
        let shared = Arc::clone(&self.payloads.shared);
        loop {
            if let Err(error) = self.look().await {
                return error;
            }
            tokio::select! {
                () = sleep(LOOK_EVERY) => {}
                () = shared.wake.notified() => {}
                // A snapshot or a segment has arrived.
                Ok(()) = reach.changed() => self.retry_soon(),
            }
        }
    }

    fn retry_soon(&mut self) {
        (self.retry_at, self.retry_pause) = (Instant::now(), RETRY_PAUSE);
    }

    async fn look(&mut self) -> Result<(), EngineError> {
        let (size, pruned, snapshots, has_payloads) = read_shared_state(&self.state, |state| {
            (
                state.head().map_or(0, Head::size),
                state.log.local_boundary().map_or(0, |boundary| boundary.before),
                self.payloads.shared.snapshots.load(Ordering::Relaxed),
                state.log.payload_file().is_some(),
            )
        });
        // The state counts a record just before its payload and its frame are written.
        let tail = self.engine.segment_tail();
        let size = size.min(tail.map_or(0, |tail| tail.next_record));
        match self.followed.replace((size, snapshots)) {
            _ if !has_payloads => self.checked.records.insert(0..size),
            Some((from, seen)) if seen == snapshots || planted::is(Bug::SkipPayloadRepair) => {
                self.checked.records.insert(from..size);
            }
            Some(_) | None => {}
        }
        if !has_payloads {
            self.publish(size..size, snapshots);
            return Ok(());
        }
        self.notice_damage();
        let floor = pruned.max(expired_before(&*self.engine).unwrap_or(0));
        self.deferred.retain(|deferred| deferred.records.end > floor);
        self.publish(floor..size, snapshots);
        self.repair(floor..size).await?;
        self.save()?;
        self.publish(floor..size, snapshots);
        Ok(())
    }

    /// Forgets the checks of files that were changed, or that a reader found damaged. Returns
    /// whether the stamps are now current.
    fn notice_damage(&mut self) -> bool {
        let before = self.checked.records.clone();
        let changed = self.engine.payloads().changed(&mut self.checked.stamps);
        match &changed {
            Ok(files) => files.iter().for_each(|file| self.checked.doubt(*file)),
            Err(error) => warn(error, "cannot look for changed payload files"),
        }
        let rechecks = std::mem::take(&mut *self.payloads.shared.rechecks.lock());
        for record in rechecks {
            if self.checked.records.contains(record) {
                self.checked.doubt_file_of(record);
            }
        }
        if self.checked.records != before {
            self.retry_soon();
        }
        changed.is_ok()
    }

    /// Checks the unchecked records of `retained`, newest segment first.
    async fn repair(&mut self, retained: Range<u64>) -> Result<(), EngineError> {
        let lacked = self.lacking();
        if Instant::now() >= self.retry_at {
            self.deferred.clear();
        }
        let mut skipped: RecordRanges = self.checked.records.clone();
        for deferred in &self.deferred {
            skipped.insert(deferred.records.clone());
        }
        if skipped.gaps(retained.clone()).is_empty() {
            return Ok(());
        }
        self.silent.clear();
        (self.slice, self.fetched) = ((Instant::now(), 0), 0);
        let mut end = retained.end;
        for held in self.engine.segments().into_iter().rev() {
            for records in skipped.gaps(held.segment.max(retained.start)..end) {
                self.check(held.segment, records).await;
                self.save()?;
            }
            end = end.min(held.segment);
        }
        self.engine.payloads().sync()?;
        self.retry_at = Instant::now() + self.retry_pause;
        self.retry_pause = (self.retry_pause * 2).min(RETRY_PAUSE_MAX);
        self.accept_expiry().await;
        if self.fetched > 0 {
            tracing::info!(payloads = self.fetched, "fetched payloads from other nodes");
        }
        if self.lacking() > lacked {
            tracing::warn!(
                payloads = self.lacking(),
                "payloads are missing or damaged on this node, and no other node has supplied \
                 them; `tollbook audit verify` names the files"
            );
        }
        Ok(())
    }

    /// Checks and repairs the payloads of some records of one segment.
    async fn check(&mut self, segment: u64, records: Range<u64>) {
        let mut offset = 0;
        let mut next = segment;
        let mut failed: Option<DeferredRecords> = None;
        while next < records.end {
            let Some(references) = self.read_references(segment, &mut offset, &mut next) else {
                break;
            };
            let wanted = references.into_iter();
            let wanted = wanted.filter(|(index, _)| records.contains(index));
            for run in runs(wanted) {
                for (index, _) in self.obtain(run).await {
                    let failed =
                        failed.get_or_insert(DeferredRecords { records: index..index, lacking: 0 });
                    failed.records.end = index.saturating_add(1);
                    failed.lacking += 1;
                }
                self.pace().await;
            }
            self.pace().await;
        }
        let read_to = next.clamp(records.start, records.end);
        self.checked.records.insert(records.start..read_to);
        if let Some(failed) = failed {
            self.checked.records.remove(failed.records.clone());
            self.deferred.push(failed);
        }
        if read_to < records.end {
            let records = read_to..records.end;
            let lacking = 0;
            self.deferred.push(DeferredRecords { records, lacking });
        }
    }

    /// The references in the frames at `offset`. Advances `offset`, and the record index `next`.
    /// `None` if no frame can be read there.
    fn read_references(
        &self,
        segment: u64,
        offset: &mut u64,
        next: &mut u64,
    ) -> Option<Vec<PayloadToCheck>> {
        let length = usize::try_from(READ_BYTES_LIMIT).ok()?;
        let bytes = self.engine.read_segment(segment, *offset, length).ok()?;
        let mut rest = bytes.as_slice();
        let mut references = Vec::new();
        while let Ok(Some(frame)) = next_frame(rest)
            && frame.header.first_index == *next
        {
            for record in frame.records() {
                references.extend(reference_in(record).map(|payload| (*next, payload)));
                *next += 1;
            }
            rest = rest.get(frame.bytes.len()..)?;
        }
        *offset += (bytes.len() - rest.len()) as u64;
        (rest.len() < bytes.len()).then_some(references)
    }

    /// Makes the payloads of a run intact on this node. Returns those for which that failed.
    async fn obtain(&mut self, mut run: Vec<PayloadToCheck>) -> Vec<PayloadToCheck> {
        let shared = Arc::clone(&self.payloads.shared);
        if let Some((file, span)) = span_of(&run) {
            let length = usize::try_from(span.end - span.start).unwrap_or(usize::MAX);
            let local = self.engine.payloads().read(file, span.start, length);
            let local = local.unwrap_or_default();
            run.retain(|(_, payload)| !is_in(&local, span.start, payload));
        }
        if run.is_empty() {
            return run;
        }
        for node in (shared.sources.members)() {
            let Some((file, span)) = span_of(&run) else {
                continue;
            };
            if self.silent.contains(&node) {
                continue;
            }
            let length = span.end - span.start;
            let Some(bytes) = shared.sources.read(node, file, span.start, length).await else {
                self.silent.insert(node);
                continue;
            };
            self.slice.1 += bytes.len() as u64;
            let is_intact = |(_, payload): &PayloadToCheck| is_in(&bytes, span.start, payload);
            let (intact, rest): (Vec<_>, Vec<_>) = run.iter().copied().partition(is_intact);
            if let Err(error) = self.store(intact, &bytes, span.start) {
                warn(&error, "cannot store payloads that another node supplied");
                // Storing would fail for any other payload fetched in this scan too.
                self.silent.extend((shared.sources.members)());
                break;
            }
            run = rest;
        }
        run
    }

    /// Writes checked payloads from `bytes`, which a peer has at offset `start`.
    fn store(
        &mut self,
        intact: Vec<PayloadToCheck>,
        bytes: &[u8],
        start: u64,
    ) -> Result<(), EngineError> {
        for run in runs(intact) {
            let Some((file, span)) = span_of(&run) else {
                continue;
            };
            let bytes = slice(bytes, start, &span).unwrap_or_default();
            self.engine.payloads().write(file, span.start, bytes)?;
            // A crash here, or before the check is saved, only repeats the check.
            self.fetched += run.len() as u64;
            self.unsynced_bytes += bytes.len() as u64;
        }
        if self.unsynced_bytes >= SYNC_INCOMING_BYTES {
            self.unsynced_bytes = 0;
            // If this fails, so does the sync at the end of the scan.
            self.engine.payloads().sync()?;
        }
        Ok(())
    }

    /// Leaves at least half of the time, and of the network's capacity, to calls.
    async fn pace(&mut self) {
        let (began, bytes) = self.slice;
        let transfer = Duration::from_micros(bytes.saturating_mul(1_000_000) / BYTES_PER_SECOND);
        let pause = began.elapsed().max(transfer);
        if pause >= WORK_SLICE {
            // Cap the pause: time spent waiting for a slow peer was not work.
            sleep(pause.min(transfer.max(10 * WORK_SLICE))).await;
            self.slice = (Instant::now(), 0);
        }
    }

    /// Marks lacking payloads as expired if they have expired on every other member. That happens
    /// to a node that joins after the retention period was extended.
    async fn accept_expiry(&mut self) {
        if self.lacking() == 0 {
            return;
        }
        let Some(expired) = self.payloads.shared.sources.expired_everywhere().await else {
            return;
        };
        let lacking = self.deferred.iter().filter(|deferred| deferred.lacking > 0);
        let covered = lacking.filter(|deferred| deferred.records.start < expired);
        let Some(end) = covered.map(|deferred| deferred.records.end).max() else {
            return;
        };
        match self.payloads.expire(end.min(expired)) {
            Ok(()) => self.deferred.retain(|deferred| deferred.records.end > end.min(expired)),
            Err(error) => warn(&error, "cannot mark payloads as expired"),
        }
    }

    fn lacking(&self) -> u64 {
        self.deferred.iter().map(|deferred| deferred.lacking).sum()
    }

    fn publish(&self, retained: Range<u64>, snapshots: u64) {
        let lacking = self.deferred.iter().filter(|deferred| deferred.lacking > 0);
        let status = PayloadStatus {
            complete: self.checked.records.gaps(retained).is_empty(),
            lacking: self.lacking(),
            first_lacking: lacking.map(|deferred| deferred.records.start).min(),
        };
        *self.payloads.shared.status.lock() = (status, snapshots);
    }

    /// Saves the checks if that is due, after the payloads that they vouch for are durable.
    fn save(&mut self) -> Result<(), EngineError> {
        if Instant::now() < self.save_at || self.checked == self.saved {
            return Ok(());
        }
        self.save_at = Instant::now() + SAVE_EVERY;
        // A file that was just fetched has no stamp yet, so its loss would go unnoticed.
        if !self.notice_damage() {
            return Ok(());
        }
        let store = self.engine.payloads();
        store.sync()?;
        match store.put_note(PayloadNote::Checked, &self.checked.encode()) {
            Ok(()) => self.saved.clone_from(&self.checked),
            Err(error) => warn(&error, "cannot save which payloads were checked"),
        }
        Ok(())
    }
}

fn warn(error: &(dyn std::error::Error + 'static), what: &str) {
    tracing::warn!(error, "{what}; retrying later");
}

/// Groups references into runs of adjacent payloads that fit one message, or of one larger payload.
fn runs(references: impl IntoIterator<Item = PayloadToCheck>) -> Vec<Vec<PayloadToCheck>> {
    let mut runs: Vec<Vec<PayloadToCheck>> = Vec::new();
    for (index, payload) in references {
        let continues = |run: &&mut Vec<PayloadToCheck>| {
            span_of(run).is_some_and(|(file, span)| {
                (file, span.end) == (payload.file, payload.at)
                    && end_of(&payload) - span.start <= u64::from(READ_BYTES_LIMIT)
            })
        };
        match runs.last_mut().filter(continues) {
            Some(run) => run.push((index, payload)),
            None => runs.push(vec![(index, payload)]),
        }
    }
    runs
}

/// The file of a run, and the offsets from its first payload to the end of its last.
fn span_of(run: &[PayloadToCheck]) -> Option<(u64, Range<u64>)> {
    let ((_, first), (_, last)) = run.first().zip(run.last())?;
    Some((first.file, first.at..end_of(last)))
}

fn end_of(payload: &PayloadRef) -> u64 {
    payload.at.saturating_add(payload.bytes.into())
}

/// The part at `span` of a file's bytes, which begin at offset `start`.
fn slice<'a>(bytes: &'a [u8], start: u64, span: &Range<u64>) -> Option<&'a [u8]> {
    let within = |offset: u64| usize::try_from(offset.checked_sub(start)?).ok();
    bytes.get(within(span.start)?..within(span.end)?)
}

fn is_in(bytes: &[u8], start: u64, payload: &PayloadRef) -> bool {
    slice(bytes, start, &(payload.at..end_of(payload))).is_some_and(|found| payload.matches(found))
}
