//! Atomically replaces a configuration file, and keeps a backup until it is restored or deleted.
//!
//! The backup is stored next to the file, with the suffix `.tollbook-old.` and 16 hex digits, as in
//! `mcp.json.tollbook-old.0123456789abcdef`. Only its owner can read it (mode 0600). The digits are
//! the start of the new file's SHA-256, which lets [`undo`] detect later modifications.
//!
//! Each write goes to a temporary file that is synced and renamed; then the directory is synced.

use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, Read as _, Write as _};
#[cfg(unix)]
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

#[cfg(unix)]
use rustix::fs::OFlags;
use sha2::{Digest as _, Sha256};
use thiserror::Error;
use zeroize::Zeroizing;

use crate::client::Client;
use crate::limits::JSON_BYTES_MAX;
use crate::undo::restore;

const OLD: &str = ".tollbook-old.";
const NEW: &str = ".tollbook-new";
const DIGITS: usize = 16;
/// Only the owner may read and write.
#[cfg(unix)]
const PRIVATE: u32 = 0o600;

/// A client's file as it was read.
pub struct ClientFile {
    path: PathBuf,
    bytes: Zeroizing<Vec<u8>>,
    status: Metadata,
}

/// Why a client's file was left unchanged.
#[derive(Debug, Error)]
pub enum FileError {
    /// The client or a user has modified it in the meantime.
    #[error("`{path}` was modified in the meantime, so it is left unchanged")]
    Changed { path: PathBuf },
    /// An undo has restored all entries but these.
    #[error(
        "cannot restore what was removed or changed by hand after the import: `{}`; copy what you \
         need from `{backup}`, then run `tollbook client import --forget`",
        .entries.join("`, `").escape_debug()
    )]
    Entries {
        entries: Vec<String>,
        /// The backup, which is retained.
        backup: PathBuf,
    },
    /// A file operation failed.
    #[error("cannot {action} `{path}`; check that it exists and that this user has permission")]
    Io {
        /// `read`, `write` or `remove`.
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// The backup from an earlier import still exists, and would be lost.
    #[error(
        "the backup `{path}` from an earlier import still exists; run `tollbook client import` \
         with `--undo` or `--forget` first"
    )]
    Kept {
        /// The backup.
        path: PathBuf,
    },
    /// The file is too large to be a client's configuration.
    #[error("`{path}` is larger than {most} bytes")]
    Large {
        path: PathBuf,
        /// The limit in bytes.
        most: usize,
    },
    /// The secrets would remain in the link's target, or under the file's other name.
    #[error(
        "`{path}` is a symbolic link or has several hard links, so it is not rewritten; give the \
         path of the link's target, or of a file that is not linked"
    )]
    Link { path: PathBuf },
    /// A directory or a special file.
    #[error("`{path}` is not a regular file")]
    NoFile { path: PathBuf },
    /// Nothing to restore.
    #[error(
        "there is no backup of `{path}`; no import has changed it, or the backup was deleted with \
         `--forget`"
    )]
    NothingKept {
        /// The client's file.
        path: PathBuf,
    },
    /// The file is not UTF-8, which can happen with Windows editors.
    #[error("`{path}` is not UTF-8; save it as UTF-8")]
    NotText { path: PathBuf },
}

/// Reads a client's file in order to replace it. Links are rejected.
pub fn open(path: &Path) -> Result<ClientFile, FileError> {
    let linked = || FileError::Link { path: path.to_owned() };
    // Check before opening, because the error that `O_NOFOLLOW` gives for a link is ambiguous.
    if path.is_symlink() {
        return Err(linked());
    }
    let file = read(path, false)?;
    #[cfg(unix)]
    if file.status.nlink() > 1 {
        return Err(linked());
    }
    Ok(file)
}

/// Reads a client's file through any links, as its client does. [`ClientFile::replace`] still
/// rejects a link.
pub fn inspect(path: &Path) -> Result<ClientFile, FileError> {
    read(path, true)
}

