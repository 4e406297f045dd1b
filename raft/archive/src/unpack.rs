//! Turns an archive into the files of a backup, which every reader and verifier can open.

mod compare;
mod legacy;
mod points;
mod recent;
mod state_file;

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tollbook_audit::dir::{TileWriter, TreeEdge};
use tollbook_audit::layout as local;
use tollbook_audit::note::Note;
use tollbook_audit::payload::{EXPIRED_FILE, format_expired};
use tollbook_audit::tree::Tree;
use tollbook_state::codec;

use crate::archive::{Archive, FilePosition, FrameEnd, Part, parts_among};
use crate::error::{ArchiveError, ObjectFault, ObjectProblem, tidy_problems};
use crate::folder::FolderStore;
use crate::keys::KeyStore;
use crate::layout::{self, ArchivedFile, FileKind, NOTE, RECORDS, TEXT_BYTES_MAX, edge_name};
use crate::parallel::{FETCHED_AT_ONCE, fetch_each};
use crate::required::RequiredObjects;
use crate::store::{ObjectStore, ObjectVersion};

/// What an archive is unpacked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnpackPurpose {
    /// The newest point and the records after it.
    RestoreRecent,
    /// All records and the newest point.
    Restore,
    /// Also the payloads.
    Read,
    /// Also all checkpoints and points. Any object that the records require must exist.
    Verify,
}

/// Where rows stand in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchivedState {
    /// The number of records whose changes they include.
    pub size: u64,
    /// The index of the record with their hash. Trust them only if a checkpoint covers that record.
    pub recorded_at: u64,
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
    /// The newest rows that could be loaded, which are then in the file `state`.
    pub state: Option<ArchivedState>,
    /// The credentials and known values in that file, unless any of them is lost.
    pub secrets: Option<ArchivedState>,
    /// Version 1.0.0 or 1.1.0 wrote the rows. They are up to an hour older than the secrets.
    pub is_legacy: bool,
    /// The signed records name a newer point, which `problems` keep from being loaded.
    pub is_behind: bool,
    /// The keys of points that no signed record names. An interrupted upload leaves one.
    pub unrecorded: Vec<String>,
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
    unpack(&archive, Some(&store), into, &mut |_| {})
}

/// Writes `log/`, `trust.policy` and `state` into an empty folder. The files are not synced. `tell`
/// receives the progress.
pub fn unpack(
    archive: &Archive,
    keys: Option<&Arc<dyn ObjectStore>>,
    target: (&Path, UnpackPurpose),
    tell: &mut dyn FnMut(&str),
) -> Result<Unpacked, ArchiveError> {
    let (into, purpose) = target;
    fs::create_dir_all(into).map_err(ArchiveError::at(into))?;
    // Asked first, so that the listings below have all that these records require.
    let settled = if purpose == UnpackPurpose::Verify { archive.settled_size()? } else { 0 };
    let copies = tempfile::tempdir_in(into).map_err(ArchiveError::at(into))?;
    let local = FolderStore::new(copies.path());
    let mut problems = Vec::new();
    let keys_as_of = archive.between_checkpoints(|| {
        if let Some(store) = keys.cloned() {
            tell("fetching the keys");
            problems = KeyStore::list(store, &archive.log)?.copy_to(&local)?;
        }
        Ok(())
    })?;
    let mut unpacking = Unpacking {
        archive,
        purpose,
        into,
        log: into.join("log"),
        keys: KeyStore::list(Arc::new(local), &archive.log)?,
        keys_as_of,
        // Version 1.1.0 stores a state after the record of its digest, so these come first.
        states: archive.states(&mut problems)?,
        required: RequiredObjects::default(),
        problems,
        unrecorded: Vec::new(),
        next_part: None,
        tree_before: None,
        signed: 0,
        settled,
    };
    let unpacked = unpacking.run(tell)?;
    let Unpacking { mut problems, unrecorded, tree_before, required, .. } = unpacking;
    tidy_problems(&mut problems, required.pruned_before);
    Ok(Unpacked {
        log: archive.log.clone(),
        tree_before,
        unrecorded,
        settled,
        problems,
        ..unpacked
    })
}

struct Unpacking<'a> {
    archive: &'a Archive,
    purpose: UnpackPurpose,
    into: &'a Path,
    log: PathBuf,
    /// A copy of the erasable objects.
    keys: KeyStore,
    /// The size of the newest checkpoint when they were copied. Later points may need other shards.
    keys_as_of: u64,
    /// The objects under `state/`, oldest first.
    states: Vec<ObjectVersion>,
    /// According to the records that are unpacked.
    required: RequiredObjects,
    problems: Vec<ObjectProblem>,
    unrecorded: Vec<String>,
    /// See [`Unpacked::tree_before`].
    tree_before: Option<Tree>,
    /// The key that a further part of the last segment would have.
    next_part: Option<String>,
    /// The size of the newest checkpoint so far.
    signed: u64,
    /// See [`Unpacked::settled`].
    settled: u64,
}

