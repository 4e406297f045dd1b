//! An in-memory engine for simulation, with exactly the guarantees of the real one. Unsynced data
//! is lost in [`Disk::crash`], torn tails occur where they can on disk, and any write can be the
//! last.
//!
//! It is deterministic: no threads, no clock, and no randomness except the seed.

mod files;
mod payloads;

use std::collections::BTreeMap;
use std::io;
use std::ops::{Bound, Range};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use crate::blocking::DiskMutex;
use crate::engine::{
    Applied, Engine, EntryParts, FrameWriteResult, HeadPosition, MetaKey, SegmentFrame,
    SegmentTail, StateView, StateWrite, StateWriter, StoredRow, StoredSegmentInfo, check_format,
};
use crate::error::{EngineError, ReceiveSegmentError};
use crate::incoming::{Incoming, IncomingPart, SegmentGap};
use crate::parts::PartWriters;
use crate::payloads::PayloadStore;
use crate::segments::Segments;

use self::files::DiskFiles;
use self::payloads::{DiskPayloads, MemoryPayloads};

/// How a machine stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The process dies; files stay as they were written.
    Process,
    /// Power is lost. The seed picks which unsynced data survives: some of the Raft log's last
    /// writes, and some bytes of the newest segment, possibly corrupted.
    Power {
        /// Determines what survives.
        seed: u64,
    },
}

/// A simulated disk, which outlives a [`Memory`]. Clones refer to the same disk.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    platter: Arc<Mutex<DiskContents>>,
}

/// The first and last index of each simulated log file. A purge deletes the files whose entries are
/// all purged.
#[derive(Clone, Debug, Default)]
struct MemoryLogFiles {
    ranges: Vec<(u64, u64)>,
    /// Planted bug: a purge also deletes a file that ends with the first retained entry.
    greedy: bool,
}

#[derive(Clone, Debug, Default)]
struct DiskContents {
    /// Writes and syncs since the beginning.
    steps: u64,
    /// The step at which power is lost.
    fail_at: Option<u64>,
    dead: bool,
    /// The boot count. Engines from earlier boots are dead.
    boot: u64,
    faults: DiskFaults,
    syncs: SyncDelays,
    /// Log and meta as a reader sees them.
    live: MemoryLog,
    /// Log and meta as on disk, without the writes in `wal`.
    flushed: MemoryLog,
    wal: Vec<LogWrite>,
    /// How many of `wal` are synced.
    synced: usize,
    tables: MemoryLogFiles,
    state: MemoryState,
    state_flushed: MemoryState,
    files: BTreeMap<u64, File>,
    /// Temporary and staged files next to the segments.
    asides: BTreeMap<AuxiliaryFile, File>,
    payloads: MemoryPayloads,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum AuxiliaryFile {
    /// A segment that is being received.
    Part(IncomingPart),
    /// A snapshot's staged open segment.
    Staged,
}

#[derive(Clone, Debug, Default)]
struct DiskFaults {
    /// Writes fail because the disk is full.
    full: bool,
    /// The next sync fails.
    sync_fails: bool,
}

/// How long syncs take.
#[derive(Clone, Debug, Default)]
struct SyncDelays {
    /// The usual maximum.
    usual_us: u64,
    /// An extra delay for the next sync only.
    stall_us: u64,
    picks: SeededPicker,
}

/// The kind of a disk operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DiskStep {
    Sync,
    Write,
}

#[derive(Clone, Debug, Default)]
struct MemoryLog {
    entries: BTreeMap<u64, Bytes>,
    meta: BTreeMap<MetaKey, Vec<u8>>,
}

#[derive(Clone, Debug)]
enum LogWrite {
    Append { first: u64, entries: Vec<Bytes> },
    Meta { key: MetaKey, value: Vec<u8> },
    Purge { upto: u64, purged: Vec<u8> },
    Truncate { from: u64 },
}

#[derive(Clone, Debug, Default)]
struct MemoryState {
    applied: Option<Applied>,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
}

#[derive(Clone, Debug, Default)]
struct File {
    bytes: Vec<u8>,
    synced: usize,
}

