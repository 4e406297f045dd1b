//! End-to-end tests of the commands that need no node. They run the real binary and check its
//! output and exit code.
#![cfg(test)]
#![expect(
    clippy::disallowed_methods,
    reason = "a test's files and waits need no durability or node clock"
)]

mod aliases;
mod client_check;
mod help;
mod hook;
mod managed;
mod policy;
mod usage;

use std::path::PathBuf;

use tollbook_kit::repository;

/// The path of an input or a golden file.
fn data(name: &str) -> PathBuf {
    repository("node/cli/tests/offline/data").join(name)
}
