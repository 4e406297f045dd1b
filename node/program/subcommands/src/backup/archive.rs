//! Unpacks a tar archive of a backup, for a restore in a container that has no `tar`.

use std::fs::{self, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use tar::{Archive, EntryType};
use tempfile::TempDir;

use tollbook_daemon::offline::backup::STATE;

/// Why no backup could be unpacked from an archive.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnpackError {
    #[error(
        "cannot unpack the backup from stdin; send a whole, uncompressed tar archive, and check \
         that `TMPDIR` has room for it"
    )]
    Io(#[from] io::Error),
    #[error(
        "the archive has a link, a special file or a path with `..`; create it with `tar \
         --dereference --hard-dereference -C BACKUP -cf - .`"
    )]
    Entry,
    #[error("stdin has {0} backups; send exactly one, with `tar -C BACKUP -cf - .`")]
    Count(usize),
}

/// Returns a private temporary directory, and the backup's directory in it.
pub(crate) fn unpack(input: impl Read) -> Result<(TempDir, PathBuf), UnpackError> {
    let folder = tempfile::Builder::new()
        .prefix("tollbook-restore-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir()?;
    let mut archive = Archive::new(input);
    let mut roots = Vec::new();
    for entry in archive.entries()? {
        let mut entry = entry?;
        let kind = entry.header().entry_type();
        if matches!(kind, EntryType::Directory | EntryType::XGlobalHeader) {
            continue;
        }
        if !(kind.is_file() || kind.is_gnu_sparse()) || !entry.unpack_in(folder.path())? {
            return Err(UnpackError::Entry);
        }
        let path = entry.path()?;
        if let Some(parent) = path.parent()
            && path.ends_with(STATE)
        {
            let parent = parent.strip_prefix("/").unwrap_or(parent);
            roots.push(fs::canonicalize(folder.path().join(parent))?);
        }
    }
    // `tar` pads its output, and fails if the pipe is closed before it has finished.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    match <[PathBuf; 1]>::try_from(roots) {
        Ok([root]) => Ok((folder, root)),
        Err(roots) => Err(UnpackError::Count(roots.len())),
    }
}
