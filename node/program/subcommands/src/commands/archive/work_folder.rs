//! The folders in `TMPDIR` into which an archive is unpacked. The audit log and the state are
//! confidential, and other users can list `TMPDIR`, so only their owner can read them.

use std::fs::{self, DirBuilder, File, Permissions};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use tollbook_archive::ArchiveError;

use super::source::of_archive;
use crate::commands::{Failure, note};

const PRIVATE: u32 = 0o700;

pub(super) fn temporary_folder() -> Result<TempDir, Failure> {
    let folder = tempfile::Builder::new().permissions(Permissions::from_mode(PRIVATE)).tempdir();
    folder.map_err(|error| of_archive(ArchiveError::Io(std::env::temp_dir(), error)))
}

/// The folder of a restore. Its name depends only on the log, so that the next attempt finds the
/// objects that this one has fetched.
#[derive(Debug)]
pub(super) struct ResumableFolder {
    path: PathBuf,
    _lock: Option<File>,
}

impl ResumableFolder {
    pub(super) fn open(log: &str) -> Result<Self, Failure> {
        let own = temporary_folder()?;
        let path = std::env::temp_dir().join(format!("tollbook-restore-{log}"));
        let is_new = DirBuilder::new().mode(PRIVATE).create(&path).is_ok();
        // The name can be guessed, so another user or another restore may have the folder.
        let Some(lock) = lock_if_private(&path, own.path()) else {
            return Ok(Self { path: own.keep(), _lock: None });
        };
        if !is_new {
            note(&format!("resuming with the objects in `{}`", path.display()));
        }
        let folder = Self { path, _lock: Some(lock) };
        drop(fs::remove_dir_all(folder.unpacked()));
        Ok(folder)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn unpacked(&self) -> PathBuf {
        self.path.join("unpacked")
    }

    /// With `resumes`, the fetched objects stay for the next attempt.
    pub(super) fn close(self, resumes: bool) {
        drop(fs::remove_dir_all(self.unpacked()));
        if !resumes {
            drop(fs::remove_dir_all(&self.path));
        } else if fs::remove_dir(&self.path).is_err() {
            let path = self.path.display();
            note(&format!("repeat the command to resume with the objects in `{path}`"));
        }
    }
}

/// Locks a folder that has the same owner and mode as `like`, and is no link.
fn lock_if_private(folder: &Path, like: &Path) -> Option<File> {
    let access = |path| fs::symlink_metadata(path).ok().map(|it| (it.uid(), it.mode()));
    let lock = (access(folder)? == access(like)?).then(|| File::open(folder))?.ok()?;
    lock.try_lock().ok().map(|()| lock)
}
