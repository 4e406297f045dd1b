//! Tests of `tollbook policy check`: golden files for its text and machine-readable output, and
//! hostile input.
#![expect(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "a test that cannot set itself up must stop; its files need not last"
)]

mod golden;
mod hostile;
mod sarif;

use std::path::{Path, PathBuf};
use std::process::Output;

use tollbook_kit::tollbook;

/// Runs `policy check` with `folder` as the working directory.
fn check(folder: &Path, arguments: &[&str]) -> Output {
    tollbook()
        .args(["policy", "check"])
        .args(arguments)
        .current_dir(folder)
        .output()
        .unwrap()
}

fn folder(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(name)
}

/// Compares with a golden file. With `TOLLBOOK_BLESS` set, rewrites the file; review the diff.
fn same(golden: &Path, found: &str) {
    if std::env::var_os("TOLLBOOK_BLESS").is_some() {
        std::fs::write(golden, found).unwrap();
    }
    let wanted = std::fs::read_to_string(golden).unwrap_or_default();
    assert_eq!(found, wanted, "{}", golden.display());
}
