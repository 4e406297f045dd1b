//! Creates a node's data directory.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use zeroize::Zeroizing;

use tollbook_audit::dir::{entry_in_the_way, sync_parents};
use tollbook_audit::note::LogKey;
use tollbook_audit::trust;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_raft::PeerKey;

use super::{ADMIN_HASHES, ADMIN_TOKEN, CONFIG, KEYS, SESSION_KEY, TRUST};
use super::{AdminHashes, ClusterKeys, Dir, DirError, Lock};
use super::{io_error, make_dir, read_if_there, remove, write_atomically};
use crate::config::Config;

/// The peer key of a node that joins or initialises itself. It is the first file written and is
/// removed at the end, so it marks a directory as unfinished.
const JOINING_KEY: &str = "joining.key";
/// What an interrupted first write leaves. A directory with only this counts as empty.
const LEFTOVER: &str = "joining.key.new";

/// This file is in a directory while a restore creates it, which also locks it.
const RESTORING: &str = "restore.unfinished";

/// A data directory under construction. If it is dropped unfinished, the files created so far are
/// removed. Anything that cannot be removed stays, and the next attempt reports it.
///
/// A crash leaves a directory without `tollbook.toml`, which is written last: `open` reports it as
/// incomplete, and `init` as not empty. Nothing was signed with its keys.
#[derive(Debug)]
pub struct DataDirBuilder {
    dir: Dir,
    made_root: bool,
    keep: bool,
}

impl DataDirBuilder {
    /// Creates the directory and the node's cosigning key. Fails if the directory is not empty.
    pub fn begin(root: &Path, name: &str) -> Result<Self, DirError> {
        let dir = Dir::at(root);
        let made_root = dir.make_root()?;
        let making = Self { dir, made_root, keep: false };
        making.make_folders(name)?;
        Ok(making)
    }

    /// As [`DataDirBuilder::begin`], but first removes what a killed restore has left. Hold the
    /// returned file until the directory is finished.
    pub fn begin_restore(root: &Path, name: &str) -> Result<(Self, fs::File), DirError> {
        let dir = Dir::at(root);
        let path = root.join(RESTORING);
        let abandoned = fs::File::open(&path).ok().filter(|mark| mark.try_lock().is_ok());
        if abandoned.is_some() && !dir.is_initialized()? {
            drop(Self { dir: Dir::at(root), made_root: false, keep: false });
        }
        let making = Self { made_root: dir.make_root()?, dir, keep: false };
        let mark = fs::File::create(&path).and_then(|mark| mark.lock().map(|()| mark));
        let mark = mark.map_err(|source| io_error("create", &path, source))?;
        making.make_folders(name)?;
        Ok((making, mark))
    }

    /// As [`DataDirBuilder::begin`], for a node that joins or initialises itself, and may be killed
    /// at any point. It continues an unfinished directory and never removes one, so that a node
    /// which the cluster has admitted asks again with the same keys. Returns the key for its peer
    /// certificate too.
    pub fn resume(root: &Path, name: &str) -> Result<(Self, PeerKey, Lock), DirError> {
        let dir = Dir::at(root);
        let path = dir.path(JOINING_KEY);
        let made_root = !path.exists() && dir.make_root()?;
        let lock = dir.lock()?;
        let unfinished = read_if_there(&path)?;
        if unfinished.is_none() || dir.has_started() {
            check_empty(root)?;
        }
        let key = unfinished.map_or_else(PeerKey::generate, |text| PeerKey::from_pem(&text));
        let key = key.map_err(|error| io_error("make", &path, io::Error::other(error)))?;
        write_atomically(&path, key.to_pem().as_bytes(), 0o600)?;
        dir.remove_peer_keys()?;
        let making = Self { dir, made_root, keep: true };
        making.make_folders(name)?;
        Ok((making, key, lock))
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

    /// Removes a directory whose keys no cluster knows.
    pub fn discard(mut self) {
        self.keep = false;
    }

    /// The directory, which is still incomplete.
    pub fn dir(&self) -> &Dir {
        &self.dir
    }

    /// Writes the remaining files, the configuration last.
    pub fn finish(mut self, config: &Config, keys: &ClusterKeys) -> Result<Dir, DirError> {
        let dir = &self.dir;
        dir.store_log_key(keys.log.as_ref())?;
        write_atomically(&dir.path(SESSION_KEY), &*keys.session, 0o600)?;
        if let Some(seal) = keys.seal.as_ref()
            && config.seal.key.is_none()
        {
            dir.store_seal_keys(std::slice::from_ref(seal))?;
        }
        let admin = Token::generate(TokenClass::Admin).map_err(DirError::Random)?;
        let hashes = AdminHashes(vec![(admin.id(), admin.hash())]);
        write_atomically(&dir.path(ADMIN_HASHES), hashes.write().as_bytes(), 0o600)?;
        let text = Zeroizing::new(format!("{}\n", admin.expose()));
        write_atomically(&dir.path(ADMIN_TOKEN), text.as_bytes(), 0o600)?;
        // Without a key the file stays empty until the node has started and knows the public key.
        let key = keys.log.as_ref().map(LogKey::verifier);
        let trusted = key.as_ref().map(trust::single_signer_text).unwrap_or_default();
        write_atomically(&dir.path(TRUST), trusted.as_bytes(), 0o644)?;
        write_atomically(&dir.path(CONFIG), config.write().as_bytes(), 0o644)?;
        drop(fs::remove_file(dir.path(RESTORING)));
        self.keep = true;
        remove(&self.dir.path(JOINING_KEY))?;
        Ok(self.dir.clone())
    }
}

impl Drop for DataDirBuilder {
    fn drop(&mut self) {
        if self.keep {
            return;
        }
        for name in [KEYS, "db", "log"] {
            drop(fs::remove_dir_all(self.dir.path(name)));
        }
        for name in [ADMIN_TOKEN, TRUST, CONFIG, RESTORING, JOINING_KEY] {
            drop(fs::remove_file(self.dir.path(name)));
        }
        if self.made_root {
            drop(fs::remove_dir(&self.dir.root));
        }
    }
}

impl Dir {
    /// Whether `join` or `serve --init` has begun here and has not finished.
    pub fn is_joining(&self) -> bool {
        self.path(JOINING_KEY).exists()
    }

    /// Creates the root, or checks that it is empty. Returns true if it did not exist.
    fn make_root(&self) -> Result<bool, DirError> {
        let root = &self.root;
        let made = !root.try_exists().map_err(|source| io_error("read", root, source))?;
        if made {
            let parent = root.parent().filter(|parent| !parent.as_os_str().is_empty());
            if let Some(parent) = parent {
                fs::create_dir_all(parent).map_err(|e| io_error("make", parent, e))?;
            }
            make_dir(root)?;
            sync_parents(root).map_err(|source| io_error("sync", root, source))?;
        }
        check_empty(root)?;
        Ok(made)
    }
}

fn check_empty(folder: &Path) -> Result<(), DirError> {
    let entry = entry_in_the_way(folder, |name| name == LEFTOVER);
    let entry = entry.map_err(|source| io_error("read", folder, source))?;
    entry.map_or(Ok(()), |entry| Err(DirError::NotEmpty { path: folder.into(), entry }))
}