impl MemoryLog {
    fn write(&mut self, write: &LogWrite) {
        match write {
            LogWrite::Append { first, entries } => {
                self.entries.extend((*first..).zip(entries.iter().cloned()));
            }
            LogWrite::Meta { key, value } => {
                self.meta.insert(*key, value.clone());
            }
            LogWrite::Purge { upto, purged } => {
                self.entries = self.entries.split_off(&upto.saturating_add(1));
                self.meta.insert(MetaKey::Purged, purged.clone());
            }
            LogWrite::Truncate { from } => {
                self.entries.split_off(from);
            }
        }
    }

    fn last(&self) -> Option<u64> {
        self.entries.last_key_value().map(|(&index, _)| index)
    }
}

impl StateView for MemoryState {
    fn applied(&self) -> Option<&Applied> {
        self.applied.as_ref()
    }

    fn rows(
        &self,
        after: Option<&[u8]>,
        bytes_limit: usize,
    ) -> Result<Vec<StoredRow>, EngineError> {
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut rows = Vec::new();
        let mut bytes = 0;
        for (key, value) in self.rows.range::<[u8], _>((after, Bound::Unbounded)) {
            bytes += key.len() + value.len();
            rows.push((key.clone(), value.clone()));
            if bytes >= bytes_limit {
                break;
            }
        }
        Ok(rows)
    }
}

impl MemoryLogFiles {
    /// Puts the entries after the last file into a new file.
    fn add(&mut self, log: &MemoryLog) {
        let from = self.ranges.last().map_or(0, |(_, last)| last + 1);
        let new = log.entries.range(from..).next();
        if let Some(((&first, _), last)) = new.zip(log.last()) {
            self.ranges.push((first, last));
        }
    }

    /// Removes and returns the files that a purge up to `upto` deletes.
    fn purge(&mut self, upto: u64) -> Vec<(u64, u64)> {
        let end = upto.saturating_add(u64::from(self.greedy));
        let goes = |&mut (_, last): &mut (u64, u64)| last <= end;
        self.ranges.extract_if(.., goes).collect()
    }
}

impl DiskContents {
    /// Counts one write or sync. Once power is lost, this and all later steps fail.
    fn step(&mut self, boot: u64, step: DiskStep) -> Result<(), EngineError> {
        self.power(boot)?;
        self.steps += 1;
        if self.fail_at.is_some_and(|step| self.steps >= step) {
            self.dead = true;
        }
        self.power(boot)?;
        match step {
            DiskStep::Sync if std::mem::take(&mut self.faults.sync_fails) => {
                Err(failed("sync", io::ErrorKind::Other))
            }
            DiskStep::Write if self.faults.full => Err(failed("write", io::ErrorKind::StorageFull)),
            DiskStep::Sync | DiskStep::Write => Ok(()),
        }
    }

    fn power(&self, boot: u64) -> Result<(), EngineError> {
        if self.dead || self.boot != boot { Err(EngineError::PowerLost) } else { Ok(()) }
    }

    fn write(&mut self, write: LogWrite) {
        self.live.write(&write);
        self.wal.push(write);
    }

    /// Makes all writes to the log durable.
    fn settle_log(&mut self) {
        self.tables.add(&self.live);
        self.flushed = self.live.clone();
        self.wal.clear();
        self.synced = 0;
    }

    fn crash(&mut self, crash: Crash) {
        let mut picks = match crash {
            Crash::Process => None,
            Crash::Power { seed } => Some(SeededPicker(seed)),
        };
        let unsynced = self.wal.len() - self.synced;
        let kept = self.synced + picks.as_mut().map_or(0, |picks| picks.below(unsynced + 1));
        for write in self.wal.drain(..).take(kept) {
            self.flushed.write(&write);
        }
        self.live = self.flushed.clone();
        self.synced = 0;
        self.state = self.state_flushed.clone();
        for file in self.files.values_mut().chain(self.asides.values_mut()) {
            if let Some(picks) = picks.as_mut() {
                file.lose(picks);
            }
        }
        self.payloads.crash(picks.as_mut());
        self.boot += 1;
        self.dead = false;
        self.fail_at = None;
        self.faults.sync_fails = false;
        self.syncs.stall_us = 0;
    }
}

