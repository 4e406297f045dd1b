//! Hashes a package's files, and caches the result until a file's metadata changes.
//!
//! The hash of a package is the SHA-256 of what `sha256sum --zero` prints for its regular files,
//! with relative paths in byte order.

use std::collections::VecDeque;
use std::fs::{File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

use tollbook_base::clock::Clock;

use super::folder::OpenFolder;

/// The most files and folders in a package.
const PACKAGE_FILES_MAX: usize = 50_000;
const PACKAGE_BYTES_MAX: u64 = 1 << 30;
const PACKAGE_PATH_BYTES_MAX: usize = 1024;
/// Dependencies, and files that differ between two installations of one version.
const EXCLUDED: [&str; 3] = ["node_modules", "__pycache__", ".git"];
const CACHED_HASHES_MAX: usize = 512;
/// A file that changed more recently than this could change again and keep its timestamps.
const SETTLED_AFTER_SECONDS: u64 = 2;

/// Hashes of contents by the hash of their metadata, oldest first.
static CACHE: Mutex<VecDeque<([u8; 32], [u8; 32])>> = Mutex::new(VecDeque::new());

pub(super) fn is_excluded(path: &Path) -> bool {
    (path.iter()).any(|name| EXCLUDED.iter().any(|excluded| name == *excluded))
}

/// The regular files at and below `start`, relative to `base`.
pub(super) fn files_below(base: &OpenFolder, start: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut pending = vec![start.to_owned()];
    let mut seen = 0;
    while let Some(path) = pending.pop() {
        if base.has_file(&path) {
            files.push(path);
            continue;
        }
        let names = match base.names(&path) {
            // A link, a FIFO, a socket or a device.
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => continue,
            names => names?,
        };
        seen += names.len();
        if seen > PACKAGE_FILES_MAX || path.as_os_str().len() > PACKAGE_PATH_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let names = names.iter().filter(|name| !is_excluded(name.as_ref()));
        pending.extend(names.map(|name| path.join(name)));
    }
    Ok(files)
}

/// The hash of a package whose files are relative to `base`.
pub(super) fn of_files(base: &OpenFolder, mut files: Vec<PathBuf>) -> io::Result<[u8; 32]> {
    if files.len() > PACKAGE_FILES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    files.sort_by(|one, other| one.as_os_str().cmp(other.as_os_str()));
    files.dedup();
    let mut key = CacheKey::default();
    for path in &files {
        key.add(path, &base.open(path)?.metadata()?);
    }
    key.cached(|| {
        let mut list = Sha256::new();
        let mut left = PACKAGE_BYTES_MAX;
        for path in &files {
            let hash = contents(base, &base.open(path)?, &mut left)?;
            list.update(base16ct::lower::encode_string(&hash));
            list.update([b"  ", path.as_os_str().as_bytes(), b"\0"].concat());
        }
        Ok(list.finalize().into())
    })
}

/// The hash of one file. `root` only supplies the deadline.
pub(super) fn of_file(root: &OpenFolder, file: &File) -> io::Result<[u8; 32]> {
    let mut key = CacheKey::default();
    let mut left = PACKAGE_BYTES_MAX;
    key.add(Path::new(""), &file.metadata()?);
    key.cached(|| contents(root, file, &mut left))
}

fn contents(base: &OpenFolder, file: &File, left: &mut u64) -> io::Result<[u8; 32]> {
    // The files of `/proc` have the size 0, so none of their content is read.
    let size = file.metadata()?.len();
    *left = left.checked_sub(size).ok_or(io::ErrorKind::FileTooLarge)?;
    let mut file = file.take(size);
    let mut hash = Sha256::new();
    let mut buffer = vec![0; 64 << 10];
    loop {
        base.check_deadline()?;
        match file.read(&mut buffer)? {
            0 => return Ok(hash.finalize().into()),
            read => hash.update(buffer.get(..read).unwrap_or_default()),
        }
    }
}

/// The metadata of some files. It includes the change time, which no process can set.
#[derive(Default)]
struct CacheKey {
    hash: Sha256,
    bytes: u64,
    changed_at: i64,
}

impl CacheKey {
    fn add(&mut self, path: &Path, file: &Metadata) {
        let identity = (file.dev(), file.ino(), file.len());
        let changed = (file.ctime(), file.ctime_nsec());
        self.hash.update(path.as_os_str().as_bytes());
        self.hash.update(format!("\0{identity:?}{changed:?}"));
        self.bytes = self.bytes.saturating_add(file.len());
        self.changed_at = self.changed_at.max(file.ctime());
    }

    fn cached(self, compute: impl FnOnce() -> io::Result<[u8; 32]>) -> io::Result<[u8; 32]> {
        if self.bytes > PACKAGE_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let key: [u8; 32] = self.hash.finalize().into();
        if let Some((_, hash)) = CACHE.lock().iter().find(|(known, _)| *known == key) {
            return Ok(*hash);
        }
        let now = Clock::default().wall().0 / 1_000_000;
        let is_settled = self.changed_at.unsigned_abs() + SETTLED_AFTER_SECONDS < now;
        let hash = compute()?;
        if is_settled {
            let mut cache = CACHE.lock();
            if cache.len() == CACHED_HASHES_MAX {
                cache.pop_front();
            }
            cache.push_back((key, hash));
        }
        Ok(hash)
    }
}
