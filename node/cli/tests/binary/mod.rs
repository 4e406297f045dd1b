//! The binary that the end-to-end tests start.

use std::path::PathBuf;

/// `TOLLBOOK_TEST_BINARY`, which `make end-to-end` sets to the release build, or else Cargo's own.
pub(crate) fn path() -> PathBuf {
    let named = std::env::var_os("TOLLBOOK_TEST_BINARY");
    named.map_or_else(|| env!("CARGO_BIN_EXE_tollbook").into(), PathBuf::from)
}
