//! The streaming verifier: takes an audit log's bytes in order and reports the first fault. It does
//! no I/O; `dir` feeds it. Its memory does not grow with the log, except as described in `calls`.

mod checkpoints;
mod client_receipt;
mod pruning;

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use sha2::{Digest, Sha256};

use crate::active::ActiveRevisions;
use crate::calls::Calls;
use crate::check::Check;
use crate::examine::{ExaminedPiece, FrameFacts, RecordFacts};
use crate::frame::{FrameError, FrameHeader, next_frame, unfinished};
use crate::head;
use crate::hex;
use crate::key_change::SignedKeyChange;
use crate::note::Checkpoint;
use crate::read::{GenesisView, KeyView, RecordKind, RecordText, RecordView, SealView};
use crate::report::{AuditLogFinding, CheckpointCoverage, Report, VerificationResult};
use crate::tree::Tree;
use crate::trust::Trust;

pub use self::checkpoints::{CheckpointHolder, NoteFile, VerifiedCheckpoint};
pub use self::client_receipt::ClientReceipt;
use self::pruning::PruningFacts;
pub use self::pruning::TileFault;
pub use crate::examine::Depth;
pub use crate::report::VerifyFailure;

/// How much of a log is verified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VerifyExtent {
    /// Some segments are left out.
    Part,
    /// All records except the pruned ones. A record must authorise the pruning.
    Pruned,
    /// The whole log.
    #[default]
    Whole,
}

/// Verifies one log. Pass each segment, in order, through [`Verifier::begin_segment`],
/// [`Verifier::feed`] and [`Verifier::end_segment`]. Then get the report from [`Verifier::finish`],
/// or from [`Verifier::stopped`] after a [`VerifyFailure`].
#[derive(Clone, Debug)]
pub struct Verifier<'t, N> {
    trust: &'t Trust,
    depth: Depth,
    /// Checkpoints of the directory, by size, opened one at a time.
    notes: N,
    next_note: Option<VerifiedCheckpoint>,
    /// Size of the last checkpoint that was opened.
    note_size: u64,
    /// The few checkpoints that are loaded in advance.
    held: Vec<VerifiedCheckpoint>,
    /// Size at which the next checkpoint is due.
    watch: u64,
    /// The largest checkpoint size. A torn frame beyond it may be the result of a crash.
    signed_to: u64,
    origin: Option<String>,
    file: String,
    last: Option<FrameHeader>,
    /// Number of the next frame.
    frame_no: u64,
    chain: [u8; 32],
    tree: Tree,
    previous: Option<[u8; 32]>,
    calls: Calls,
    active: ActiveRevisions,
    /// The log's verifier key, according to the records.
    log_key: Option<String>,
    /// The number of `key` records that were read.
    key_changes: u64,
    /// Term and node of the newest `lead` record.
    lead: Option<(u64, u32)>,
    last_is_seal: bool,
    /// The frame error at which a torn tail began, after every checkpoint. A crash may explain it.
    torn: Option<FrameError>,
    /// The client's receipt, until its frame is reached.
    seen: Option<ClientReceipt>,
    extent: VerifyExtent,
    pruning: PruningFacts,
    /// The epoch of the newest frame.
    epoch: u32,
    /// The epoch of the newest checkpoint that meets the quorum.
    covered_epoch: u32,
    /// Whether the records have named a log key that is in the trust file.
    trusted_key: bool,
    /// The fault for the first checkpoint whose key no record links to a trusted key.
    unexplained: Option<VerifyFailure>,
    /// The fault for the first record that only a newer version can read.
    unsupported: Option<VerifyFailure>,
    report: Report,
}

