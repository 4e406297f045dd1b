//! The test for an empty directory, which every command that fills one shares.

use std::ffi::OsString;
use std::path::Path;
use std::{fs, io};

/// The root of a new ext4 volume has this folder.
const LOST_AND_FOUND: &str = "lost+found";

/// The first entry that keeps a directory from being empty, apart from those that `is_own` accepts.
/// A directory that does not exist is empty.
pub fn entry_in_the_way(
    folder: &Path,
    is_own: impl Fn(&str) -> bool,
) -> io::Result<Option<OsString>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        entries => entries?,
    };
    for entry in entries {
        let name = entry?.file_name();
        if name != LOST_AND_FOUND && !name.to_str().is_some_and(&is_own) {
            return Ok(Some(name));
        }
    }
    Ok(None)
}