#[cfg_attr(windows, expect(unused_variables, reason = "`open` has checked for a link"))]
fn read(path: &Path, follows_links: bool) -> Result<ClientFile, FileError> {
    let owned = || path.to_owned();
    let failed = |source| io_error("read", path, source);
    if !fs::metadata(path).map_err(failed)?.is_file() {
        return Err(FileError::NoFile { path: owned() });
    }
    let mut options = File::options();
    #[cfg(unix)]
    {
        let links = if follows_links { OFlags::empty() } else { OFlags::NOFOLLOW };
        options.custom_flags((links | OFlags::NONBLOCK).bits().cast_signed());
    }
    let file = options.read(true).open(path).map_err(failed)?;
    let status = file.metadata().map_err(failed)?;
    let most = JSON_BYTES_MAX;
    let limit = u64::try_from(most).unwrap_or(u64::MAX);
    // Allocate once, so that reallocation leaves no unwiped copy in memory.
    let length = usize::try_from(status.len().min(limit)).unwrap_or(most);
    let mut bytes = Zeroizing::new(Vec::with_capacity(length + 1));
    file.take(limit + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() > most {
        return Err(FileError::Large { path: owned(), most });
    }
    Ok(ClientFile { path: owned(), bytes, status })
}

/// Undoes an import, and removes the backup. An unchanged file is restored byte for byte. In a file
/// that has changed since the import, only the imported entries are restored; if one of them cannot
/// be, the backup stays.
///
/// Safe to call again after a crash.
pub fn undo(path: &Path, client: Client) -> Result<(), FileError> {
    let now = open(path)?;
    let kept = kept(path)?;
    let Some(old_path) = kept.first() else {
        return Err(FileError::NothingKept { path: path.to_owned() });
    };
    let old = open(old_path)?;
    if *old_path == old_name(path, &now.bytes) {
        now.write(&old.bytes)?;
    } else if *now.bytes != *old.bytes {
        let restored = restore(client, now.text()?, old.text()?);
        let restored = restored.ok_or_else(|| FileError::Changed { path: path.to_owned() })?;
        now.is_unchanged()?;
        now.write(restored.text.as_bytes())?;
        if !restored.missing.is_empty() {
            return Err(FileError::Entries { entries: restored.missing, backup: old_path.clone() });
        }
    }
    // A crash here leaves the restored file and the backup; the next `undo` removes the backup.
    forget(path)
}

/// Deletes the backup permanently. Does nothing if there is none.
pub fn forget(path: &Path) -> Result<(), FileError> {
    let mut left = kept(path)?;
    left.push(beside(path, NEW));
    for path in left {
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(io_error("remove", &path, error));
            }
            Ok(()) | Err(_) => {}
        }
    }
    sync_folder(path)
}

/// The backups next to a client's file: none, or one.
pub fn kept(path: &Path) -> Result<Vec<PathBuf>, FileError> {
    let folder = folder(path);
    let failed = |source| io_error("read", folder, source);
    let begin = beside(path, OLD);
    let begin = begin.file_name().unwrap_or_default().as_encoded_bytes();
    let mut kept = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        let digits = name.as_encoded_bytes().strip_prefix(begin);
        if digits.is_some_and(|end| end.len() == DIGITS && end.iter().all(u8::is_ascii_hexdigit)) {
            kept.push(path.with_file_name(name));
        }
    }
    Ok(kept)
}

impl ClientFile {
    /// The file's contents as text.
    pub fn text(&self) -> Result<&str, FileError> {
        std::str::from_utf8(&self.bytes).map_err(|_| FileError::NotText { path: self.path.clone() })
    }

