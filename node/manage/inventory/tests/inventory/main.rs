//! Tests of the inventory through its public functions, with real processes and files.

#![cfg(test)]

mod advisories;
mod mirrors;
mod resolve;

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

/// Creates a file and its folders.
fn write(path: &Path, content: impl AsRef<[u8]>) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    File::create(path).unwrap().write_all(content.as_ref()).unwrap();
}