impl<'t, N: Iterator<Item = Result<NoteFile, VerifyFailure>>> Verifier<'t, N> {
    /// Creates a verifier. `notes` yields the directory's checkpoints in order of size, and `held`
    /// has those from elsewhere. `signed_to` is the largest size of any checkpoint in the
    /// directory.
    pub fn new(
        trust: &'t Trust,
        depth: Depth,
        held: Vec<VerifiedCheckpoint>,
        notes: N,
        signed_to: u64,
    ) -> Result<Self, VerifyFailure> {
        let mut verifier = Self {
            trust,
            depth,
            notes,
            next_note: None,
            note_size: 0,
            held,
            watch: 0,
            signed_to,
            origin: None,
            file: String::new(),
            last: None,
            frame_no: 0,
            chain: [0; 32],
            tree: Tree::new(),
            previous: None,
            calls: Calls::default(),
            active: ActiveRevisions::default(),
            log_key: None,
            key_changes: 0,
            lead: None,
            last_is_seal: false,
            torn: None,
            seen: None,
            extent: VerifyExtent::Whole,
            pruning: PruningFacts::default(),
            epoch: 0,
            covered_epoch: 0,
            trusted_key: false,
            unexplained: None,
            unsupported: None,
            report: Report::empty(depth),
        };
        verifier.load_note()?;
        verifier.agree_on_origin()?;
        verifier.watch = verifier.watch_after(0);
        Ok(verifier)
    }

    /// Starts after the records of `tree`, which are not read. A false tree fails at the next
    /// checkpoint. Call before the first segment.
    pub fn skip(&mut self, tree: Tree) {
        self.watch = self.watch_after(tree.size());
        self.report.first_record = tree.size();
        self.report.records = tree.size();
        self.calls.allow_missing_start();
        self.active.allow_missing_start();
        self.tree = tree;
    }

    /// Sets a client's receipt to compare with the log. Call before the first segment.
    pub fn compare(&mut self, seen: ClientReceipt) {
        self.seen = Some(seen);
    }

    /// Sets how much of the log will be fed. Call before the first segment.
    pub const fn expect(&mut self, extent: VerifyExtent) {
        self.extent = extent;
    }

    /// Starts the next segment. `file` is its name for the report, and `first_index` comes from
    /// that name.
    pub fn begin_segment(&mut self, file: &str, first_index: u64) -> Result<(), VerifyFailure> {
        self.file = file.to_owned();
        self.report.segments += 1;
        if first_index != self.report.records {
            return Err(self.tampered(Check::SegmentName));
        }
        Ok(())
    }

    /// Checks the complete frames at the beginning of `bytes`, and returns their length. Pass the
    /// rest again with more data, or to [`Verifier::end_segment`].
    pub fn feed(&mut self, bytes: &[u8]) -> Result<usize, VerifyFailure> {
        self.take(&ExaminedPiece::new(bytes, self.depth))
    }

    /// As [`Verifier::feed`], for bytes that were already examined.
    pub fn take(&mut self, examined: &ExaminedPiece<'_>) -> Result<usize, VerifyFailure> {
        if self.torn.is_some() {
            return self.missing(examined.bytes, 0);
        }
        let mut records = examined.records.iter();
        for frame in &examined.frames {
            self.frame(frame, &mut records)?;
        }
        let bytes = examined.bytes;
        let rest = examined.rest;
        let Some(error) = examined.error else {
            return Ok(bytes.len() - rest.len());
        };
        let torn = self.may_be_torn().then(|| unfinished(rest)).flatten();
        let Some(at) = torn else {
            return Err(self.tampered(Check::Frame(error)));
        };
        self.torn = Some(error);
        self.report.torn_bytes += count(at);
        self.missing(bytes, bytes.len() - rest.len() + at)
    }

    /// Checks that the bytes from `at` on are all zero, as a crash leaves them.
    fn missing(&mut self, bytes: &[u8], at: usize) -> Result<usize, VerifyFailure> {
        let rest = bytes.get(at..).unwrap_or(&[]);
        if rest.iter().any(|byte| *byte != 0) {
            return Err(self.tampered(Check::Frame(FrameError::Magic)));
        }
        self.report.torn_bytes += count(rest.len());
        Ok(bytes.len())
    }

