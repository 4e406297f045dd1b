//! Creates a backup, or updates an earlier one incrementally. Closed segments never change, so only
//! new data is copied.
//!
//! An earlier backup stays valid at every step: complete segments are added in order, then the
//! checkpoint that covers them, then their payloads, and the state last.

pub(crate) mod archive;
pub(crate) mod log_copy;
mod payloads;

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::Path;

use sha2::{Digest as _, Sha256};

use tollbook_api::BackupParts;
use tollbook_audit::continuity::Continuity;
use tollbook_audit::dir::{
    PruneError, TileWriter, entry_in_the_way, prune, read_checkpoint, segments, sync_parents,
    sync_tree_and_files,
};
use tollbook_audit::frame::{FrameHeader, HASH_BYTES, HEADER_BYTES};
use tollbook_audit::layout;
use tollbook_audit::note::{Checkpoint, Note};
use tollbook_control::dir::{DirError, write_atomically};
use tollbook_daemon::offline::backup::{
    Backup, BackupError, STATE, StateFile, check, io_error, open_backup, segment_path,
};

use crate::client::{AdminClient, ClientError};

const LOG: &str = "log";
/// The extension of a file that is still being written.
const UNFINISHED: &str = "new";
/// The new state, until it is verified.
const NEW_STATE: &str = "state.new";
/// Attempts to fetch the state, if the node prunes records during the fetch.
const TRIES: usize = 4;
/// The chunk size for comparing files.
const PIECE_BYTES: usize = 1 << 20;

