//! Reads the configuration's history from a copy of an audit log.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

use tollbook_audit::Micros;
use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_audit::read::RecordKind;
use tollbook_evidence::calls::{CallLog, RecordSelection};
use tollbook_evidence::history::History;
use tollbook_report::SignedRecords;

use crate::calls::{search_failure, show_progress, summarised};
use crate::failure::{CommandFailure, Exit};
use crate::folder::OpenedLog;

#[derive(Debug, Error)]
enum CopyError {
    #[error("`{}` has no audit log; give a data directory, a backup or an export", .0.display())]
    NoLog(PathBuf),
    #[error("cannot read the audit log in `{}`; run `tollbook audit verify`", .0.display())]
    Read(PathBuf, #[source] io::Error),
}

/// Passes at least the records of these kinds from `since` on to `each`, with their indices.
pub fn read_records<E: From<CommandFailure>>(
    copy: &OpenedLog,
    kinds: &[RecordKind],
    since: Micros,
    mut each: impl FnMut(u64, &[u8]) -> Result<(), E>,
) -> Result<(), E> {
    if dir::is_partial(copy.path()) {
        return read_partial(copy.path(), each);
    }
    let selection =
        RecordSelection { times: since.0..u64::MAX, ..RecordSelection::of_kinds(kinds) };
    let mut failed = None;
    let found = selection.find(&mut open(copy)?, &mut |index, record| {
        match record {
            Some(record) => failed = each(index, record).err(),
            None => show_progress(index),
        }
        failed.as_ref().map_or(Ok(()), |_| Err(io::ErrorKind::Other.into()))
    });
    failed.map_or_else(|| Ok(found.map_err(search_failure)?), Err)
}

/// The history that the records of a log or a partial export describe.
pub fn history_of(copy: &OpenedLog) -> Result<History, CommandFailure> {
    if !dir::is_partial(copy.path()) {
        let history = open(copy)?.history(&mut |index| {
            show_progress(index);
            Ok(())
        });
        return history.map_err(search_failure);
    }
    let mut history = History::of_partial_export();
    read_partial(copy.path(), |index, record| {
        history.add(index, record).map_err(|error| CommandFailure::of_log(Exit::Failed, error))
    })?;
    Ok(history)
}

fn open(copy: &OpenedLog) -> Result<CallLog, CommandFailure> {
    if !dir::segments(copy.path()).is_ok_and(|segments| !segments.is_empty()) {
        return Err(CommandFailure::of_log(Exit::Failed, CopyError::NoLog(copy.path().to_owned())));
    }
    summarised(copy)
}

fn read_partial<E: From<CommandFailure>>(
    copy: &Path,
    mut each: impl FnMut(u64, &[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let unreadable =
        |error| CommandFailure::of_log(Exit::Failed, CopyError::Read(copy.to_owned(), error));
    let report = dir::verify(copy, &VerifyOptions::default());
    let mut records = SignedRecords::open(copy, &report).map_err(unreadable)?;
    while let Some((index, record)) = records.next_borrowed().map_err(unreadable)? {
        each(index, record)?;
    }
    Ok(())
}
