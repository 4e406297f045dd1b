//! Shifts one node's wall clock with Debian's `faketime`, which reads the offset from a file next
//! to the node's data directory. The monotonic clock is unaffected.

use std::path::{Path, PathBuf};

const LIBRARY: &str = "faketime/libfaketimeMT.so.1";

/// Whether nodes' clocks can be set here.
pub(crate) fn can_be_set() -> bool {
    library().is_some()
}

/// The environment for the node in `dir`. Empty if its clock was never set.
pub(crate) fn environment(dir: &Path) -> Vec<(&'static str, PathBuf)> {
    let Some(library) = library() else {
        return Vec::new();
    };
    if !file(dir).exists() {
        return Vec::new();
    }
    vec![
        ("LD_PRELOAD", library),
        ("FAKETIME_TIMESTAMP_FILE", file(dir)),
        ("FAKETIME_CACHE_DURATION", "1".into()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
        ("NO_FAKE_STAT", "1".into()),
    ]
}

/// Sets the clock `ahead` seconds ahead of the machine's. Takes effect within a second.
pub(crate) fn set(dir: &Path, ahead: i64) -> std::io::Result<()> {
    // Rename atomically, since a partly written file would not be a valid offset.
    let new = dir.with_extension("clock.new");
    std::fs::write(&new, format!("{ahead:+}\n"))?;
    std::fs::rename(new, file(dir))
}

/// Removes the shared memory that `faketime` leaves behind when a process is killed.
pub(crate) fn clean_up(process: u32) {
    for name in ["faketime_shm_", "sem.faketime_sem_"] {
        // The files do not exist if the clock was never set.
        drop(std::fs::remove_file(format!("/dev/shm/{name}{process}")));
    }
}

fn file(dir: &Path) -> PathBuf {
    dir.with_extension("clock")
}

fn library() -> Option<PathBuf> {
    let folders = std::fs::read_dir("/usr/lib").ok()?.flatten();
    let mut libraries = folders.map(|folder| folder.path().join(LIBRARY));
    libraries.find(|library| library.exists())
}
