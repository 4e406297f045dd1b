//! Copies of the logs that tests verify, in `TOLLBOOK_KEEP_LOGS`, for the other two verifiers.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::process::Command;

thread_local! {
    static VERIFIED: Cell<u32> = const { Cell::new(0) };
}

/// The path for this test's next log. After the first 32, only each power of two is copied.
pub(crate) fn next_place() -> Option<PathBuf> {
    let folder = PathBuf::from(std::env::var_os("TOLLBOOK_KEEP_LOGS")?);
    let count = VERIFIED.replace(VERIFIED.get() + 1);
    let name = format!("{}-{count}", std::thread::current().name()?);
    (count < 32 || count.is_power_of_two()).then(|| folder.join(name))
}

/// The path for a log with this name, which is always copied.
pub(crate) fn place(name: &str) -> Option<PathBuf> {
    Some(PathBuf::from(std::env::var_os("TOLLBOOK_KEEP_LOGS")?).join(name))
}

pub(crate) fn copy(log: &Path, to: Option<PathBuf>) {
    if let Some(to) = to {
        Command::new("cp").arg("-r").args([log, &to]).output().unwrap();
    }
}