    /// Replaces the file with the new text, preserving its mode and owner, and saves a backup next
    /// to it. Fails if the file has changed since it was read, or if an earlier import's backup
    /// exists. Durable once it returns.
    pub fn replace(&self, new: &str) -> Result<(), FileError> {
        self.is_unchanged()?;
        for path in kept(&self.path)? {
            if *open(&path)?.bytes != *self.bytes {
                return Err(FileError::Kept { path });
            }
            // A crash left this backup before the new file was written.
            fs::remove_file(&path).map_err(|source| io_error("remove", &path, source))?;
        }
        let old = old_name(&self.path, new.as_bytes());
        let written = self.create(&old, &self.bytes, false);
        let written = written.and_then(|()| sync_folder(&old));
        // A crash here leaves a copy of the file; the next import or `forget` removes it.
        let written = written.and_then(|()| self.is_unchanged());
        let written = written.and_then(|()| self.write(new.as_bytes()));
        // Retain the backup if the file was replaced despite the error: it is the only copy.
        if written.is_err() && self.is_unchanged().is_ok() {
            drop(fs::remove_file(&old));
        }
        written
    }

    fn is_unchanged(&self) -> Result<(), FileError> {
        let now = open(&self.path)?;
        if *now.bytes == *self.bytes {
            return Ok(());
        }
        let path = self.path.clone();
        Err(FileError::Changed { path })
    }

    /// Atomically replaces the file with these bytes.
    fn write(&self, bytes: &[u8]) -> Result<(), FileError> {
        let temporary = beside(&self.path, NEW);
        // Left by a crash.
        drop(fs::remove_file(&temporary));
        self.create(&temporary, bytes, true)?;
        // A crash here leaves the temporary, which the next write or `forget` removes.
        let renamed = fs::rename(&temporary, &self.path);
        renamed.map_err(|source| io_error("write", &self.path, source))?;
        // A crash here leaves the old file or the new one, whole.
        sync_folder(&self.path)
    }

    /// Creates a file with the same owner and group as this one. It is private unless it
    /// `keeps_mode`. On Windows it gets the access list of its folder.
    fn create(&self, path: &Path, bytes: &[u8], keeps_mode: bool) -> Result<(), FileError> {
        let create = || {
            let mut options = File::options();
            #[cfg(unix)]
            options.mode(PRIVATE);
            let mut file = options.write(true).create_new(true).open(path)?;
            #[cfg(unix)]
            {
                let made = file.metadata()?;
                let like = &self.status;
                if (made.uid(), made.gid()) != (like.uid(), like.gid()) {
                    fchown(&file, Some(like.uid()), Some(like.gid()))?;
                }
                file.set_permissions(fs::Permissions::from_mode(PRIVATE))?;
            }
            file.write_all(bytes)?;
            if keeps_mode {
                file.set_permissions(self.status.permissions())?;
            }
            file.sync_all()
        };
        create().map_err(|source| io_error("write", path, source))
    }
}

impl std::fmt::Debug for ClientFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut found = f.debug_struct("ClientFile");
        found.field("path", &self.path).finish_non_exhaustive()
    }
}

/// The backup's path for a file that is replaced with these bytes.
fn old_name(path: &Path, new: &[u8]) -> PathBuf {
    let digest = Sha256::digest(new);
    let digits = digest.iter().take(DIGITS / 2).map(|byte| format!("{byte:02x}"));
    beside(path, &format!("{OLD}{}", digits.collect::<String>()))
}

fn beside(path: &Path, end: &str) -> PathBuf {
    let mut name = OsString::from(path.file_name().unwrap_or_default());
    name.push(end);
    path.with_file_name(name)
}

fn folder(path: &Path) -> &Path {
    let parent = path.parent();
    let parent = parent.filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or_else(|| Path::new("."))
}

fn sync_folder(path: &Path) -> Result<(), FileError> {
    if cfg!(windows) {
        return Ok(());
    }
    let folder = folder(path);
    let synced = File::open(folder).and_then(|folder| folder.sync_all());
    synced.map_err(|source| io_error("write", folder, source))
}

fn io_error(action: &'static str, path: &Path, source: io::Error) -> FileError {
    FileError::Io { action, path: path.to_owned(), source }
}
