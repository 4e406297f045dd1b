//! Verifies that a log's missing oldest records were pruned with permission, and handles the hashes
//! that replace them.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;

use super::{Depth, NoteFile, Stop, Verifier, VerifyExtent};
use crate::check::Check;
use crate::layout::{SEGMENTS, segment_name};
use crate::report::{BookVerdict, Covered};

/// What the tiles of a pruned log fail to give. It is reported only if nothing was tampered with.
#[derive(Clone, Debug)]
pub enum TileFault {
    /// The tree of the records that are gone, so no root can be compared.
    NoTree(Stop),
    /// The hashes that lead from a checkpoint of that time to the tree.
    OldCheckpoint(Stop),
}

/// What is known of the records that are gone.
#[derive(Clone, Debug, Default)]
pub(super) struct PruningFacts {
    /// `before` of the newest `prune` record; it counts once a checkpoint does that covers it.
    pub(super) declared: Option<u64>,
    /// The same, as far as any checkpoint covers it.
    pub(super) signed: Option<u64>,
    /// A checkpoint covers a record that only a newer program can read, which may allow more.
    pub(super) is_in_doubt: bool,
    tiles: Option<TileFault>,
}

impl PruningFacts {
    pub(super) const fn has_tree(&self) -> bool {
        !matches!(self.tiles, Some(TileFault::NoTree(_)))
    }
}

impl<N: Iterator<Item = Result<NoteFile, Stop>>> Verifier<'_, N> {
    /// What was found out about the records that are skipped: the origin of the log's signed notes,
    /// and what is wrong with the tiles. Before the first segment.
    pub fn know(&mut self, origin: Option<String>, tiles: Option<TileFault>) {
        self.origin = self.origin.take().or(origin);
        self.pruning.tiles = tiles;
    }

    /// The beginning is missing where no record allows it, whatever else keeps the log from being
    /// judged. After that, a fault of the tiles.
    pub(super) fn check_beginning(&mut self) -> Result<(), Stop> {
        let first = Some(self.report.first_record);
        let is_missing = if self.pruning.has_tree() {
            self.extent == VerifyExtent::Pruned
                && self.depth == Depth::Full
                && matches!(self.report.covered, Covered::To { .. })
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
    fn missing_beginning(&self) -> Stop {
        let first = self.report.first_record;
        let allowed = if self.pruning.has_tree() {
            self.pruning.signed
        } else {
            self.pruning.declared
        };
        let file = format!("{SEGMENTS}/{}", segment_name(first));
        let mut stop = Stop::at_file(BookVerdict::Tampered, &file, Check::SegmentName);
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
