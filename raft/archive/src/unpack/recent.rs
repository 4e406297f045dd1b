//! Unpacks only the records after a point, so that the time does not depend on the log's age.
//!
//! The point has the Merkle tree of the records before it. That tree and the later records must
//! give the root of a signed checkpoint, and one of those records must have the point's hash. So
//! nothing that a restore uses rests on the records that are not read.

use std::iter;

use tollbook_state::{HEAD_ROW, State};

use super::Unpacking;
use crate::archive::FrameEnd;
use crate::error::{ArchiveError, ObjectFault};
use crate::layout::{ArchivedFile, FileKind};
use crate::required::RequiredObjects;

/// Where an object says that the audit log stood when it was written.
#[derive(Debug)]
pub(super) struct ClaimedHead<'a> {
    pub(super) key: &'a str,
    pub(super) size: u64,
    /// The value of its [`HEAD_ROW`].
    pub(super) row: Vec<u8>,
}

impl Unpacking<'_> {
    /// Replaces the unpacked records by those that follow the head.
    pub(super) fn records_after(
        &mut self,
        claimed: ClaimedHead<'_>,
        tell: &mut dyn FnMut(&str),
    ) -> Result<(), ArchiveError> {
        self.forget_records();
        let state = State::load(iter::once((HEAD_ROW.to_vec(), claimed.row))).ok();
        let head = state.as_ref().and_then(State::head).filter(|head| head.size() == claimed.size);
        let head = head.ok_or_else(|| ObjectFault::Changed.of(claimed.key))?;

        let (segment, offset) = head.segment();
        let before = FrameEnd { next: head.size(), hash: Some(head.chain()) };
        let mut end = self.segment_from(ArchivedFile::Segment(segment), offset, before)?;
        let mut later = self.archive.files(FileKind::Segment)?;
        later.retain(|first| *first > segment);
        for (done, first) in later.iter().copied().enumerate() {
            tell(&format!("segment {} of {} after the state", done + 1, later.len()));
            if first > end.next {
                return Err(self.gap_before(end).into());
            }
            end = self.segment(first, end)?;
        }
        self.required = RequiredObjects::read(self.into, head.size(), self.signed);
        self.tree_before = Some(head.tree().clone());
        Ok(())
    }
}