impl File {
    fn read_at(&self, offset: u64, length: usize) -> Vec<u8> {
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        let rest = self.bytes.get(offset..).unwrap_or_default();
        rest.get(..length).unwrap_or(rest).to_vec()
    }

    fn lose(&mut self, picks: &mut SeededPicker) {
        let unsynced = self.bytes.len() - self.synced;
        let kept = picks.below(unsynced + 1);
        self.bytes.truncate(self.synced + kept);
        // The length may reach the disk before the bytes do.
        if kept > 0 && picks.below(2) == 0 {
            let zeros = picks.below(kept + 1);
            let from = self.bytes.len() - zeros;
            self.bytes.iter_mut().skip(from).for_each(|byte| *byte = 0);
        }
        // Or a byte may be corrupted.
        if kept > 0
            && picks.below(4) == 0
            && let Some(byte) = self.bytes.get_mut(self.synced + picks.below(kept))
        {
            *byte ^= 1 << picks.below(8);
        }
        self.synced = self.bytes.len();
    }
}

/// A small seeded generator, so that the same data survives on every run.
#[derive(Clone, Debug, Default)]
struct SeededPicker(u64);

impl SeededPicker {
    fn below(&mut self, bound: usize) -> usize {
        // SplitMix64.
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^= mixed >> 31;
        let bound = u64::try_from(bound).unwrap_or(u64::MAX).max(1);
        usize::try_from(mixed % bound).unwrap_or(0)
    }
}

impl Disk {
    /// Another disk with the same contents, as a snapshot of a running machine has them.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self { platter: Arc::new(Mutex::new(self.platter.lock().clone())) }
    }

    /// A new, empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The index of the oldest entry in the Raft log.
    #[must_use]
    pub fn first_log_index(&self) -> Option<u64> {
        self.lock().live.entries.keys().next().copied()
    }

    /// Loses power at the `step`-th write or sync from now, which is not performed.
    pub fn fail_at(&self, step: u64) {
        let mut platter = self.lock();
        platter.fail_at = Some(platter.steps.saturating_add(step));
    }

    /// Stops the process: none of its later writes reach the disk.
    pub fn stop(&self) {
        self.lock().dead = true;
    }

    /// Sets whether the disk is full. This survives a crash.
    pub fn fill(&self, full: bool) {
        self.lock().faults.full = full;
    }

    #[must_use]
    pub fn is_full(&self) -> bool {
        self.lock().faults.full
    }

    /// Makes the next sync fail without making anything durable.
    pub fn fail_sync(&self) {
        self.lock().faults.sync_fails = true;
    }

    /// From now on, each sync takes a seeded random time of up to `usual_us`.
    pub fn slow_down(&self, usual_us: u64, seed: u64) {
        let mut platter = self.lock();
        platter.syncs.usual_us = usual_us;
        platter.syncs.picks = SeededPicker(seed);
    }

    /// Delays the next sync by `us` microseconds.
    pub fn stall(&self, us: u64) {
        self.lock().syncs.stall_us = us;
    }

    /// Plants a bug: a purge sometimes removes one entry too many.
    pub fn purge_greedily(&self) {
        self.lock().tables.greedy = true;
    }

    /// Cancels all pending faults. Does not undo a power loss that has occurred.
    pub fn repair(&self) {
        let mut platter = self.lock();
        platter.faults.full = false;
        platter.faults.sync_fails = false;
        platter.fail_at = None;
        platter.syncs.stall_us = 0;
    }

    /// How many writes and syncs there were so far.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.lock().steps
    }

    /// Whether the disk has lost power or was stopped.
    #[must_use]
    pub fn is_dead(&self) -> bool {
        self.lock().dead
    }

    /// Crashes and reboots the machine. Existing engines on this disk are dead, and a new one finds
    /// the data that survived.
    pub fn crash(&self, crash: Crash) {
        self.lock().crash(crash);
    }

    /// The segments as they are now, by the index of their first record.
    #[must_use]
    pub fn segments(&self) -> BTreeMap<u64, Vec<u8>> {
        self.lock().files.iter().map(|(&name, file)| (name, file.bytes.clone())).collect()
    }

    /// Flips one durable bit of the Raft log or the audit log, if any. The machine must be off.
    pub fn rot(&self, seed: u64) {
        let mut picks = SeededPicker(seed);
        let platter = &mut *self.lock();
        let logged = picks.below(2) == 0;
        let at = picks.below(platter.flushed.entries.len());
        if logged && let Some(entry) = platter.flushed.entries.values_mut().nth(at) {
            let mut bytes = entry.to_vec();
            turn(&mut bytes, &mut picks);
            *entry = bytes.into();
            platter.live = platter.flushed.clone();
            return;
        }
        let at = picks.below(platter.files.len());
        if let Some(file) = platter.files.values_mut().nth(at) {
            turn(&mut file.bytes, &mut picks);
        }
    }

    /// Index of the last Raft entry that would survive a power loss.
    #[must_use]
    pub fn durable_log(&self) -> Option<u64> {
        let platter = self.lock();
        let mut log = platter.flushed.clone();
        platter.wal.iter().take(platter.synced).for_each(|write| log.write(write));
        log.last()
    }

    /// The bytes of each segment that would survive a power loss.
    #[must_use]
    pub fn durable_segments(&self) -> BTreeMap<u64, Vec<u8>> {
        let platter = self.lock();
        let synced = |file: &File| file.bytes.get(..file.synced).unwrap_or_default().to_vec();
        platter.files.iter().map(|(&name, file)| (name, synced(file))).collect()
    }

    /// Durably changes the segments, bypassing the engine.
    pub fn edit_segments(&self, edit: impl FnOnce(&mut BTreeMap<u64, Vec<u8>>)) {
        let mut segments = self.segments();
        edit(&mut segments);
        let file = |(name, bytes): (u64, Vec<u8>)| {
            let synced = bytes.len();
            (name, File { bytes, synced })
        };
        self.lock().files = segments.into_iter().map(file).collect();
    }

    fn lock(&self) -> MutexGuard<'_, DiskContents> {
        self.platter.lock()
    }
}

