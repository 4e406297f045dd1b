//! Makes the names of files and folders durable. A sync of a file does not cover its name, nor the
//! names of the folders above it.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{self, Path};

use crate::platform::sync_folder;

/// Syncs every folder above `path`, so that the whole path survives a power loss. Skips folders
/// that this process may not read or write, since it has created nothing there.
pub fn sync_parents(path: &Path) -> io::Result<()> {
    for folder in path::absolute(path)?.ancestors().skip(1) {
        if let Err(error) = sync_folder(folder)
            && !matches!(
                error.kind(),
                ErrorKind::PermissionDenied
                    | ErrorKind::ReadOnlyFilesystem
                    | ErrorKind::InvalidInput
                    | ErrorKind::Unsupported
            )
        {
            return Err(error);
        }
    }
    Ok(())
}

/// Syncs a folder, if it exists, and every folder below it. Links are not followed.
pub fn sync_tree(folder: &Path) -> io::Result<()> {
    walk(folder, false)
}

/// As [`sync_tree`], with the contents of the files.
pub fn sync_tree_and_files(folder: &Path) -> io::Result<()> {
    walk(folder, true)
}

fn walk(folder: &Path, with_files: bool) -> io::Result<()> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        // The `lost+found` of a file system that is mounted here.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            walk(&entry.path(), with_files)?;
        } else if with_files && kind.is_file() {
            // Windows syncs only a file that is open for writing.
            File::options().read(true).write(cfg!(windows)).open(entry.path())?.sync_all()?;
        }
    }
    sync_folder(folder)
}
