//! The error type of a search.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

use super::evicted::EvictionError;
use crate::history::HistoryError;

/// Why a search stopped. The rows before it are correct, but there may be more.
#[derive(Debug, Error)]
pub enum CallsError {
    /// The search needs evicted records, and the archive does not supply them.
    #[error("the search is incomplete, because older records cannot be read from the archive")]
    Archive(#[from] EvictionError),
    /// A frame, a record or the hash chain is broken, or records are missing.
    #[error(
        "the audit log is damaged or incomplete at record {record}; see `tollbook audit verify`"
    )]
    Damaged {
        /// The first record that cannot be read.
        record: u64,
    },
    /// A file or folder of the log cannot be read.
    #[error("cannot read `{}`", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error(transparent)]
    History(HistoryError),
    /// The receiver of the rows has failed or gone away.
    #[error("cannot deliver the result")]
    Output(#[source] io::Error),
    /// The query is invalid. The message never contains an argument's value.
    #[error("{0}")]
    Query(String),
}
