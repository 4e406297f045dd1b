//! Copies one audit log's objects into a folder, with the first version of each.

use std::path::Path;
use std::sync::Arc;

use crate::archive::Archive;
use crate::error::{ArchiveError, ObjectProblem, tidy_problems};
use crate::folder::FolderStore;
use crate::keys::KeyStore;
use crate::layout::{
    ArchivedFile, CHANGES_BYTES_MAX, FileKind, INDEX, OBJECT_BYTES_MAX, PART_BYTES_MAX, STATE,
};
use crate::store::{ObjectStore, originals};

/// Copies the objects that `folder` lacks, and returns the problems that the listings show. With
/// `keys`, the folder's erasable objects become the same as those. `tell` receives the progress.
pub fn download(
    archive: &Archive,
    keys: Option<&Arc<dyn ObjectStore>>,
    folder: &Path,
    tell: &mut dyn FnMut(&str),
) -> Result<Vec<ObjectProblem>, ArchiveError> {
    let mut copy =
        ArchiveCopy { archive, local: FolderStore::new(folder), problems: Vec::new(), copied: 0 };
    // The first round takes long. The others add what a running cluster has uploaded meanwhile.
    archive.between_checkpoints(|| {
        copy.write_once_objects(tell)?;
        if let Some(keys) = keys.cloned() {
            copy.problems.extend(KeyStore::list(keys, &archive.log)?.copy_to(&copy.local)?);
        }
        Ok(())
    })?;
    let mut problems = copy.problems;
    tidy_problems(&mut problems, archive.claimed_beginning()?);
    Ok(problems)
}

struct ArchiveCopy<'a> {
    archive: &'a Archive,
    local: FolderStore,
    problems: Vec<ObjectProblem>,
    /// The folders that ended before this record are complete.
    copied: u64,
}

impl ArchiveCopy<'_> {
    fn write_once_objects(&mut self, tell: &mut dyn FnMut(&str)) -> Result<(), ArchiveError> {
        let archive = self.archive;
        let settled = archive.settled_size()?;
        // Version 1.1.0 stores a state after the record of its digest, so states come first.
        self.folder(&format!("{STATE}/{}/", archive.log), OBJECT_BYTES_MAX)?;
        self.folder(&format!("{INDEX}/{}/", archive.log), OBJECT_BYTES_MAX)?;
        let segments =
            self.unfinished(archive.files(FileKind::Segment)?).map(ArchivedFile::Segment);
        let payloads =
            self.unfinished(archive.files(FileKind::Payloads)?).map(ArchivedFile::Payloads);
        let files: Vec<ArchivedFile> = segments.chain(payloads).collect();
        for (done, file) in files.iter().enumerate() {
            tell(&format!("file {} of {}", done + 1, files.len()));
            self.folder(&file.folder(&archive.log), PART_BYTES_MAX)?;
        }
        for state in self.unfinished(archive.changed_states()?) {
            self.folder(&archive.changes_folder(state), CHANGES_BYTES_MAX)?;
        }
        self.copied = settled;
        Ok(())
    }

    /// Of the folders that are named after these records, those that can have new objects.
    fn unfinished(&self, firsts: Vec<u64>) -> impl Iterator<Item = u64> + use<> {
        let begun = firsts.partition_point(|first| *first < self.copied);
        firsts.into_iter().skip(begun.saturating_sub(1))
    }

    fn folder(&mut self, prefix: &str, bytes_max: u64) -> Result<(), ArchiveError> {
        let store = &*self.archive.store;
        let objects = originals(store, prefix, &mut self.problems)?;
        self.problems.extend(self.local.copy_from(store, prefix, &objects, bytes_max)?);
        Ok(())
    }
}
