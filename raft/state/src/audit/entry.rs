//! Collects the audit records and other changes of one Raft entry, and packs the records into
//! frames.

use alloc::vec::Vec;

use tollbook_audit::{self as audit, Common, Frame, Head, PendingRecords, Record, record};

use super::text;
use crate::State;
use crate::command::{BatchId, CallId, GARBAGE_COLLECTION, Micros, PolicyDigest};
use crate::effects::{
    CommandResult, ElementResult, PayloadWrite, Receipts, Rejection, TreeHead, Write,
};
use crate::rows::{MarkedRows, Policy};
use crate::topics::Changed;

/// A Raft entry's position, proposer and timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryMeta {
    pub term: u64,
    /// The entry's index in the Raft log.
    pub log_index: u64,
    /// The proposing node; the leader for an entry without a timestamp.
    pub node: u32,
    /// The leader's clock; `None` for membership and blank entries.
    pub stamp: Option<Micros>,
}

/// The changes that accumulate while one Raft entry is applied.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) meta: EntryMeta,
    pub(crate) t: Micros,
    /// Rows to write when the entry is done.
    pub(crate) dirty: MarkedRows,
    /// The present command may have broken the terms of approval requests.
    pub(crate) may_outdate_requests: bool,
    pub(crate) has_admin_record: bool,
    /// The present command is part of a plan from configuration files.
    pub(crate) applies_files: bool,
    /// Writes to rows that are not in memory, in order.
    pub(crate) disk_writes: Vec<Write>,
    /// The rows of earlier entries, if this one has a seal.
    pub(crate) writes_before_seal: Vec<Write>,
    recorded: RecordedKinds,
    /// Records that have no frame yet.
    pub(crate) pending: PendingRecords,
    frames: Vec<Frame>,
    pub(crate) payloads: Vec<PayloadWrite>,
    pub(crate) receipts: Option<Receipts>,
    pub(crate) rejected: Option<Rejection>,
    pub(crate) sealed: Option<TreeHead>,
    /// Only the topics that depend on a former value. The others follow from `dirty`.
    pub(crate) changed: Changed,
}

/// What an entry has recorded so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RecordedKinds {
    Nothing,
    OnlyCalls,
    Others,
}

/// The node that proposed a batch, and that node's boot ID.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchProposer {
    pub(crate) node: u32,
    pub(crate) boot: u64,
}

impl From<BatchId> for BatchProposer {
    fn from(place: BatchId) -> Self {
        Self { node: place.node, boot: place.boot }
    }
}

impl Entry {
    pub(crate) fn new(meta: EntryMeta, t: Micros) -> Self {
        Self {
            meta,
            t,
            dirty: MarkedRows::default(),
            may_outdate_requests: false,
            has_admin_record: false,
            applies_files: false,
            disk_writes: Vec::new(),
            writes_before_seal: Vec::new(),
            recorded: RecordedKinds::Nothing,
            pending: PendingRecords::default(),
            frames: Vec::new(),
            payloads: Vec::new(),
            receipts: None,
            rejected: None,
            sealed: None,
            changed: Changed::default(),
        }
    }

    /// An entry that is never committed, for changes to a copy of the state or to a loading one.
    pub(crate) fn uncommitted(t: Micros) -> Self {
        Self::new(EntryMeta { term: 0, log_index: 0, node: 0, stamp: None }, t)
    }

    /// Whether the entry has records, and all of them are intents or outcomes.
    pub(crate) const fn records_only_calls(&self) -> bool {
        matches!(self.recorded, RecordedKinds::OnlyCalls) && self.sealed.is_none()
    }

    /// Takes the frames, and gives each call's result the hash of the frame that holds its record.
    pub(crate) fn take_frames(&mut self) -> Vec<Frame> {
        let frames = core::mem::take(&mut self.frames);
        if let Some(receipts) = &mut self.receipts {
            for result in &mut receipts.results {
                point_at_frames(result, &frames);
            }
        }
        frames
    }
}

impl State {
    /// Adds one record to the entry, and returns the record's index in the audit log.
    pub(crate) fn write(
        &self,
        entry: &mut Entry,
        call: Option<&CallId>,
        record: &Record<'_>,
    ) -> u64 {
        let index = self.next_index(entry);
        let call = call.map(text::call);
        let common = Common {
            version: self.record_version(),
            call: call.as_deref(),
            t: entry.t,
            node: entry.meta.node,
        };
        let is_of_call = matches!(record, Record::Intent(_) | Record::Outcome(_));
        let kind = if is_of_call { RecordedKinds::OnlyCalls } else { RecordedKinds::Others };
        entry.recorded = entry.recorded.max(kind);
        entry.pending.push(|bytes| record.encode(&common, bytes));
        index
    }

    /// The record format to write. Binaries from before `GARBAGE_COLLECTION` can read only version
    /// 1.
    fn record_version(&self) -> record::RecordVersion {
        if self.version() >= GARBAGE_COLLECTION {
            record::RecordVersion::Two
        } else {
            record::RecordVersion::One
        }
    }

