//! Unpacks only the records after the newest state, so that the time does not depend on the log's
//! age.
//!
//! The state has the Merkle tree of the records before it. That tree and the later records must
//! give the root of a signed checkpoint, and one of those records must have the state's digest. So
//! nothing that a restore uses rests on the records that are not read.

use std::fs;

use tollbook_audit::tree::Tree;
use tollbook_audit::{Head, layout as local};
use tollbook_state::{State, codec};

use super::{Unpacking, write};
use crate::archive::FrameEnd;
use crate::compression;
use crate::error::{ArchiveError, ObjectFault};
use crate::layout::{ArchivedFile, FILE_BYTES_MAX, FileKind, OBJECT_BYTES_MAX};
use crate::ranges::RangeReader;
use crate::state::{KeyedRows, RowSnapshot};
use crate::store::ObjectVersion;

/// How many of the newest states are tried. Each attempt fetches the records after it again.
const STATES_TRIED: usize = 3;

impl Unpacking<'_> {
    /// Returns the tree of the records before the first that it has saved. `None` if the archive
    /// has no state.
    pub(super) fn recent_records(
        &mut self,
        states: &[(u64, ObjectVersion)],
        tell: &mut dyn FnMut(&str),
    ) -> Result<Option<Tree>, ArchiveError> {
        let mut faults = Vec::new();
        for (size, object) in states.iter().rev().take(STATES_TRIED) {
            match self.records_after(*size, object, tell) {
                Ok(tree) => return Ok(Some(tree)),
                Err(ArchiveError::Object(problem)) => faults.push(problem),
                Err(error) => return Err(error),
            }
            drop(fs::remove_dir_all(&self.log));
            self.signed = 0;
        }
        faults.into_iter().next().map_or(Ok(None), |newest| Err(newest.into()))
    }

    fn records_after(
        &mut self,
        size: u64,
        object: &ObjectVersion,
        tell: &mut dyn FnMut(&str),
    ) -> Result<Tree, ArchiveError> {
        let (bytes, _) = compression::read(&*self.archive.store, object, OBJECT_BYTES_MAX)?;
        let rows = codec::decode::<KeyedRows>(&bytes).ok();
        let state = rows.and_then(|rows| State::load(rows.into_iter()).ok());
        let head = state.as_ref().and_then(State::head).filter(|head| head.size() == size);
        let head = head.ok_or_else(|| ObjectFault::Changed.of(&object.key))?;

        let mut end = self.rest_of_segment(head)?;
        let mut later = self.archive.files(FileKind::Segment)?;
        later.retain(|first| *first > head.segment().0);
        for (done, first) in later.iter().copied().enumerate() {
            tell(&format!("segment {} of {} after the state", done + 1, later.len()));
            if first > end.next {
                return Err(self.gap_before(end).into());
            }
            end = self.segment(first, end)?;
        }
        match (RowSnapshot { size, bytes }).find_record((self.into, self.signed)) {
            Some(_) => Ok(head.tree().clone()),
            None => Err(ObjectFault::NotRecorded.of(&object.key).into()),
        }
    }

    /// Saves the frames that follow the head in its segment, as a segment of their own.
    fn rest_of_segment(&mut self, head: &Head) -> Result<FrameEnd, ArchiveError> {
        let (first, offset) = head.segment();
        let file = ArchivedFile::Segment(first);
        // Listed first, so that the parts below have all that its checkpoints cover.
        let objects = self.archive.objects(file, &mut self.problems)?;
        let bytes = RangeReader::default().read(self.archive, file, &(offset..FILE_BYTES_MAX))?;
        let mut end = FrameEnd { next: head.size(), hash: Some(head.chain()) };
        if !bytes.is_empty() {
            let changed = || ObjectFault::Changed.of(&file.folder(&self.archive.log));
            end = FrameEnd::after(Some(end), &bytes).ok_or_else(changed)?;
            let name = local::segment_name(head.size());
            write(&self.log.join(local::SEGMENTS).join(name), &bytes)?;
        }
        self.end_segment(file, &objects, offset.saturating_add(bytes.len() as u64), end)
    }
}
