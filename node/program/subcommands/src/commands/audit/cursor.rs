//! The file in which `audit tail` stores where to resume.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use tollbook_api::HealthReport;
use tollbook_audit::text_files::without_mark;

use crate::commands::{Failure, warn};

/// Room for an index and the longest log ID.
const CURSOR_BYTES: usize = 320;

/// An open, locked cursor file. It has the index of the next record, a space and the log ID.
#[derive(Debug)]
pub(super) struct CursorFile {
    path: PathBuf,
    file: File,
    log: String,
    /// None until a record was printed.
    pub(super) next: Option<u64>,
}

#[derive(Deserialize)]
struct IndexedLine {
    index: u64,
}

impl CursorFile {
    pub(super) fn open(path: &Path, node: &HealthReport) -> Result<Self, Failure> {
        let log = node.origin.clone().unwrap_or_default();
        let opened = || {
            let mut options = File::options();
            let file = options.read(true).write(true).create(true).truncate(false).open(path)?;
            file.try_lock().map_err(|_| io::Error::other("another `audit tail` is using it"))?;
            let mut text = String::new();
            (&file).take(CURSOR_BYTES as u64).read_to_string(&mut text)?;
            Ok((file, position(&text, &log, node.records).map_err(io::Error::other)?))
        };
        let path = path.to_owned();
        match opened() {
            Ok((file, next)) => Ok(Self { path, file, log, next }),
            Err(source) => Err(Failure::File { path, source }),
        }
    }

    /// Moves past a record that was printed. After a crash, some may be printed again.
    pub(super) fn pass(&mut self, line: &[u8]) -> Result<(), Failure> {
        let Ok(IndexedLine { index }) = serde_json::from_slice(line) else {
            return Ok(());
        };
        if let Some(next) = self.next.replace(index + 1).filter(|next| *next < index) {
            warn(&format!("records {next} to {} are pruned, or not on this node", index - 1));
        }
        // Padded to a fixed width, so that it overwrites all of the previous content.
        let text = format!("{:<CURSOR_BYTES$}\n", format!("{} {}", index + 1, self.log));
        let written = self.file.write_all_at(text.as_bytes(), 0);
        written.map_err(|source| Failure::Write { path: self.path.clone(), source })
    }
}

/// Parses the next record's index from a cursor file, and checks it against this log ID and size.
fn position(text: &str, log: &str, size: u64) -> Result<Option<u64>, &'static str> {
    let mut words = without_mark(text).split_whitespace();
    let Some(index) = words.next() else {
        return Ok(None);
    };
    let index = index.parse();
    let index = index.map_err(|_| "it must be empty, or begin with a record's index")?;
    if words.next().is_some_and(|named| named != log) {
        return Err("it belongs to another audit log, such as the one before a restore; use a \
                    new cursor file");
    }
    if index > size {
        return Err("its position is beyond the end of this node's audit log; try again when the \
                    node has caught up, or use a new cursor file");
    }
    Ok(Some(index))
}
