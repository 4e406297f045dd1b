//! Reads the configuration's history from a copy of an audit log.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

use tollbook_audit::Micros;
use tollbook_audit::dir::{self, Records, RecordsError, VerifyOptions};
use tollbook_evidence::history::History;
use tollbook_report::SignedRecords;

use crate::failure::{CommandFailure, Exit};

#[derive(Debug, Error)]
enum CopyError {
    #[error("`{}` has no audit log; give a data directory, a backup or an export", .0.display())]
    NoLog(PathBuf),
    #[error("cannot read the audit log in `{}`; run `tollbook audit verify`", .0.display())]
    Read(PathBuf, #[source] io::Error),
}

/// Passes at least the records from `since` on to `each`, with their indices.
pub fn read_records<E: From<CommandFailure>>(
    copy: &Path,
    since: Micros,
    mut each: impl FnMut(u64, &[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let unreadable =
        |error| CommandFailure::of_log(Exit::Failed, CopyError::Read(copy.to_owned(), error));
    if dir::is_partial(copy) {
        let report = dir::verify(copy, &VerifyOptions::default());
        let mut records = SignedRecords::open(copy, &report).map_err(unreadable)?;
        return records.try_for_each(|record| {
            let (index, record) = record.map_err(unreadable)?;
            each(index, &record)
        });
    }
    if !dir::segments(copy).is_ok_and(|segments| !segments.is_empty()) {
        return Err(CommandFailure::of_log(Exit::Failed, CopyError::NoLog(copy.to_owned())).into());
    }
    Records::since(copy, since).map_err(unreadable)?.try_for_each(|record| {
        let (index, record) =
            record.map_err(|error: RecordsError| unreadable(io::Error::other(error)))?;
        each(index, &record)
    })
}

/// The history that the records of a log or a partial export describe.
pub fn history_of(copy: &Path) -> Result<History, CommandFailure> {
    let mut history =
        if dir::is_partial(copy) { History::of_partial_export() } else { History::default() };
    read_records(copy, Micros(0), |index, record| {
        let added = history.add(index, record);
        added.map_err(|error| CommandFailure::of_log(Exit::Failed, error))
    })?;
    Ok(history)
}
