//! Checks and repairs the file modes of a data directory's secrets.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::PathBuf;
use std::{fs, io};

use rustix::process::geteuid;

use super::{Dir, DirError, SEAL_KEY, SECRET, io_error};

const GROUP: u32 = 0o070;
/// The permissions of users who are neither the owner nor in the group.
pub(super) const OTHERS: u32 = 0o007;

impl Dir {
    /// An error for each secret that other users can read, or whose mode cannot be read.
    pub(crate) fn exposed_secrets(&self) -> Vec<DirError> {
        let check = |name: &&str| {
            let path = self.path(name);
            match fs::metadata(&path) {
                Ok(found) => {
                    let mode = found.mode() & 0o7777;
                    // A pod whose user ID has changed reaches its volume only through the group.
                    let needs_group = found.uid() != geteuid().as_raw() && !geteuid().is_root();
                    let forbidden = if needs_group { OTHERS } else { GROUP | OTHERS };
                    (mode & forbidden != 0).then_some(DirError::Mode { path, mode })
                }
                // The admin token may be stored elsewhere.
                Err(error) if error.kind() == io::ErrorKind::NotFound => None,
                Err(source) => Some(io_error("read", &path, source)),
            }
        };
        SECRET.iter().filter_map(check).collect()
    }

    /// Removes the group permissions that Kubernetes adds to a whole volume for `fsGroup`, and
    /// returns a warning if it removed any. [`Dir::open`] reports a mode that cannot be changed.
    pub fn remove_group_access(&self) -> Option<String> {
        let secrets = SECRET.iter().chain(&[SEAL_KEY]).map(|name| self.path(name));
        let secrets: Vec<_> = secrets.filter_map(without_group).collect();
        if secrets.is_empty() {
            return None;
        }
        // The directory's own mode protects the database and the audit log. It is changed first, so
        // a crash leaves a secret that makes the next start continue.
        let mut changed = false;
        for (path, mode) in without_group(self.root.clone()).into_iter().chain(secrets) {
            changed |= fs::set_permissions(path, mode).is_ok();
        }
        changed.then(|| {
            format!(
                "removed group access from `{}` and its keys; unless Kubernetes added it for \
                 `fsGroup`, check which users could read them",
                self.root.display()
            )
        })
    }
}

/// The new mode for a file of this user that its group, and no other user, can access.
fn without_group(path: PathBuf) -> Option<(PathBuf, fs::Permissions)> {
    let found = fs::metadata(&path).ok()?;
    let mode = found.mode();
    let is_repairable = found.uid() == geteuid().as_raw() && mode & OTHERS == 0;
    (is_repairable && mode & GROUP != 0).then(|| (path, fs::Permissions::from_mode(mode & 0o700)))
}