/// The simulated engine, which stores its data on a [`Disk`].
#[derive(Debug)]
pub struct Memory {
    disk: Disk,
    boot: u64,
    segments: DiskMutex<Segments<DiskFiles>>,
    parts: Mutex<PartWriters<DiskFiles>>,
    staged: Arc<Mutex<StagedRows>>,
    payloads: DiskPayloads,
}

/// A staged state that is waiting to replace the current one.
#[derive(Debug, Default)]
struct StagedRows {
    tickets: u64,
    state: MemoryState,
}

struct MemoryStateWriter {
    state: MemoryState,
    staged: Arc<Mutex<StagedRows>>,
}

impl StateWriter for MemoryStateWriter {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        let last = self.state.rows.last_key_value();
        let ascends = last.is_none_or(|(last, _)| last.as_slice() < key);
        assert!(ascends, "rows come in the order of their keys");
        self.state.rows.insert(key.to_vec(), value.to_vec());
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<u64, EngineError> {
        let mut staged = self.staged.lock();
        staged.tickets += 1;
        staged.state = self.state;
        Ok(staged.tickets)
    }
}

impl Memory {
    /// Opens the data on the disk.
    pub fn open(disk: &Disk) -> Result<Self, EngineError> {
        let mut platter = disk.lock();
        let boot = platter.boot;
        if let Some(stamp) = platter.live.meta.get(&MetaKey::Format) {
            check_format(stamp)?;
        }
        platter.asides.retain(|&aside, _| aside == AuxiliaryFile::Staged);
        drop(platter);
        let files = || DiskFiles { disk: disk.clone(), boot };
        Ok(Self {
            disk: disk.clone(),
            boot,
            segments: DiskMutex::new(Segments::open(files())?),
            parts: Mutex::new(PartWriters::new(files())),
            staged: Arc::default(),
            payloads: DiskPayloads::new(disk, boot),
        })
    }