/// Why a backup could not be created.
#[derive(Debug, thiserror::Error)]
pub enum CreateError {
    /// Writing or verifying the backup failed.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// A request to the node failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// The existing contents of the backup directory.
enum ExistingBackup {
    /// A complete earlier backup.
    Earlier(Box<StateFile>),
    Nothing,
    /// An interrupted attempt.
    Unfinished,
}

/// Fetches a backup from a running node and verifies it. `root` must be missing, empty, or an
/// earlier backup of the same audit log, in which case only new data is copied and verified. `tell`
/// receives progress messages. After a failure the earlier backup is still usable, and the next
/// attempt reuses the data already copied.
pub fn create(
    client: &AdminClient,
    root: &Path,
    tell: impl FnMut(&str),
) -> Result<Backup, CreateError> {
    let found = look(root)?;
    make_folders(root)?;
    let _lock = lock(root)?;
    let is_new = matches!(found, ExistingBackup::Nothing);
    let earlier = match found {
        ExistingBackup::Earlier(state) => Some(*state),
        ExistingBackup::Nothing | ExistingBackup::Unfinished => None,
    };
    let made = fetch(client, root, earlier.as_ref(), tell);
    if made.is_err() {
        drop(fs::remove_file(root.join(NEW_STATE)));
    }
    if made.is_err() && is_new && segments(root).is_ok_and(|segments| segments.is_empty()) {
        drop(fs::remove_dir_all(root.join(LOG)));
    }
    made
}

/// Keeps a second run from overwriting the new state that this one has verified.
fn lock(root: &Path) -> Result<File, BackupError> {
    let folder = File::open(root).map_err(|source| io_error(root, source))?;
    match folder.try_lock() {
        Err(TryLockError::WouldBlock) => {
            let why = "another `backup create` is writing there; wait until it has finished";
            Err(io_error(root, io::Error::other(why)))
        }
        // Some network file systems have no locks.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(folder),
    }
}

fn look(root: &Path) -> Result<ExistingBackup, CreateError> {
    let find = |is_own: &dyn Fn(&str) -> bool| {
        entry_in_the_way(root, is_own).map_err(|source| io_error(root, source))
    };
    let is_of_backup = |name: &str| {
        [STATE, layout::TRUST, LOG].contains(&name.strip_suffix(".new").unwrap_or(name))
    };
    if let Some(entry) = find(&is_of_backup)? {
        return Err(not_empty(root, entry).into());
    }
    let state = root.join(STATE);
    Ok(if find(&|_| false)?.is_none() {
        ExistingBackup::Nothing
    } else if state.try_exists().map_err(|source| io_error(&state, source))? {
        ExistingBackup::Earlier(Box::new(StateFile::open(&state)?))
    } else {
        ExistingBackup::Unfinished
    })
}

fn not_empty(root: &Path, entry: OsString) -> BackupError {
    DirError::NotEmpty { path: root.to_owned(), entry }.into()
}

/// A consistent set: a state, its checkpoint, and the list of segments that cover both.
struct FetchedState {
    parts: BackupParts,
    file: StateFile,
}

/// Fetches the state, then the checkpoint that covers its audit record, then the segment list. A
/// cluster below version 13 writes no such record: its checkpoint is fetched first, so that the
/// state includes every signed record. Starts over if the node pruned records meanwhile, because
/// the checkpoint must cover the record that allowed the pruning.
fn fetch_state(client: &AdminClient, root: &Path) -> Result<FetchedState, CreateError> {
    let mut allowed = None;
    for _ in 0..TRIES {
        let mut before: BackupParts = client.get(&["backup"])?;
        let file = download_state(client, &root.join(NEW_STATE))?;
        if file.is_recorded() {
            before = client.get(&["backup"])?;
        }
        let after: BackupParts = client.get(&["backup"])?;
        let pruned = file.state.log.pruned().map(|pruned| pruned.before);
        if before.segments.first() == after.segments.first() || (allowed == Some(pruned)) {
            let checkpoint = before.checkpoint;
            let parts = BackupParts { checkpoint, ..after };
            return Ok(FetchedState { parts, file });
        }
        allowed = Some(pruned);
    }
    Err(BackupError::Short.into())
}

/// Writes the node's state and its checksum durably to `path`, and reads them from there.
fn download_state(client: &AdminClient, path: &Path) -> Result<StateFile, CreateError> {
    let failed = |source| CreateError::from(io_error(path, source));
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(path).map_err(failed)?;
    let mut hash = Sha256::new();
    client.bytes(&["backup", "state"], |piece| {
        hash.update(piece);
        file.write_all(piece).map_err(failed)
    })?;
    file.write_all(&hash.finalize()).and_then(|()| file.sync_all()).map_err(failed)?;
    // A crash here leaves a file that readers ignore, and that the next backup replaces.
    Ok(StateFile::open(path)?)
}

fn fetch(
    client: &AdminClient,
    root: &Path,
    earlier: Option<&StateFile>,
    mut tell: impl FnMut(&str),
) -> Result<Backup, CreateError> {
    let FetchedState { parts, file } = fetch_state(client, root)?;
    let head = file.state.head().ok_or(BackupError::Short)?;
    if let Some(known) = earlier.and_then(|earlier| earlier.state.head()) {
        if known.log_id() != head.log_id() {
            return Err(not_empty(root, STATE.into()).into());
        }
        // New segments behind a gap would make the earlier backup unusable too.
        if parts.segments.first().is_some_and(|first| *first > known.size()) {
            return Err(BackupError::Gap.into());
        }
    }
    let signed = parts.checkpoint.as_deref().map(size_of_note).transpose()?;
    let end = head.size().max(signed.unwrap_or(0));
    let extend = || extend_last_segment(client, root, &parts.segments, end);
    let continuity = match read_checkpoint(&root.join(LOG).join(layout::CHECKPOINT)) {
        Ok((_, earlier)) => Continuity::of(head.size(), &earlier, extend)?,
        Err(_) if extend()? => Continuity::Continues,
        Err(_) => Continuity::Forked,
    };
    if continuity != Continuity::Continues {
        return Err(not_continued(root, continuity, earlier.is_some(), &mut tell).into());
    }
    copy_segments(client, root, &parts.segments, end, &mut tell)?;
    // A crash before this point leaves the earlier backup, whose state does not refer to the new
    // segments.
    if let Some(note) = &parts.checkpoint {
        keep_note(root, note)?;
    }
    write_atomically(&root.join(layout::TRUST), parts.trust.as_bytes(), 0o600)
        .map_err(BackupError::from)?;
    tell("verifying the backup");
    let first = parts.segments.first().copied().unwrap_or(0);
    write_tiles(root, &parts, end)?;
    let mut backup = check(root, file, None, earlier)?;
    if backup.state.log.payload_file().is_some() || backup.report.payload_references > 0 {
        backup.report.payloads = Some(payloads::update(client, root, end, &mut tell)?);
    }
    let path = root.join(STATE);
    let placed = fs::rename(root.join(NEW_STATE), &path).and_then(|()| sync_parents(&path));
    placed.map_err(|source| io_error(&path, source))?;
    // A crash here leaves records that the node has pruned; the next backup deletes them.
    prune_segments(root, first)?;
    payloads::delete_expired(root, end)?;
    Ok(backup)
}

/// Only a backup that verifies shows that the node is at fault.
fn not_continued(
    root: &Path,
    continuity: Continuity,
    is_complete: bool,
    tell: &mut impl FnMut(&str),
) -> BackupError {
    if !is_complete {
        return not_empty(root, LOG.into());
    }
    tell("the node's audit log does not continue the backup's; verifying the backup");
    let how = if continuity == Continuity::Behind { "lacks" } else { "contradicts" };
    open_backup(root, None).err().unwrap_or(BackupError::NodeLostRecords { how })
}

/// Deletes the segments below `first`.
fn prune_segments(root: &Path, first: u64) -> Result<(), BackupError> {
    let folder = root.join(LOG).join(layout::SEGMENTS);
    let pruned = prune(root, first, |next| {
        let old = segments(root)?.into_iter();
        for old in old.take_while(|segment| *segment < next) {
            fs::remove_file(segment_path(root, old))?;
        }
        File::open(&folder)?.sync_all()
    });
    pruned.map(drop).map_err(|error| match error {
        PruneError::Io(source) => io_error(&folder, source),
        error @ PruneError::Tiles(_) => io_error(&folder, io::Error::other(error)),
    })
}

/// Copies what the backup's last segment has gained. Returns false, and changes nothing, unless the
/// node's log begins with the backup's.
fn extend_last_segment(
    client: &AdminClient,
    root: &Path,
    wanted: &[u64],
    end: u64,
) -> Result<bool, CreateError> {
    let held = segments(root).map_err(|source| io_error(root, source))?;
    let Some(last) = held.last().filter(|last| wanted.first().is_some_and(|it| it <= last)) else {
        // The node has pruned it. Verifying the next one checks their link.
        return Ok(true);
    };
    if *last >= end || !wanted.contains(last) {
        return Ok(false);
    }
    let is_open = wanted.iter().all(|first| first <= last || *first >= end);
    fetch_segment(client, root, *last, is_open.then_some(end))
}

/// Copies the missing segments. On return the copy has `end` records and is durable.
fn copy_segments(
    client: &AdminClient,
    root: &Path,
    wanted: &[u64],
    end: u64,
    tell: &mut impl FnMut(&str),
) -> Result<(), CreateError> {
    let open = wanted.iter().rfind(|first| **first < end);
    let open = *open.ok_or(BackupError::Short)?;
    let held = segments(root).map_err(|source| io_error(root, source))?;
    let is_new = |first: &&u64| **first <= open && held.binary_search(first).is_err();
    let new: Vec<u64> = wanted.iter().filter(is_new).copied().collect();
    for (done, first) in new.iter().enumerate() {
        tell(&format!("segment {} of {}", done + 1, new.len()));
        fetch_segment(client, root, *first, (*first == open).then_some(end))?;
    }
    let newest = segment_path(root, open);
    sync_parents(&newest).map_err(|source| io_error(&newest, source))?;
    Ok(())
}

/// Writes the Merkle tree tiles, so that the next backup need not read all records to rebuild the
/// tree.
fn write_tiles(root: &Path, parts: &BackupParts, end: u64) -> Result<(), BackupError> {
    let first = parts.segments.first().copied().unwrap_or(0);
    let edge = parts.edge.as_ref();
    let open = || {
        let held = segments(root)?.first().copied();
        match edge {
            Some(edge) if first > 0 && held == Some(first) => {
                TileWriter::open(root).or_else(|_| TileWriter::begin(root, first, edge.clone()))
            }
            Some(_) | None => TileWriter::open(root),
        }
    };
    let mut tiles = open().map_err(|source| io_error(root, source))?;
    tiles.extend(end, u64::MAX)?;
    // A node rebuilds lost tiles from its state, but a pruned backup has no other copy of them.
    let folder = root.join(LOG).join(layout::TILES);
    sync_tree_and_files(&folder).map_err(|source| io_error(&folder, source))
}

fn make_folders(root: &Path) -> Result<(), BackupError> {
    let log = root.join(LOG);
    for folder in [layout::SEGMENTS, layout::CHECKPOINTS] {
        let path = log.join(folder);
        let mut builder = DirBuilder::new();
        let made = builder.recursive(true).mode(0o700).create(&path);
        made.map_err(|source| io_error(&path, source))?;
    }
    Ok(())
}

fn size_of_note(text: &str) -> Result<u64, BackupError> {
    let note = Note::parse(text.as_bytes());
    let checkpoint = note.and_then(|note| Checkpoint::parse(note.unverified_text()));
    Ok(checkpoint.map_err(|_| BackupError::Short)?.size)
}

fn keep_note(root: &Path, text: &str) -> Result<(), BackupError> {
    let log = root.join(LOG);
    let name = layout::note_name(size_of_note(text)?);
    let kept = log.join(layout::CHECKPOINTS).join(name);
    write_atomically(&kept, text.as_bytes(), 0o600)?;
    write_atomically(&log.join(layout::CHECKPOINT), text.as_bytes(), 0o600)?;
    Ok(())
}

/// Downloads a segment, truncates it where the log has `end` records, and renames it into place
/// once it is complete. Returns false if the earlier backup's copy is no prefix of it.
fn fetch_segment(
    client: &AdminClient,
    root: &Path,
    first: u64,
    end: Option<u64>,
) -> Result<bool, CreateError> {
    let path = segment_path(root, first);
    let unfinished = path.with_extension(UNFINISHED);
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(true);
    let file = options.mode(0o600).open(&unfinished);
    let mut file = file.map_err(|source| io_error(&unfinished, source))?;
    let name = first.to_string();
    client.bytes(&["backup", "segments", &name], |piece| {
        let written = file.write_all(piece);
        written.map_err(|source| CreateError::from(io_error(&unfinished, source)))
    })?;
    if let Some(end) = end {
        let length = length_at(&file, end).ok_or(BackupError::Short)?;
        let cut = file.set_len(length);
        cut.map_err(|source| io_error(&unfinished, source))?;
    }
    let placed = file.sync_all().and_then(|()| {
        if !begins_with(&unfinished, &path)? {
            return fs::remove_file(&unfinished).map(|()| false);
        }
        fs::rename(&unfinished, &path).map(|()| true)
    });
    Ok(placed.map_err(|source| io_error(&path, source))?)
}

/// The segment's length in bytes up to the frame that brings the log to `end` records. `None` if
/// the segment is shorter.
fn length_at(segment: &File, end: u64) -> Option<u64> {
    let mut at = 0;
    loop {
        let mut header = [0; HEADER_BYTES];
        segment.read_exact_at(&mut header, at).ok()?;
        let header = FrameHeader::parse(&header).ok()??;
        at += (HEADER_BYTES + HASH_BYTES) as u64 + u64::from(header.body_len);
        if header.first_index.saturating_add(header.count.into()) >= end {
            return (at <= segment.metadata().ok()?.len()).then_some(at);
        }
    }
}

/// Whether `old` is a prefix of `new`. True if `old` does not exist.
fn begins_with(new: &Path, old: &Path) -> io::Result<bool> {
    let mut old = match File::open(old) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
        opened => opened?,
    };
    let mut new = File::open(new)?;
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    loop {
        ours.clear();
        theirs.clear();
        let most = PIECE_BYTES as u64;
        if (&mut old).take(most).read_to_end(&mut ours)? == 0 {
            return Ok(true);
        }
        (&mut new).take(ours.len() as u64).read_to_end(&mut theirs)?;
        if ours != theirs {
            return Ok(false);
        }
    }
}