impl Unpacking<'_> {
    fn run(&mut self, tell: &mut dyn FnMut(&str)) -> Result<Unpacked, ArchiveError> {
        let is_recent = self.purpose == UnpackPurpose::RestoreRecent;
        let mut first_record = if is_recent { 0 } else { self.all_records(tell)? };
        let rows = self.newest_rows(tell)?;
        if is_recent {
            first_record = match self.tree_before.as_ref() {
                Some(tree) if rows.is_some() => tree.size(),
                _ => self.all_records(tell)?,
            };
        }
        let mut unpacked = Unpacked { first_record, ..Unpacked::default() };
        unpacked.is_behind = self.name_newer_point(rows.as_ref().map_or(0, |it| it.state.size));
        let mut state = None;
        if let Some(rows) = rows {
            unpacked.state = Some(rows.state);
            unpacked.secrets = rows.secrets;
            unpacked.is_legacy = rows.is_legacy;
            state = self.write_state(rows.rows)?;
        }
        match self.purpose {
            UnpackPurpose::Verify => self.compare(&unpacked, state.as_ref(), tell)?,
            UnpackPurpose::Read => self.payloads(self.keys.expired_before(), tell)?,
            UnpackPurpose::Restore | UnpackPurpose::RestoreRecent => {}
        }
        Ok(unpacked)
    }

    /// Returns the first record's index.
    fn all_records(&mut self, tell: &mut dyn FnMut(&str)) -> Result<u64, ArchiveError> {
        self.forget_records();
        let first = self.records(tell)?;
        self.required = RequiredObjects::read(self.into, first, self.signed);
        Ok(first)
    }

    fn forget_records(&mut self) {
        drop(fs::remove_dir_all(&self.log));
        self.signed = 0;
        self.tree_before = None;
    }

    /// Returns the first record's index.
    fn records(&mut self, tell: &mut dyn FnMut(&str)) -> Result<u64, ArchiveError> {
        let segments = self.archive.files(FileKind::Segment)?;
        let start = |next| FrameEnd { next, hash: None };
        let mut end = start(0);
        let mut beginning = None;
        let mut gap = None;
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
        self.segment_from(ArchivedFile::Segment(first), 0, before)
    }

    /// Saves the frames from `offset` on as a segment, with the checkpoints that end in them.
    fn segment_from(
        &mut self,
        file: ArchivedFile,
        offset: u64,
        before: FrameEnd,
    ) -> Result<FrameEnd, ArchiveError> {
        let objects = self.archive.objects(file, &mut self.problems)?;
        // A crash can leave an empty folder.
        if objects.is_empty() && offset == 0 {
            return Ok(before);
        }
        let path = self.log.join(local::SEGMENTS).join(local::segment_name(before.next));
        let start = FilePosition { offset, frame: Some(before) };
        let written = self.write_file(file, &parts_among(file, &objects), start, &path)?;
        if written.offset == offset {
            fs::remove_file(&path).map_err(ArchiveError::at(&path))?;
        }
        let end = written.frame.unwrap_or(before);
        self.signed = self.checkpoint(&objects)?.unwrap_or(self.signed);
        if self.signed > end.next {
            return Err(self.archive.missing(file, written.offset).into());
        }
        self.next_part = Some(file.part_key(&self.archive.log, written.offset));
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
        for ((size, object), note) in fetch_each(&notes, FETCHED_AT_ONCE, |(_, note)| read(note)) {
            let note = note?.bytes;
            Note::parse(&note).map_err(|_| ObjectFault::Changed.of(&object.key))?;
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
        start: FilePosition,
        path: &Path,
    ) -> Result<FilePosition, ArchiveError> {
        let mut out = create(path)?;
        let take = |bytes: &[u8]| out.write_all(bytes).map_err(ArchiveError::at(path));
        self.archive.each_part(file, parts, start, take)
    }

    /// A payload file with a bad part is saved up to that part.
    fn payloads(
        &mut self,
        expired_before: u64,
        tell: &mut dyn FnMut(&str),
    ) -> Result<(), ArchiveError> {
        let folder = self.log.join(local::PAYLOADS);
        let files = self.archive.files(FileKind::Payloads)?;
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
            let path = folder.join(local::payload_name(number));
            match self.write_file(file, &parts, FilePosition::default(), &path) {
                Err(ArchiveError::Object(problem)) if !parts.is_empty() => {
                    self.problems.push(problem);
                }
                Ok(_) | Err(ArchiveError::Object(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

fn create(path: &Path) -> Result<File, ArchiveError> {
    let folder = path.parent().unwrap_or(path);
    let made = fs::create_dir_all(folder);
    made.and_then(|()| File::create(path)).map_err(ArchiveError::at(path))
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), ArchiveError> {
    create(path)?.write_all(bytes).map_err(ArchiveError::at(path))
}
