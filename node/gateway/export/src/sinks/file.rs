//! Appends events to a file. Each batch opens it again, so the file can be rotated by renaming.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use tollbook_audit::dir::sync_parents;

use crate::delivery::DeliveryError;

/// A log shipper reads the file as a member of its group.
const MODE: u32 = 0o640;

/// Returns once the lines are on disk.
pub(super) async fn append(path: PathBuf, lines: Vec<u8>) -> Result<(), DeliveryError> {
    let what = format!("cannot write `{}`", path.display());
    let written = tokio::task::spawn_blocking(move || write(&path, &lines)).await;
    let written = written.unwrap_or_else(|panicked| Err(panicked.into()));
    written.map_err(|error| DeliveryError::caused(&what, &error))
}

fn write(path: &Path, lines: &[u8]) -> io::Result<()> {
    let mut options = File::options();
    options.read(true).append(true).create(true).mode(MODE);
    let mut file = options.open(path)?;
    match file.metadata()?.len().checked_sub(1) {
        None => {
            // Restore the group permission that the umask removed. Fails for another owner's file.
            drop(file.set_permissions(Permissions::from_mode(MODE)));
            sync_parents(path)?;
        }
        Some(last) => {
            let mut byte = [0];
            file.read_exact_at(&mut byte, last)?;
            // A crash or a full disk has truncated the last line. Its event is sent again.
            if byte != *b"\n" {
                file.write_all(b"\n")?;
            }
        }
    }
    file.write_all(lines)?;
    file.sync_data()
}
