//! Creates a node's data directory.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use zeroize::Zeroizing;

use tollbook_audit::trust;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_raft::PeerKey;

use super::{ADMIN_HASHES, ADMIN_TOKEN, CONFIG, KEYS, LOG_KEY, SESSION_KEY, TRUST};
use super::{AdminHashes, ClusterKeys, Dir, DirError};
use super::{io_error, make_dir, read_if_there, remove, write_whole};
use crate::config::Config;

/// The peer key of a node that is waiting to join.
const JOINING_KEY: &str = "keys/joining.key";

/// A directory that is being made. Dropped before it is finished, what was made is taken away; what
/// cannot be removed stays, and the next attempt names it.
///
/// A crash on the way leaves a directory without `tollbook.toml`, which is written last: `open`
/// says that it is not whole, `init` that it is not empty. Nothing was signed with its keys.
#[derive(Debug)]
pub struct Making {
    dir: Dir,
    made_root: bool,
    keep: bool,
}

impl Making {
    /// Makes the directory and the node's own cosigning key. Refuses one that holds anything.
    pub fn begin(root: &Path, name: &str) -> Result<Self, DirError> {
        let dir = Dir::at(root);
        let made_root = dir.make_root()?;
        let making = Self {
            dir,
            made_root,
            keep: false,
        };
        making.make_folders(name)?;
        Ok(making)
    }

    /// As [`Making::begin`], for a node that initialises itself and may be restarted at any point.
    /// It continues an unfinished directory and never removes one, so that a node which the cluster
    /// has admitted asks again with the same keys. Returns the key for its peer certificate too.
    pub fn resume(root: &Path, name: &str) -> Result<(Self, PeerKey), DirError> {
        let dir = Dir::at(root);
        let is_unfinished = root.join(KEYS).exists()
            && !dir.is_initialized()?
            && is_empty(&dir.db())?
            && is_empty(&dir.log())?;
        if is_unfinished {
            dir.remove_peer_keys()?;
        } else {
            dir.make_root()?;
        }
        let making = Self {
            dir,
            made_root: false,
            keep: true,
        };
        making.make_folders(name)?;
        let path = making.dir.path(JOINING_KEY);
        let key = match read_if_there(&path)? {
            Some(text) => PeerKey::from_pem(&text),
            None => PeerKey::generate(),
        };
        let key = key.map_err(|error| io_error("make", &path, io::Error::other(error)))?;
        write_whole(&path, key.to_pem().as_bytes(), 0o600)?;
        Ok((making, key))
    }

    fn make_folders(&self, name: &str) -> Result<(), DirError> {
        let root = &self.dir.root;
        fs::set_permissions(root, fs::Permissions::from_mode(0o700))
            .map_err(|source| io_error("change", root, source))?;
        for folder in [KEYS, "db", "log"].map(|name| self.dir.path(name)) {
            if !folder.exists() {
                make_dir(&folder)?;
            }
        }
        self.dir.make_node_key(name)
    }

    /// The directory, not whole yet.
    pub fn dir(&self) -> &Dir {
        &self.dir
    }

    /// Writes the rest, the configuration last.
    pub fn finish(mut self, config: &Config, keys: &ClusterKeys) -> Result<Dir, DirError> {
        let dir = &self.dir;
        let log_key = keys.log.to_secret_text();
        write_whole(&dir.path(LOG_KEY), log_key.as_bytes(), 0o600)?;
        write_whole(&dir.path(SESSION_KEY), &*keys.session, 0o600)?;
        if let Some(seal) = &keys.seal {
            dir.keep_seal_keys(std::slice::from_ref(seal))?;
        }
        let admin = Token::generate(TokenClass::Admin).map_err(DirError::Random)?;
        let hashes = AdminHashes(vec![(admin.id(), admin.hash())]);
        write_whole(&dir.path(ADMIN_HASHES), hashes.write().as_bytes(), 0o600)?;
        let text = Zeroizing::new(format!("{}\n", admin.expose()));
        write_whole(&dir.path(ADMIN_TOKEN), text.as_bytes(), 0o600)?;
        let trusted = trust::single_signer_text(&keys.log.verifier());
        write_whole(&dir.path(TRUST), trusted.as_bytes(), 0o644)?;
        write_whole(&dir.path(CONFIG), config.write().as_bytes(), 0o644)?;
        self.keep = true;
        remove(&self.dir.path(JOINING_KEY))?;
        Ok(self.dir.clone())
    }
}

impl Drop for Making {
    fn drop(&mut self) {
        if self.keep {
            return;
        }
        for name in [KEYS, "db", "log"] {
            drop(fs::remove_dir_all(self.dir.path(name)));
        }
        for name in [ADMIN_TOKEN, TRUST, CONFIG] {
            drop(fs::remove_file(self.dir.path(name)));
        }
        if self.made_root {
            drop(fs::remove_dir(&self.dir.root));
        }
    }
}

impl Dir {
    /// True if the root did not exist.
    fn make_root(&self) -> Result<bool, DirError> {
        let root = &self.root;
        let made = !root
            .try_exists()
            .map_err(|source| io_error("read", root, source))?;
        if made {
            let parent = root
                .parent()
                .filter(|parent| !parent.as_os_str().is_empty());
            if let Some(parent) = parent {
                fs::create_dir_all(parent).map_err(|e| io_error("make", parent, e))?;
            }
            make_dir(root)?;
        }
        if !is_empty(root)? {
            return Err(DirError::NotEmpty { path: root.clone() });
        }
        Ok(made)
    }
}

/// Whether a folder is missing or empty. A new file system's `lost+found` does not count.
fn is_empty(folder: &Path) -> Result<bool, DirError> {
    let mut entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
        read => read.map_err(|source| io_error("read", folder, source))?,
    };
    Ok(entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found")))
}