    fn read(&self) -> Result<MutexGuard<'_, DiskContents>, EngineError> {
        let platter = self.disk.lock();
        platter.power(self.boot)?;
        Ok(platter)
    }

    fn step(&self, step: DiskStep) -> Result<MutexGuard<'_, DiskContents>, EngineError> {
        let mut platter = self.disk.lock();
        platter.step(self.boot, step)?;
        Ok(platter)
    }

    fn audit_log(&self) -> MutexGuard<'_, Segments<DiskFiles>> {
        self.segments.lock()
    }

    fn incoming(&self) -> MutexGuard<'_, PartWriters<DiskFiles>> {
        self.parts.lock()
    }
}

impl Engine for Memory {
    fn append_log(&self, first: u64, entries: &[EntryParts]) -> Result<(), EngineError> {
        let mut platter = self.step(DiskStep::Write)?;
        if let Some(last) = platter.live.last()
            && first != last + 1
        {
            return Err(EngineError::LogGap { last, found: first });
        }
        let entries = entries.iter().map(EntryParts::joined).collect();
        platter.write(LogWrite::Append { first, entries });
        Ok(())
    }

    fn read_log(
        &self,
        range: Range<u64>,
        bytes_limit: usize,
    ) -> Result<Vec<(u64, Bytes)>, EngineError> {
        let platter = self.read()?;
        let mut found = Vec::new();
        let mut bytes = 0;
        if range.start < range.end {
            for (&index, entry) in platter.live.entries.range(range) {
                if bytes >= bytes_limit && !found.is_empty() {
                    break;
                }
                bytes += entry.len();
                found.push((index, entry.clone()));
            }
        }
        Ok(found)
    }

    fn log_range(&self) -> Option<(u64, u64)> {
        let platter = self.disk.lock();
        let (&first, _) = platter.live.entries.first_key_value()?;
        Some((first, platter.live.last()?))
    }

    fn truncate_log(&self, from: u64) -> Result<(), EngineError> {
        self.step(DiskStep::Write)?.write(LogWrite::Truncate { from });
        Ok(())
    }

    /// Does nothing, because a simulated purge leaves no bytes behind.
    fn rotate_log(&self) -> Result<(), EngineError> {
        self.read().map(drop)
    }

    fn purge_log(&self, upto: u64, purged: &[u8]) -> Result<(), EngineError> {
        let mut platter = self.step(DiskStep::Write)?;
        platter.write(LogWrite::Purge { upto, purged: purged.to_vec() });
        drop(platter);
        // Files are deleted immediately, so the purge mark must be durable first.
        self.sync()?;
        let mut platter = self.read()?;
        for (first, last) in platter.tables.purge(upto) {
            let DiskContents { live, flushed, .. } = &mut *platter;
            for log in [live, flushed] {
                log.entries.retain(|index, _| !(first..=last).contains(index));
            }
        }
        Ok(())
    }

    fn put_meta(&self, key: MetaKey, value: &[u8]) -> Result<(), EngineError> {
        self.step(DiskStep::Write)?.write(LogWrite::Meta { key, value: value.to_vec() });
        Ok(())
    }

    fn meta(&self, key: MetaKey) -> Result<Option<Vec<u8>>, EngineError> {
        Ok(self.read()?.live.meta.get(&key).cloned())
    }

    fn sync(&self) -> Result<(), EngineError> {
        let mut platter = self.step(DiskStep::Sync)?;
        platter.synced = platter.wal.len();
        Ok(())
    }

    fn simulated_sync_delay(&self) -> Duration {
        let syncs = &mut self.disk.lock().syncs;
        let usual = usize::try_from(syncs.usual_us).unwrap_or(usize::MAX);
        let usual = syncs.picks.below(usual.saturating_add(1)) as u64;
        Duration::from_micros(usual + std::mem::take(&mut syncs.stall_us))
    }

    fn apply(&self, index: u64, mark: &[u8], writes: &[StateWrite]) -> Result<(), EngineError> {
        let mut platter = self.step(DiskStep::Write)?;
        for (key, value) in writes {
            match value {
                Some(value) => platter.state.rows.insert(key.clone(), value.clone()),
                None => platter.state.rows.remove(key),
            };
        }
        platter.state.applied = Some(Applied { index, mark: mark.to_vec() });
        Ok(())
    }

