//! Copies one audit log's objects into a folder, with the first version of each.

use std::path::Path;
use std::sync::Arc;

use crate::archive::Archive;
use crate::error::{ArchiveError, ObjectProblem, excuse_delete_markers};
use crate::folder::FolderStore;
use crate::keys::KeyStore;
use crate::layout::{ArchivedFile, FileKind, INDEX, OBJECT_BYTES_MAX, PART_BYTES_MAX, STATE};
use crate::store::{ObjectStore, originals};

/// Copies the objects that `folder` lacks, and returns the problems that the listings show. With
/// `keys`, the folder's erasable objects become the same as those. `tell` receives the progress.
pub fn download(
    archive: &Archive,
    keys: Option<Arc<dyn ObjectStore>>,
    folder: &Path,
    tell: &mut dyn FnMut(&str),
) -> Result<Vec<ObjectProblem>, ArchiveError> {
    let (local, mut problems) = (FolderStore::new(folder), Vec::new());
    let mut copy_all = |prefix: &str, bytes_max| {
        let objects = originals(&*archive.store, prefix, &mut problems)?;
        local.copy_from(&*archive.store, prefix, &objects, bytes_max)
    };
    // A snapshot is stored after the record of its digest, so these are copied before the records.
    copy_all(&format!("{STATE}/{}/", archive.log), OBJECT_BYTES_MAX)?;
    copy_all(&format!("{INDEX}/{}/", archive.log), OBJECT_BYTES_MAX)?;
    if let Some(keys) = keys.clone() {
        KeyStore::list(keys, &archive.log)?.copy_to(&local)?;
    }
    let segments = archive.files(FileKind::Segment)?.into_iter().map(ArchivedFile::Segment);
    let payloads = archive.files(FileKind::Payloads)?.into_iter().map(ArchivedFile::Payloads);
    let files: Vec<ArchivedFile> = segments.chain(payloads).collect();
    for (done, file) in files.iter().enumerate() {
        tell(&format!("file {} of {}", done + 1, files.len()));
        copy_all(&file.folder(&archive.log), PART_BYTES_MAX)?;
    }
    // The newest of the copied records can have keys that did not exist at the start.
    if let Some(keys) = keys {
        KeyStore::list(keys, &archive.log)?.copy_day_keys_to(&local)?;
    }
    excuse_delete_markers(&mut problems, archive.claimed_beginning()?);
    Ok(problems)
}
