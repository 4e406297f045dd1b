//! Turns an archive into the files of a backup, which every reader and verifier can open.

mod compare;
mod recent;

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use tollbook_audit::dir::{TileWriter, TreeEdge};
use tollbook_audit::layout as local;
use tollbook_audit::payload::{EXPIRED_FILE, format_expired};
use tollbook_audit::tree::Tree;
use tollbook_state::{DiskDayKey, State, codec, join_archived_rows};

use crate::archive::{Archive, FrameEnd, Part, parts_among};
use crate::error::{ArchiveError, ObjectFault, ObjectProblem, excuse_delete_markers};
use crate::folder::FolderStore;
use crate::keys::KeyStore;
use crate::layout::{self, ArchivedFile, FileKind, NOTE, RECORDS, TEXT_BYTES_MAX, edge_name};
use crate::parallel::{FETCHED_AT_ONCE, fetch_each};
use crate::required::RequiredObjects;
use crate::state::{ArchivedState, newest_recorded};
use crate::store::{ObjectStore, ObjectVersion};

/// The state's file in a backup.
const STATE_FILE: &str = "state";

/// What an archive is unpacked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnpackPurpose {
    /// The newest state and the records after it.
    RestoreRecent,
    /// All records and the newest state.
    Restore,
    /// Also the payloads.
    Read,
    /// Also all checkpoints and states. Any object that the records require must exist.
    Verify,
}

/// What an archive had. Nothing has been checked against a trust file yet.
#[derive(Clone, Debug, Default)]
pub struct Unpacked {
    /// The log ID, as keys spell it.
    pub log: String,
    /// The first record. It is above 0 if earlier records were pruned and are not in the archive.
    pub first_record: u64,
    /// After [`UnpackPurpose::RestoreRecent`]: the state's tree of the records before that one.
    pub tree_before: Option<Tree>,
    /// The newest state, which is then in the file `state`.
    pub state: Option<ArchivedState>,
    /// The newest credentials and known values, which are part of that file.
    pub secrets: Option<ArchivedState>,
    /// When verifying: the payloads and day keys from this record on may not be uploaded yet.
    pub settled: u64,
    /// The objects that somebody has changed, deleted or overwritten, as far as they could be done
    /// without. A missing or changed part of a segment is an error instead.
    pub problems: Vec<ObjectProblem>,
}

/// Whether a folder has the archive's layout, and is no data directory, backup or export.
#[must_use]
pub fn is_archive(folder: &Path) -> bool {
    let has = |name: &str| folder.join(name).is_dir();
    has(RECORDS) && !has("log") && !has(local::SEGMENTS)
}

/// [`unpack`] for a folder, which may have the erasable objects too.
pub fn unpack_folder(
    folder: &Path,
    log: Option<&str>,
    into: (&Path, UnpackPurpose),
) -> Result<Unpacked, ArchiveError> {
    let store: Arc<dyn ObjectStore> = Arc::new(FolderStore::new(folder));
    let archive = Archive::find(Arc::clone(&store), log)?;
    unpack(&archive, Some(store), into, &mut |_| {})
}