    fn stage_state(&self, index: u64, mark: &[u8]) -> Result<Box<dyn StateWriter>, EngineError> {
        drop(self.step(DiskStep::Write)?);
        let applied = Some(Applied { index, mark: mark.to_vec() });
        let state = MemoryState { applied, rows: BTreeMap::new() };
        Ok(Box::new(MemoryStateWriter { state, staged: Arc::clone(&self.staged) }))
    }

    fn adopt_state(&self, ticket: u64) -> Result<(), EngineError> {
        let mut staged = self.staged.lock();
        if staged.tickets != ticket {
            return Err(EngineError::Superseded);
        }
        let mut platter = self.step(DiskStep::Write)?;
        platter.state = std::mem::take(&mut staged.state);
        platter.state_flushed = platter.state.clone();
        Ok(())
    }

    fn view(&self) -> Result<Box<dyn StateView + '_>, EngineError> {
        Ok(Box::new(self.read()?.state.clone()))
    }

    fn applied(&self) -> Result<Option<Applied>, EngineError> {
        Ok(self.read()?.state.applied.clone())
    }

    fn each_row(&self, show: &mut dyn FnMut(&[u8], &[u8])) -> Result<(), EngineError> {
        let rows = self.read()?.state.rows.clone();
        rows.iter().for_each(|(key, value)| show(key, value));
        Ok(())
    }

    fn flush(&self) -> Result<Option<u64>, EngineError> {
        self.payloads.sync()?;
        self.audit_log().sync()?;
        let mut platter = self.step(DiskStep::Write)?;
        // A flush atomically makes all column families durable, including the log.
        platter.state_flushed = platter.state.clone();
        platter.settle_log();
        Ok(platter.state.applied.as_ref().map(|applied| applied.index))
    }

    fn append_frame(&self, frame: SegmentFrame<'_>) -> Result<FrameWriteResult, EngineError> {
        drop(self.read()?);
        self.audit_log().append(frame)
    }

    fn sync_segments(&self) -> Result<(), EngineError> {
        self.payloads.sync()?;
        self.audit_log().sync()
    }

    fn payloads(&self) -> &dyn PayloadStore {
        &self.payloads
    }

    fn segment_tail(&self) -> Option<SegmentTail> {
        self.audit_log().tail()
    }

    fn read_segment(
        &self,
        segment: u64,
        offset: u64,
        length: usize,
    ) -> Result<Vec<u8>, EngineError> {
        self.audit_log().read(segment, offset, length)
    }

    fn segments(&self) -> Vec<StoredSegmentInfo> {
        self.audit_log().segments()
    }

    fn missing(&self) -> Vec<SegmentGap> {
        self.audit_log().missing()
    }

    fn forget(&self, before: u64) -> Result<(), EngineError> {
        self.audit_log().forget(before)
    }

    fn receive_segment_chunk(
        &self,
        incoming: &mut Incoming,
        bytes: &[u8],
    ) -> Result<(), ReceiveSegmentError> {
        self.incoming().take(&self.segments, incoming, bytes)
    }

    fn install_received_segment(&self, incoming: Incoming) -> Result<(), ReceiveSegmentError> {
        self.incoming().put(&self.segments, &incoming)
    }

    fn staged_head(&self) -> Result<Option<HeadPosition>, EngineError> {
        self.audit_log().staged()
    }

    fn adopt_head(&self) -> Result<(), EngineError> {
        self.audit_log().adopt()
    }

    fn discard_head(&self) -> Result<(), EngineError> {
        self.audit_log().discard()
    }
}

/// Flips one bit.
fn turn(bytes: &mut [u8], picks: &mut SeededPicker) {
    let at = picks.below(bytes.len());
    if let Some(byte) = bytes.get_mut(at) {
        *byte ^= 1 << picks.below(8);
    }
}

fn failed(op: &'static str, kind: io::ErrorKind) -> EngineError {
    EngineError::Io { op, path: "the simulated disk".into(), source: kind.into() }
}
