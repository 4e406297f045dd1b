//! Searches the files of a copy or a backup for calls.

use std::io;
use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};

use tollbook_audit::dir::log_dir;
use tollbook_audit::{hex, layout};
use tollbook_evidence::calls::{self, CallLog, CallQuery, CallsError, PayloadSource, SearchEnd};

use super::CallSink;
use super::lines::receive;
use crate::failure::{CommandFailure, Exit};
use crate::folder::OpenedLog;

/// An audit log's files, open for searching.
#[derive(Debug)]
pub struct CallFiles {
    log: CallLog,
    folder: OpenedLog,
}

impl CallFiles {
    pub fn open(folder: OpenedLog) -> Result<Self, CommandFailure> {
        let dir = folder.path();
        if !has_log(dir) {
            return Err(CommandFailure::usage(&format!(
                "`{}` has no audit log to search; name a backup, a data directory, its log/ \
                 folder or a whole export; an export of one grant or user lists its calls in its \
                 report",
                dir.display()
            )));
        }
        let log = summarised(&folder)?;
        Ok(Self { log, folder })
    }

    pub const fn folder(&self) -> &OpenedLog {
        &self.folder
    }

    /// Gives each matching call to `row`.
    pub fn search<E: From<CommandFailure>>(
        &mut self,
        query: &CallQuery,
        payloads: Option<&mut dyn PayloadSource>,
        row: CallSink<'_, E>,
    ) -> Result<SearchEnd, E> {
        receive(row, |take| {
            let mut failed = None;
            let searched = calls::search(&mut self.log, query, payloads, &mut |line| {
                failed = take(line).err();
                (failed.as_ref()).map_or(Ok(()), |_| Err(io::ErrorKind::Other.into()))
            });
            failed.map_or_else(|| Ok(searched.map_err(search_failure)?), Err)
        })
    }
}

/// Opens a log with the summaries that earlier searches of this user have left.
pub(crate) fn summarised(folder: &OpenedLog) -> Result<CallLog, CommandFailure> {
    let cache = if folder.is_temporary() { None } else { cache_of(folder.path()) };
    CallLog::open(folder.path(), cache).map_err(search_failure)
}

/// Whether `dir` has the segments of an audit log.
pub fn has_log(dir: &Path) -> bool {
    log_dir(dir).join(layout::SEGMENTS).is_dir()
}

/// The cache folder for a copy's summaries. It belongs to the user, so that the copy can be
/// read-only, and so that no file supplied with the copy can hide a call.
fn cache_of(dir: &Path) -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    let absolute = |name| variable(name).filter(|path| path.is_absolute());
    let home = absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")))?;
    let log = log_dir(dir).canonicalize().ok()?;
    let digest = Sha256::digest(log.as_os_str().as_encoded_bytes());
    Some(home.join("tollbook/calls").join(hex(digest.get(..16)?)))
}

pub fn search_failure(error: CallsError) -> CommandFailure {
    match error {
        CallsError::Query(text) => CommandFailure::usage(&text),
        CallsError::Output(error) => CommandFailure::Stdout(error),
        CallsError::Archive(_)
        | CallsError::Damaged { .. }
        | CallsError::File { .. }
        | CallsError::History(_) => CommandFailure::of_search(Exit::Inconclusive, error),
    }
}