    /// Ends a segment. `rest` is the input that [`Verifier::feed`] did not consume, and `is_last`
    /// means that no segment follows.
    pub fn end_segment(&mut self, rest: &[u8], is_last: bool) -> Result<(), VerifyFailure> {
        if rest.is_empty() && self.torn.is_none() {
            return Ok(());
        }
        if !is_last || !self.may_be_torn() {
            let check = self.torn.map_or(Check::Torn, Check::Frame);
            return Err(self.tampered(check));
        }
        if self.torn.is_none() && unfinished(rest).is_none() {
            let error = next_frame(rest).err().unwrap_or(FrameError::HashDiffers);
            return Err(self.tampered(Check::Frame(error)));
        }
        self.report.torn_bytes += count(rest.len());
        Ok(())
    }

    /// Bytes of the frames that were checked.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.report.bytes
    }

    /// Returns the report, after the last segment.
    pub fn finish(mut self) -> Report {
        match self.conclude() {
            Ok(()) => {
                let open = self.calls.open().map(|(call, open)| (call.clone(), open.index));
                self.report.settle(open);
                self.report.rely_on(self.trust, self.origin.as_deref());
                self.report
            }
            Err(stop) => self.stopped(stop),
        }
    }

    /// The report of a verification that stopped.
    #[must_use]
    pub fn stopped(mut self, stop: VerifyFailure) -> Report {
        self.report.rely_on(self.trust, self.origin.as_deref());
        self.report.stop(stop);
        self.report
    }

    fn conclude(&mut self) -> Result<(), VerifyFailure> {
        let size = self.report.records;
        // The directory's checkpoints take precedence: a log that contradicts itself is tampered,
        // whatever the auditor's checkpoint says.
        let above = self.held.iter().chain(&self.next_note);
        let above = above.filter(|held| held.checkpoint.size > size);
        if let Some(held) = above.max_by_key(|held| held.holder) {
            let stop = self.tampered(Check::Short { size: held.checkpoint.size });
            return Err(match held.holder {
                CheckpointHolder::Auditor => stop.with(VerificationResult::Diverged),
                CheckpointHolder::Directory => stop,
            });
        }
        if let Some(stop) = self.unexplained.take() {
            return Err(stop);
        }
        self.check_beginning()?;
        if let Some(seen) = &self.seen {
            let check =
                if seen.index < self.report.first_record { Check::Part } else { Check::SeenLater };
            return Err(self.unseen(seen, check, VerificationResult::Incomplete));
        }
        if let Some(stop) = self.unsupported.take() {
            return Err(stop);
        }
        match self.report.covered {
            CheckpointCoverage::Nothing => return Err(self.incomplete(Check::NoCheckpoint)),
            CheckpointCoverage::NoQuorum => return Err(self.incomplete(Check::NoQuorum)),
            CheckpointCoverage::To { .. } => {}
        }
        self.is_trust_of_today()?;
        // The hash chain alone does not show whether the pruning was authorised.
        let is_unproved = self.extent == VerifyExtent::Pruned && self.depth == Depth::Chain;
        if self.extent == VerifyExtent::Part || is_unproved {
            return Err(self.incomplete(Check::Part));
        }
        Ok(())
    }

    /// Newer checkpoints may be waiting for a witness. But if the epoch has changed since the
    /// newest one that meets the quorum, the trust file is outdated.
    fn is_trust_of_today(&self) -> Result<(), VerifyFailure> {
        if self.report.uncounted == 0 {
            return Ok(());
        }
        // The record that authorises the pruning may be covered only by those checkpoints.
        let relies = self.extent == VerifyExtent::Pruned
            && self.report.pruned < Some(self.report.first_record)
            && self.pruning.signed >= Some(self.report.first_record);
        if relies || self.epoch != self.covered_epoch {
            return Err(self.incomplete(Check::OutdatedTrust));
        }
        Ok(())
    }

    /// The fault for a client's receipt that the log does not match, or that belongs to another
    /// log.
    fn unseen(
        &self,
        seen: &ClientReceipt,
        check: Check,
        verdict: VerificationResult,
    ) -> VerifyFailure {
        if self.is_of_other(seen) {
            self.tampered(Check::Origin).with(VerificationResult::Unreadable)
        } else {
            self.tampered(check).with(verdict)
        }
    }

    fn is_of_other(&self, seen: &ClientReceipt) -> bool {
        self.origin.as_ref().is_some_and(|log| *log != seen.log)
    }

    fn incomplete(&self, check: Check) -> VerifyFailure {
        let stop = VerifyFailure::at_file(VerificationResult::Incomplete, &self.file, check);
        if matches!(check, Check::NoQuorum | Check::OutdatedTrust) {
            return explain_missing_key(self.trust, stop);
        }
        stop
    }

    fn frame<'r>(
        &mut self,
        frame: &FrameFacts,
        records: &mut impl Iterator<Item = &'r RecordFacts<'r>>,
    ) -> Result<(), VerifyFailure> {
        let header = &frame.header;
        self.header(header).map_err(|check| self.tampered(check))?;
        self.epoch = header.config_epoch;
        match self.depth {
            Depth::Chain => {
                self.report.records += u64::from(header.count);
                self.checkpoints_of_chain()?;
            }
            Depth::Full => {
                for _ in 0..header.count {
                    let Some(record) = records.next() else { break };
                    self.record(header, record)?;
                }
            }
        }
        let records_now = self.report.records;
        let here = header.first_index..records_now;
        let seen = self.seen.take_if(|seen| here.contains(&seen.index));
        if let Some(seen) = seen.filter(|seen| seen.frame != frame.hash || self.is_of_other(seen)) {
            return Err(self.unseen(&seen, Check::Seen, VerificationResult::Diverged));
        }
        if self.report.signed() == records_now {
            self.report.signed_frame = Some(frame.hash);
        }
        self.chain = frame.hash;
        self.last = Some(*header);
        // A partial log may begin at any frame number, so saturate.
        self.frame_no = self.frame_no.saturating_add(1);
        self.report.frames += 1;
        self.report.bytes += count(frame.length);
        Ok(())
    }

    fn header(&mut self, header: &FrameHeader) -> Result<(), Check> {
        if self.last.is_none() && self.report.first_record > 0 {
            // Earlier frames are unavailable, so accept these values. The next seal confirms them.
            (self.frame_no, self.chain) = (header.frame_no, header.prev_frame_hash);
        }
        if header.frame_no != self.frame_no {
            return Err(Check::FrameNumber);
        }
        if header.first_index != self.report.records {
            return Err(Check::FirstIndex);
        }
        if header.prev_frame_hash != self.chain {
            return Err(Check::Chain);
        }
        let Some(last) = self.last else {
            self.report.begin_at(header);
            return Ok(());
        };
        if header.log_id != last.log_id {
            return Err(Check::LogId);
        }
        if header.wall_us < last.wall_us {
            return Err(Check::Wall);
        }
        if header.term < last.term {
            return Err(Check::Term);
        }
        if header.log_index < last.log_index {
            return Err(Check::LogIndex);
        }
        if !matches!(header.config_epoch.checked_sub(last.config_epoch), Some(0 | 1)) {
            return Err(Check::ConfigEpoch);
        }
        self.report.last_us = header.wall_us;
        Ok(())
    }

    fn record(
        &mut self,
        header: &FrameHeader,
        record: &RecordFacts<'_>,
    ) -> Result<(), VerifyFailure> {
        let index = self.report.records;
        self.tree.push(record.leaf);
        match &record.view {
            Ok(view) => {
                let checked = self.view(header, record.bytes, view);
                checked.map_err(|check| self.at_record(index, check))?;
                self.report.kinds.add(view.kind);
                self.report.payload_references += u64::from(view.payload.is_some());
                self.report.newer_members += u64::from(view.newer);
                self.report.newer_records += u64::from(view.kind == RecordKind::Newer);
                self.last_is_seal = view.kind == RecordKind::Seal;
            }
            // Continue: if the root differs from the signed one, this is tampering instead.
            Err(error) if error.is_unsupported() && index > 0 => {
                if self.unsupported.is_none() {
                    let stop = self.at_record(index, Check::Unsupported);
                    let stop = stop.with(VerificationResult::Unreadable);
                    self.unsupported = Some(stop.because(error.to_string()));
                }
                self.last_is_seal = false;
            }
            Err(error) => return Err(self.at_record(index, Check::Record(*error))),
        }
        self.report.records += 1;
        self.checkpoints().map_err(|stop| self.in_frame(index, stop))
    }

    fn view(
        &mut self,
        header: &FrameHeader,
        record: &[u8],
        view: &RecordView<'_>,
    ) -> Result<(), Check> {
        if view.t != header.wall_us {
            return Err(Check::RecordTime);
        }
        if view.node != header.node {
            return Err(Check::RecordNode);
        }
        let is_first = self.report.records == 0;
        match view.genesis {
            Some(genesis) if is_first => self.genesis(header, record, &genesis)?,
            None if !is_first => {}
            Some(_) | None => return Err(Check::Genesis),
        }
        self.epoch(header, view)?;
        if let Some(term) = view.term {
            let lead = Some((term, view.node));
            if term != header.term || self.lead >= lead {
                return Err(Check::RecordTerm);
            }
            self.lead = lead;
        }
        if let Some(key) = &view.key {
            // The former key is unknown after an unsupported record, or if records are missing.
            let known = self.log_key.as_ref();
            let known = if self.unsupported.is_none() { known } else { None };
            if known.is_some_and(|known| key.former.decode() != **known) {
                return Err(Check::KeyFormer);
            }
            if !is_signed_correctly(key, header.config_epoch) {
                return Err(Check::KeyChange);
            }
            self.key_changes += 1;
            self.trust_key(key.former);
            self.trust_key(key.log_key);
            self.log_key = Some(key.log_key.decode().into_owned());
        }
        if let Some(seal) = &view.seal {
            self.seal(header, seal)?;
        }
        self.pruning.declared = self.pruning.declared.max(view.pruned);
        if view.kind == RecordKind::Clock {
            self.report.clock_records += 1;
        }
        if self.unsupported.is_none() {
            self.active.record(view)?;
            self.calls.record(self.report.records, view)?;
        }
        Ok(())
    }

    /// Notes a key that the log had or has. If the trust file names it, the log is trusted.
    fn trust_key(&mut self, key: RecordText<'_>) {
        let mut logs = self.trust.logs().iter();
        if logs.any(|log| key == *log.to_string()) {
            self.trusted_key = true;
            self.unexplained = None;
        }
    }

    /// Checks that a record begins an epoch exactly if it is the first in a frame with a new epoch.
    fn epoch(&self, header: &FrameHeader, view: &RecordView<'_>) -> Result<(), Check> {
        let is_first = self.report.records == header.first_index;
        let goes_on = match &self.last {
            Some(last) => last.config_epoch != header.config_epoch,
            // The previous epoch is unknown, so rely on the record itself.
            None => self.report.first_record > 0 && view.epoch.is_some(),
        };
        let begun = (goes_on && is_first).then_some(header.config_epoch);
        if view.epoch == begun { Ok(()) } else { Err(Check::RecordEpoch) }
    }

    fn genesis(
        &mut self,
        header: &FrameHeader,
        record: &[u8],
        genesis: &GenesisView<'_>,
    ) -> Result<(), Check> {
        let origin = genesis.origin.decode();
        let expected = self.origin.as_ref();
        if !self.trust.names(&origin) || expected.is_some_and(|expected| *expected != origin) {
            self.report.origin = Some(origin.into_owned());
            // If a trusted key signed a checkpoint here, the log was replaced with another.
            // Otherwise, two files were mixed up.
            return Err(if self.is_vouched() { Check::Origin } else { Check::OtherLog });
        }
        if head::log_id(&origin, record) != header.log_id {
            return Err(Check::LogId);
        }
        if let Some(prior) = genesis.prior {
            self.report.continues = Some(prior.decode().into_owned());
            self.active.allow_missing_start();
        }
        self.report.origin = Some(origin.to_string());
        self.trust_key(genesis.log_key);
        self.log_key = Some(genesis.log_key.decode().into_owned());
        self.origin = Some(origin.into_owned());
        Ok(())
    }

    fn seal(&mut self, header: &FrameHeader, seal: &SealView<'_>) -> Result<(), Check> {
        if header.count != 1 {
            return Err(Check::SealAlone);
        }
        let agrees = seal.chain.raw() == hex(&header.prev_frame_hash)
            && seal.index == header.first_index
            && seal.frame == header.frame_no
            && seal.term == header.term
            && seal.log_index == header.log_index
            && seal.config_epoch == header.config_epoch;
        if !agrees {
            return Err(Check::SealHeader);
        }
        let previous = self.previous.map(|hash| hex(&hash));
        let is_known = previous.is_some() || self.report.first_record == 0;
        if is_known && seal.previous.map(RecordText::raw) != previous.as_deref() {
            return Err(Check::SealPrevious);
        }
        // The tree already includes the seal, so this is the checkpoint that the seal ends. For a
        // partial log without checkpoints, the origin is unknown.
        let size = self.tree.size();
        let root = self.tree.root();
        let origin = if self.pruning.has_tree() { self.origin.clone() } else { None };
        self.previous = origin.map(|origin| {
            let body = Checkpoint { origin, size, root }.body();
            Sha256::digest(body).into()
        });
        Ok(())
    }

    const fn may_be_torn(&self) -> bool {
        self.report.records >= self.signed_to
    }

    /// The stop for a failed check: the log is tampered, unless two files were mixed up.
    fn tampered(&self, check: Check) -> VerifyFailure {
        let verdict = if check == Check::OtherLog {
            VerificationResult::Unreadable
        } else {
            VerificationResult::Tampered
        };
        // If records are skipped, the frame number is unknown until the first frame is read.
        let is_numbered = self.frame_no > 0 || self.report.first_record == 0;
        let finding = AuditLogFinding {
            file: self.file.clone(),
            frame: is_numbered.then_some(self.frame_no),
            record: Some(self.report.records),
            check,
            detail: None,
        };
        VerifyFailure(Box::new((verdict, finding)))
    }

    fn at_record(&self, index: u64, check: Check) -> VerifyFailure {
        self.in_frame(index, self.tampered(check))
    }

    fn in_frame(&self, index: u64, mut stop: VerifyFailure) -> VerifyFailure {
        stop.0.1.frame = Some(self.frame_no);
        stop.0.1.record = Some(index);
        stop
    }
}

/// Whether the signatures of a `key` record, if it has any, are valid and are about this record.
fn is_signed_correctly(key: &KeyView<'_>, epoch: u32) -> bool {
    let former = key.former.decode();
    let new = key.log_key.decode();
    let origin = former.split('+').next().unwrap_or_default();
    key.signatures.is_none_or(|text| {
        SignedKeyChange::parse(origin, text.raw()).is_some_and(|change| {
            change.epoch() == epoch
                && change.former().to_string() == former
                && change.new_key().to_string() == new
        })
    })
}

/// Says which file to get, if checkpoints do not count because the trust file lacks the log's key.
pub(crate) fn explain_missing_key(trust: &Trust, stop: VerifyFailure) -> VerifyFailure {
    if !trust.lacks_newest_key() {
        return stop;
    }
    let cause = "the log has a new signing key that no key of your trust file vouches for, as \
                 after a leak; get the current `trust.policy` from the operator, separately from \
                 the log";
    stop.because(cause.to_owned())
}

fn count(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}