/// Writes `log/`, `trust.policy` and `state` into an empty folder. The files are not synced. `tell`
/// receives the progress.
pub fn unpack(
    archive: &Archive,
    keys: Option<Arc<dyn ObjectStore>>,
    (into, purpose): (&Path, UnpackPurpose),
    tell: &mut dyn FnMut(&str),
) -> Result<Unpacked, ArchiveError> {
    fs::create_dir_all(into).map_err(ArchiveError::at(into))?;
    // Asked first, so that the listings below have all that these records require.
    let settled = if purpose == UnpackPurpose::Verify { archive.settled_size()? } else { 0 };
    let mut unpacking = Unpacking {
        archive,
        purpose,
        into,
        log: into.join("log"),
        problems: Vec::new(),
        next_part: None,
        signed: 0,
        settled,
    };
    // A snapshot is stored after the record of its digest, so these are read before the records.
    let states = archive.states(&mut unpacking.problems)?;
    let copies = tempfile::tempdir_in(into).map_err(ArchiveError::at(into))?;
    let local = FolderStore::new(copies.path());
    if let Some(store) = keys {
        KeyStore::list(store, &archive.log)?.copy_to(&local)?;
    }
    let keys = KeyStore::list(Arc::new(local), &archive.log)?;
    let tree_before = match purpose {
        UnpackPurpose::RestoreRecent => unpacking.recent_records(&states, tell)?,
        UnpackPurpose::Read | UnpackPurpose::Restore | UnpackPurpose::Verify => None,
    };
    let first_record = match &tree_before {
        Some(tree) => tree.size(),
        None => unpacking.records(tell)?,
    };
    let required = RequiredObjects::read(into, first_record, unpacking.signed);
    let (state, secrets) = unpacking.state(&states, &keys, &required)?;
    if purpose == UnpackPurpose::Verify {
        let stored = read_state(into)?;
        let retained = unpacking.first_retained(&required, &stored, &keys)?;
        unpacking.payloads(retained, tell)?;
        tell("comparing the payloads, keys and states with the records");
        let keys = Some((&keys, &stored)).filter(|_| state.is_some() && !keys.is_empty());
        unpacking.compare_private_rows(state, settled, keys);
        let first = retained.max(first_record).max(required.pruned_before);
        unpacking.compare_payloads((first, settled), &required, keys);
        unpacking.compare_states(&states, settled, &required)?;
    } else if purpose == UnpackPurpose::Read {
        unpacking.payloads(keys.expired_before(), tell)?;
    }
    excuse_delete_markers(&mut unpacking.problems, required.pruned_before);
    Ok(Unpacked {
        log: archive.log.clone(),
        first_record,
        tree_before,
        state,
        secrets,
        settled,
        problems: unpacking.problems,
    })
}

struct Unpacking<'a> {
    archive: &'a Archive,
    purpose: UnpackPurpose,
    into: &'a Path,
    log: PathBuf,
    problems: Vec<ObjectProblem>,
    /// The key that a further part of the last segment would have.
    next_part: Option<String>,
    /// The size of the newest checkpoint so far.
    signed: u64,
    /// See [`Unpacked::settled`].
    settled: u64,
}

