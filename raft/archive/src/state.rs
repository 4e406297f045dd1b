//! Snapshots of the state's rows. A snapshot counts only if the audit log has its digest.

use std::io;
use std::path::Path;

use sha2::{Digest as _, Sha256};

use tollbook_audit::dir::{Records, segments};
use tollbook_audit::read::RecordKind;
use tollbook_audit::{Head, hex};
use tollbook_state::{ArchivedRows, State, codec};

use crate::archive::Archive;
use crate::compression;
use crate::error::{ArchiveError, ObjectFault, ObjectProblem};
use crate::layout::{self, COMPRESSED, OBJECT_BYTES_MAX, STATE};
use crate::store::{ObjectStore, ObjectVersion, originals};

/// The `action` of the `access` record that has a snapshot's digest.
pub const RECORD_ACTION: &str = "archive_state";

/// The `action` of the `access` record which says that a state is in the archive.
pub const STORED_ACTION: &str = "archive_state_stored";
/// How many bytes of rows are read at once.
const PAGE_BYTES: usize = 256 << 10;
/// A digest is recorded within seconds of its snapshot, so within this many records.
const RECORDED_WITHIN: usize = 10_000_000;
/// How many of the newest snapshots a reader tries.
const SNAPSHOTS_TRIED: usize = 24;

pub(crate) type KeyedRows = Vec<(Vec<u8>, Vec<u8>)>;

/// A point-in-time view of the state on a node's disk.
pub trait StateRows {
    /// The rows with keys above `after`, in order: at least one if any remain, and about `bytes`.
    fn rows(&self, after: &[u8], bytes: usize) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>>;
}

impl<F: Fn(&[u8], usize) -> io::Result<KeyedRows>> StateRows for F {
    fn rows(&self, after: &[u8], bytes: usize) -> io::Result<KeyedRows> {
        self(after, bytes)
    }
}

/// The rows whose key begins with one of these bytes.
pub(crate) fn rows_of(
    state: &dyn StateRows,
    firsts: impl IntoIterator<Item = u8>,
) -> io::Result<KeyedRows> {
    let mut found = Vec::new();
    for first in firsts {
        // No key is as long as this, so it sorts after every key with the byte before.
        let mut after = [&[first.saturating_sub(1)][..], &[u8::MAX; 4096]].concat();
        let mut bytes = 1;
        loop {
            let mut page = state.rows(&after, bytes)?;
            page.retain(|(key, _)| key.first() == Some(&first));
            let Some((last, _)) = page.last() else { break };
            (after, bytes) = (last.clone(), PAGE_BYTES);
            found.append(&mut page);
        }
    }
    Ok(found)
}

/// Encoded rows, as of one size of the audit log.
#[derive(Clone)]
pub struct RowSnapshot {
    pub(crate) size: u64,
    pub(crate) bytes: Vec<u8>,
}

impl std::fmt::Debug for RowSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RowSnapshot({})", self.size)
    }
}

impl RowSnapshot {
    /// The rows that may be stored write-once, and the private rows that complete them.
    #[must_use]
    pub fn of_state(state: &State) -> [Self; 2] {
        let size = state.head().map_or(0, Head::size);
        let ArchivedRows { write_once, private } = state.archived_rows();
        [write_once, private].map(|bytes| Self { size, bytes })
    }

    /// The number of records whose changes it includes.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    pub(crate) fn digest(&self) -> String {
        hex(&Sha256::digest(&self.bytes))
    }

    /// The `query` of the record that must be signed and archived before this snapshot is stored.
    #[must_use]
    pub fn record_query(&self) -> String {
        format!("sha256={}", self.digest())
    }

    /// The `query` of the record that is written once this state is stored.
    #[must_use]
    pub fn stored_query(&self) -> String {
        format!("size={}", self.size)
    }

    pub(crate) fn compressed(&self) -> Result<Vec<u8>, ArchiveError> {
        if self.bytes.len() as u64 > OBJECT_BYTES_MAX {
            let message = "the state is larger than 1 GiB, so it cannot be archived; use backups";
            return Err(ArchiveError::Store(message.to_owned()));
        }
        compression::compress(&self.bytes)
    }

    /// The index of the record with this snapshot's digest, among a log folder's signed records.
    pub(crate) fn find_record(&self, (log, signed): (&Path, u64)) -> Option<u64> {
        // Records escape quotes, so no text can imitate these fields.
        let query = self.record_query();
        let end = format!(r#","action":"{RECORD_ACTION}","query":"{query}"}}"#);
        // The secrets can be a few records older than the state at which a recent log begins.
        let first = segments(log).ok()?.first().copied()?.max(self.size);
        let records = Records::open(log, first).ok()?.map_while(Result::ok);
        let mut records = records.take(RECORDED_WITHIN).take_while(|(index, _)| *index < signed);
        let found =
            records.find(|(_, it)| RecordKind::Access.is_of(it) && it.ends_with(end.as_bytes()));
        found.map(|(index, _)| index)
    }
}

/// Where a snapshot stands in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchivedState {
    /// The number of records whose changes it includes.
    pub size: u64,
    /// The index of the record with its digest. Trust it only if a checkpoint covers that record.
    pub recorded_at: u64,
}

/// The newest of these snapshots, each with its size, whose digest is among the log folder's
/// signed records.
pub(crate) fn newest_recorded<'a>(
    store: &dyn ObjectStore,
    snapshots: impl DoubleEndedIterator<Item = (u64, &'a ObjectVersion)>,
    log: (&Path, u64),
    problems: &mut Vec<ObjectProblem>,
) -> Result<Option<(ArchivedState, KeyedRows)>, ArchiveError> {
    for (size, object) in snapshots.rev().take(SNAPSHOTS_TRIED) {
        let snapshot = match compression::read(store, object, OBJECT_BYTES_MAX) {
            Ok((bytes, _)) => RowSnapshot { size, bytes },
            Err(ArchiveError::Object(problem)) => {
                problems.push(problem);
                continue;
            }
            Err(error) => return Err(error),
        };
        let recorded = snapshot.find_record(log);
        match recorded.zip(codec::decode(&snapshot.bytes).ok()) {
            Some((recorded_at, rows)) => {
                return Ok(Some((ArchivedState { size, recorded_at }, rows)));
            }
            None => problems.push(ObjectFault::NotRecorded.of(&object.key)),
        }
    }
    Ok(None)
}

impl Archive {
    /// Stores the first snapshot of [`RowSnapshot::of_state`].
    pub fn put_state(&self, snapshot: &RowSnapshot) -> Result<(), ArchiveError> {
        let key = layout::state_key(&self.log, snapshot.size);
        self.create(&key, &snapshot.compressed()?).map(drop)
    }

    /// The stored snapshots of the state with their sizes, oldest first.
    pub(crate) fn states(
        &self,
        problems: &mut Vec<ObjectProblem>,
    ) -> Result<Vec<(u64, ObjectVersion)>, ArchiveError> {
        let objects = originals(&*self.store, &format!("{STATE}/{}/", self.log), problems)?;
        let sized = |it: ObjectVersion| Some((layout::number(it.name(), COMPRESSED)?, it));
        Ok(objects.into_iter().filter_map(sized).collect())
    }
}