    /// Index that the next record will have.
    pub(crate) fn next_index(&self, entry: &Entry) -> u64 {
        self.head.as_ref().map_or(0, Head::size).saturating_add(entry.pending.count())
    }

    /// Packs the pending records into frames. The very first records also create the audit log's
    /// head.
    pub(crate) fn close_frames(&mut self, entry: &mut Entry) {
        let records = core::mem::take(&mut entry.pending);
        if records.count() == 0 {
            return;
        }
        let meta = self.frame_meta(entry);
        if let Some(head) = &mut self.head {
            entry.frames.extend(head.append(&meta, records));
            return;
        }
        let origin = self.cluster.genesis().expect("no record is made before the genesis record");
        let (head, frames) = Head::begin(&origin.origin, &meta, records);
        self.head = Some(head);
        entry.frames.extend(frames);
    }

    /// Writes a seal record, which ends a checkpoint. An entry has at most one: each seal refers to
    /// the previous checkpoint, and with two in one entry the first would never be signed.
    pub(crate) fn seal(&mut self, entry: &mut Entry) -> CommandResult {
        if entry.sealed.is_none() {
            self.write_earlier_rows(entry);
            self.record_state_digest(entry);
        }
        self.close_frames(entry);
        let meta = self.frame_meta(entry);
        if entry.sealed.is_some() {
            return CommandResult::NothingToSeal;
        }
        let version = self.record_version();
        let head = self.head.as_mut();
        let Some(done) = head.and_then(|head| head.seal(&meta, version, None)) else {
            return CommandResult::NothingToSeal;
        };
        entry.frames.push(done.frame);
        let sealed = TreeHead {
            size: done.checkpoint.size,
            root: done.checkpoint.root,
            body: done.checkpoint.body().into(),
        };
        entry.sealed = Some(sealed.clone());
        CommandResult::Sealed(sealed)
    }

    /// Records the digest of the state before this entry, if there are unsigned records. A node
    /// whose state has diverged then computes a different root hash, which exposes it.
    fn record_state_digest(&self, entry: &mut Entry) {
        let sealed = self.head.as_ref().map_or(0, Head::sealed_size);
        if let Some(digest) = self.written
            && self.next_index(entry) > sealed
        {
            let digest = &audit::hex(&digest);
            self.write(entry, None, &Record::State(record::StateRecord { digest }));
        }
    }

    fn frame_meta(&self, entry: &Entry) -> audit::FrameOrigin {
        audit::FrameOrigin {
            term: entry.meta.term,
            log_index: entry.meta.log_index,
            config_epoch: self.meta.epoch,
            node: entry.meta.node,
            wall_us: entry.t,
        }
    }
}

/// Owns the strings that a record's `PolicyRef` borrows.
pub(crate) struct PolicyName {
    name: alloc::string::String,
    revision: u64,
    digest: alloc::string::String,
}

impl PolicyName {
    pub(crate) fn of(policy: &Policy) -> Self {
        let PolicyDigest(digest) = policy.digest;
        Self { name: policy.name.clone(), revision: policy.revision, digest: audit::hex(&digest) }
    }

    pub(crate) fn as_ref(&self) -> record::PolicyRef<'_> {
        record::PolicyRef { name: &self.name, revision: self.revision, digest: &self.digest }
    }
}

fn point_at_frames(result: &mut CommandResult, frames: &[Frame]) {
    match result {
        CommandResult::Admitted(calls) => {
            for call in calls {
                call.frame = frame_of(call.index, frames);
            }
        }
        CommandResult::Denied(elements) => {
            for element in elements {
                match element {
                    ElementResult::Denied(denial) => denial.frame = frame_of(denial.index, frames),
                    ElementResult::NotRun(_) => {}
                }
            }
        }
        CommandResult::Conflict { .. }
        | CommandResult::Full(_)
        | CommandResult::InUse { .. }
        | CommandResult::JoinRefused(_)
        | CommandResult::Joined { .. }
        | CommandResult::LabelTaken { .. }
        | CommandResult::NameTaken { .. }
        | CommandResult::NotDecided(_)
        | CommandResult::NotFound
        | CommandResult::NotOpen
        | CommandResult::NotSpoken { .. }
        | CommandResult::NothingToSeal
        | CommandResult::Put { .. }
        | CommandResult::Recorded { .. }
        | CommandResult::Rejected(_)
        | CommandResult::Sealed(_)
        | CommandResult::Settled { .. }
        | CommandResult::StartRefused { .. }
        | CommandResult::Stale
        | CommandResult::Unauthorised(_) => {}
    }
}

fn frame_of(index: u64, frames: &[Frame]) -> [u8; 32] {
    let after = frames.partition_point(|frame| frame.first_index <= index);
    let at = after.checked_sub(1).expect("the entry's first frame begins at or before its records");
    frames.get(at).expect("one of the entry's frames holds its record").hash
}