impl Unpacking<'_> {
    /// Returns the first record's index.
    fn records(&mut self, tell: &mut dyn FnMut(&str)) -> Result<u64, ArchiveError> {
        let segments = self.archive.files(FileKind::Segment)?;
        let start = |next| FrameEnd { next, hash: None };
        let (mut end, mut beginning, mut gap) = (start(0), None, None);
        for (done, first) in segments.iter().copied().enumerate() {
            tell(&format!("segment {} of {}", done + 1, segments.len()));
            if first > end.next {
                gap.get_or_insert_with(|| self.gap_before(end));
            }
            // Missing records are no fault if they were pruned: the log then begins after them.
            if gap.is_some() {
                let Some(edge) = self.edge(first)? else {
                    continue;
                };
                drop(fs::remove_dir_all(&self.log));
                (end, beginning) = (start(first), gap.take().map(|gap| (first, edge, gap)));
            }
            match self.segment(first, end) {
                Ok(after) => end = after,
                Err(ArchiveError::Object(problem)) if problem.fault == ObjectFault::Missing => {
                    gap = Some(problem);
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(problem) = gap {
            return Err(problem.into());
        }
        let (first, tiles) = match beginning {
            Some((first, _, gap)) if !self.was_pruned(first) => return Err(gap.into()),
            Some((first, edge, _)) => (first, TileWriter::begin(self.into, first, edge)),
            None => (0, TileWriter::open(self.into)),
        };
        let mut tiles = tiles.map_err(ArchiveError::at(&self.log))?;
        let extended = tiles.extend(end.next, u64::MAX).map_err(std::io::Error::other);
        extended.map_err(ArchiveError::at(&self.log))?;
        Ok(first)
    }

    /// Saves a segment that follows `before`, and returns its end.
    fn segment(&mut self, first: u64, before: FrameEnd) -> Result<FrameEnd, ArchiveError> {
        let file = ArchivedFile::Segment(first);
        let objects = self.archive.objects(file, &mut self.problems)?;
        // A crash can leave an empty folder.
        if objects.is_empty() {
            return Ok(before);
        }
        let path = self.log.join(local::SEGMENTS).join(local::segment_name(first));
        let (length, end) =
            self.write_file(file, &parts_among(file, &objects), Some(before), &path)?;
        self.end_segment(file, &objects, length, end.unwrap_or(before))
    }

    /// Saves a segment's checkpoints, and checks that its `length` bytes have all that they cover.
    fn end_segment(
        &mut self,
        file: ArchivedFile,
        objects: &[ObjectVersion],
        length: u64,
        end: FrameEnd,
    ) -> Result<FrameEnd, ArchiveError> {
        self.signed = self.checkpoint(objects)?.unwrap_or(self.signed);
        if self.signed > end.next {
            return Err(self.archive.missing(file, length).into());
        }
        self.next_part = Some(file.part_key(&self.archive.log, length));
        Ok(end)
    }

    /// The problem of a segment that begins after `end`.
    fn gap_before(&self, end: FrameEnd) -> ObjectProblem {
        let mut key = ArchivedFile::Segment(end.next).part_key(&self.archive.log, 0);
        // Without a checkpoint above it, the gap may also be in the segment before.
        if let Some(part) = &self.next_part {
            key = format!("{part}` or `{key}");
        }
        ObjectFault::Missing.of(&key)
    }

    /// Whether a checkpoint covers the record of a pruning up to `first`.
    fn was_pruned(&self, first: u64) -> bool {
        RequiredObjects::read(self.into, first, self.signed).pruned_before >= first
    }

    /// The hashes that stand for the records below `first`. The verifier checks them.
    fn edge(&self, first: u64) -> Result<Option<TreeEdge>, ArchiveError> {
        let bytes = self.archive.index(&edge_name(first))?;
        Ok(bytes.and_then(|bytes| codec::decode(&bytes).ok()))
    }

    /// Saves a segment's trust file, and its newest checkpoint or all. Returns the newest's size.
    fn checkpoint(&self, objects: &[ObjectVersion]) -> Result<Option<u64>, ArchiveError> {
        let read = |object: &ObjectVersion| self.archive.store.read(object, TEXT_BYTES_MAX);
        if let Some(trust) = objects.iter().find(|it| it.name() == local::TRUST) {
            write(&self.into.join(local::TRUST), &read(trust)?.bytes)?;
        }
        let notes = objects.iter().filter_map(|it| Some((layout::number(it.name(), NOTE)?, it)));
        let wanted = if self.purpose == UnpackPurpose::Verify { usize::MAX } else { 1 };
        let notes: Vec<_> = notes.rev().take(wanted).collect();
        let newest = notes.first().map(|(size, _)| *size);
        for ((size, _), note) in fetch_each(&notes, FETCHED_AT_ONCE, |(_, note)| read(note)) {
            let note = note?.bytes;
            write(&self.log.join(local::CHECKPOINTS).join(local::note_name(*size)), &note)?;
            if Some(*size) == newest {
                write(&self.log.join(local::CHECKPOINT), &note)?;
            }
        }
        Ok(newest)
    }

    fn write_file(
        &self,
        file: ArchivedFile,
        parts: &[Part],
        before: Option<FrameEnd>,
        path: &Path,
    ) -> Result<(u64, Option<FrameEnd>), ArchiveError> {
        let mut out = create(path)?;
        let take = |bytes: &[u8]| out.write_all(bytes).map_err(ArchiveError::at(path));
        self.archive.each_part(file, parts, before, take)
    }

    /// A payload file with a bad part is saved up to that part.
    fn payloads(
        &mut self,
        expired_before: u64,
        tell: &mut dyn FnMut(&str),
    ) -> Result<(), ArchiveError> {
        let (folder, files) =
            (self.log.join(local::PAYLOADS), self.archive.files(FileKind::Payloads)?);
        if expired_before > 0 {
            write(&folder.join(EXPIRED_FILE), format_expired(expired_before).as_bytes())?;
        }
        for (done, number) in files.iter().copied().enumerate() {
            if files.get(done + 1).is_some_and(|next| *next <= expired_before) {
                continue;
            }
            tell(&format!("payload file {} of {}", done + 1, files.len()));
            let file = ArchivedFile::Payloads(number);
            let parts = parts_among(file, &self.archive.objects(file, &mut self.problems)?);
            match self.write_file(file, &parts, None, &folder.join(local::payload_name(number))) {
                Err(ArchiveError::Object(problem)) if !parts.is_empty() => {
                    self.problems.push(problem);
                }
                Ok(_) | Err(ArchiveError::Object(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn state(
        &mut self,
        states: &[(u64, ObjectVersion)],
        keys: &KeyStore,
        required: &RequiredObjects,
    ) -> Result<(Option<ArchivedState>, Option<ArchivedState>), ArchiveError> {
        let log = (self.into, self.signed);
        let (states, problems) = (states.iter().map(|(size, it)| (*size, it)), &mut self.problems);
        let Some((mut state, mut rows)) =
            newest_recorded(&*self.archive.store, states, log, problems)?
        else {
            return Ok((None, None));
        };
        let private = keys.private(state.size);
        if let Some((found, private)) = newest_recorded(keys.store(), private, log, problems)? {
            state.recorded_at = state.recorded_at.max(found.recorded_at);
            rows.extend(private);
        }
        let secrets = newest_recorded(keys.store(), keys.secrets(), log, problems)?;
        let (secrets, secret_rows) = secrets.unzip();
        rows.extend(secret_rows.into_iter().flatten());
        // A copy of the keys can be older than the records.
        let mut day_keys = keys.day_keys(problems)?;
        day_keys.retain(|DiskDayKey { grant, day, .. }| {
            let day = u64::from(*day);
            let erased = required.erased.get(&(String::from_utf8_lossy(&grant.0).into(), day));
            // A later erasure may have happened since the keys were read.
            if let Some(record) = erased.filter(|record| **record < self.settled) {
                problems.push(ObjectFault::HasErasedKey(*record).of(&keys.day_key_pattern(day)));
            }
            erased.is_none()
        });
        let mut bytes = join_archived_rows(rows, day_keys);
        bytes.extend(Sha256::digest(&bytes));
        write(&self.into.join(STATE_FILE), &bytes)?;
        Ok((Some(state), secrets))
    }
}

/// The state that was unpacked, or an empty one if the archive has none that can be read.
fn read_state(into: &Path) -> Result<State, ArchiveError> {
    let path = into.join(STATE_FILE);
    let bytes = if path.exists() { fs::read(&path) } else { Ok(Vec::new()) };
    let bytes = bytes.map_err(ArchiveError::at(&path))?;
    let state = bytes.split_last_chunk::<32>().and_then(|(it, _)| State::from_bytes(it).ok());
    Ok(state.unwrap_or_default())
}

fn create(path: &Path) -> Result<File, ArchiveError> {
    let folder = path.parent().unwrap_or(path);
    let made = fs::create_dir_all(folder);
    made.and_then(|()| File::create(path)).map_err(ArchiveError::at(path))
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), ArchiveError> {
    create(path)?.write_all(bytes).map_err(ArchiveError::at(path))
}
