//! Verifies that a log's missing oldest records were pruned with permission, and handles the hashes
//! that replace them.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;

use super::{Depth, NoteFile, Verifier, VerifyExtent, VerifyFailure};
use crate::check::Check;
use crate::layout::{SEGMENTS, segment_name};
use crate::report::{CheckpointCoverage, VerificationResult};

/// A fault in the tiles of a pruned log. It is reported only if no tampering is found.
#[derive(Clone, Debug)]
pub enum TileFault {
    /// The tiles do not give the tree of the pruned records, so no root can be compared.
    NoTree(VerifyFailure),
    /// The tiles do not link a checkpoint from the pruned range to the tree.
    OldCheckpoint(VerifyFailure),
}

/// The verifier's state about the pruned records.
#[derive(Clone, Debug, Default)]
pub(super) struct PruningFacts {
    /// `before` of the newest `prune` record. It counts once a trusted checkpoint covers it.
    pub(super) declared: Option<u64>,
    /// As `declared`, but only for records that some checkpoint covers.
    pub(super) signed: Option<u64>,
    /// A checkpoint covers a record that only a newer version can read, which may allow more
    /// pruning.
    pub(super) is_in_doubt: bool,
    tiles: Option<TileFault>,
}

impl PruningFacts {
    pub(super) const fn has_tree(&self) -> bool {
        !matches!(self.tiles, Some(TileFault::NoTree(_)))
    }
}

impl<N: Iterator<Item = Result<NoteFile, VerifyFailure>>> Verifier<'_, N> {
    /// Sets the facts about the skipped records: the origin in the log's signed checkpoints, and
    /// any fault of the tiles. Call before the first segment.
    pub fn know(&mut self, origin: Option<String>, tiles: Option<TileFault>) {
        self.origin = self.origin.take().or(origin);
        self.pruning.tiles = tiles;
    }

    /// Fails if the log's beginning is missing and no record allows that, even if verification is
    /// otherwise inconclusive. Then reports any fault of the tiles.
    pub(super) fn check_beginning(&mut self) -> Result<(), VerifyFailure> {
        let first = Some(self.report.first_record);
        let is_missing = if self.pruning.has_tree() {
            self.extent == VerifyExtent::Pruned
                && self.depth == Depth::Full
                && matches!(self.report.covered, CheckpointCoverage::To { .. })
                && self.pruning.signed < first
                && !self.pruning.is_in_doubt
        } else {
            self.pruning.declared < first
        };
        if is_missing {
            return Err(self.missing_beginning());
        }
        match self.pruning.tiles.take() {
            Some(TileFault::NoTree(stop) | TileFault::OldCheckpoint(stop)) => Err(stop),
            None => Ok(()),
        }
    }

    /// Names the first record that is missing.
    fn missing_beginning(&self) -> VerifyFailure {
        let first = self.report.first_record;
        let allowed =
            if self.pruning.has_tree() { self.pruning.signed } else { self.pruning.declared };
        let file = format!("{SEGMENTS}/{}", segment_name(first));
        let mut stop =
            VerifyFailure::at_file(VerificationResult::Tampered, &file, Check::SegmentName);
        stop.0.1.record = Some(allowed.unwrap_or(0));
        stop.because(if self.pruning.declared >= Some(first) {
            "a `prune` record allows deleting older records, but no trusted checkpoint covers \
             it; a newer copy of the log may have one"
                .to_owned()
        } else {
            format!("the records from here up to record {first} are missing")
        })
    }
}
