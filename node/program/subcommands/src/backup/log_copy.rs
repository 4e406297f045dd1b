//! Downloads the signed part of a node's audit log, without state or payloads, for an export.

use std::path::Path;

use tollbook_api::BackupParts;
use tollbook_audit::layout;
use tollbook_control::dir::write_atomically;
use tollbook_daemon::offline::backup::BackupError;

use super::{
    CreateError, LOG, copy_segments, extend_last_segment, keep_note, make_folders, size_of_note,
    write_tiles,
};
use crate::client::AdminClient;

/// The number of records that the node's newest checkpoint covers.
pub(crate) fn signed_size(client: &AdminClient) -> Result<u64, CreateError> {
    let parts: BackupParts = client.get(&["backup"])?;
    Ok(parts.checkpoint.as_deref().map_or(Ok(0), size_of_note)?)
}

/// Extends the copy in `root` to the node's newest checkpoint, and adds the `earlier` checkpoints.
pub(crate) fn update(
    client: &AdminClient,
    root: &Path,
    earlier: &[String],
    mut tell: impl FnMut(&str),
) -> Result<(), CreateError> {
    make_folders(root)?;
    let mut parts: BackupParts = client.get(&["backup"])?;
    // The node lists its segments before it reads the checkpoint, which can cover a newer one.
    let later: BackupParts = client.get(&["backup"])?;
    let last = parts.segments.last().copied();
    let added = later.segments.into_iter().filter(|it| Some(*it) > last);
    parts.segments.extend(added);
    let newest = parts.checkpoint.as_deref().ok_or(BackupError::Short)?;
    let first = parts.segments.first().copied();
    let end = size_of_note(newest)?;
    if !extend_last_segment(client, root, &parts.segments, end)? {
        let what = "the node's audit log has changed during the download".to_owned();
        return Err(BackupError::StateDiffers { what }.into());
    }
    copy_segments(client, root, &parts.segments, end, &mut tell)?;
    keep_note(root, newest)?;
    let write = |path: &Path, text: &str| write_atomically(path, text.as_bytes(), 0o600);
    write(&root.join(layout::TRUST), &parts.trust).map_err(BackupError::from)?;
    for note in earlier {
        let size = size_of_note(note)?;
        if first < Some(size) && size <= end {
            let folder = root.join(LOG).join(layout::CHECKPOINTS);
            write(&folder.join(layout::note_name(size)), note).map_err(BackupError::from)?;
        }
    }
    // Only a pruned log needs tiles to be verified.
    if first > Some(0) {
        write_tiles(root, &parts, end)?;
    }
    Ok(())
}
