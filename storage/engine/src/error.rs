//! Storage errors. None should be retried: after a failed write or sync the disk's content is
//! unknown, so the caller stops the process and leaves the rest to crash recovery.

use std::io;
use std::path::PathBuf;

use crate::incoming::Unfit;

/// Why bytes from a peer are not taken.
#[derive(Debug, thiserror::Error)]
pub enum TakeError {
    /// The storage failed, or what this node holds contradicts what it was given.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// They are not what was asked for. Nothing is changed; another peer may have it.
    #[error(transparent)]
    Unfit(#[from] Unfit),
}

/// Failure of the storage.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// A frame that was made again, or that came with its whole segment, differs from the one that
    /// the segment holds.
    #[error(
        "replayed frame {frame_no} differs from the one in segment {segment}: the Raft log and \
         the audit log disagree; keep both, and see `tollbook backup restore`"
    )]
    FrameDiffers {
        /// First record index of the segment.
        segment: u64,
        /// The frame's number.
        frame_no: u64,
    },

    /// A frame does not follow the last one of the book.
    #[error(
        "frame {found} of segment {segment} does not follow frame {last:?}, the last one in the \
         audit log"
    )]
    FrameGap {
        /// First record index of the segment that the frame is for.
        segment: u64,
        /// The last frame that the book holds, if it has one.
        last: Option<u64>,
        /// The frame that was to be written.
        found: u64,
    },

    /// Another process has the directory open.
    #[error("data directory `{}` is in use by another process", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },

    /// A file operation failed.
    #[error("cannot {op} `{}`", path.display())]
    Io {
        /// What was tried.
        op: &'static str,
        /// On which file.
        path: PathBuf,
        /// Why it failed.
        source: io::Error,
    },

    /// The write-ahead log is damaged where a sync had covered it, or otherwise than by a power
    /// cut.
    #[error(
        "the Raft log `{}` is damaged at byte {offset}, and acknowledged entries may follow; keep \
         the directory, and see `tollbook backup restore`",
        path.display()
    )]
    LogDamaged {
        /// The file.
        path: PathBuf,
        /// Where the record begins that cannot be read.
        offset: u64,
    },

    /// A file of the log is another directory's, or has another's name.
    #[error(
        "the Raft log file `{}` does not belong here; put the original file back, or see \
         `tollbook backup restore`",
        path.display()
    )]
    LogForeign {
        /// The file.
        path: PathBuf,
    },

    /// Entries to append do not follow the log's last.
    #[error("entry {found} cannot follow entry {last}")]
    LogGap {
        /// The log's last index.
        last: u64,
        /// The first index to be appended.
        found: u64,
    },

    /// A row of the database is not what was written there.
    #[error("cannot read a row of column family `{family}`: unexpected length of {length} bytes")]
    Malformed {
        /// `log`, `meta` or `state`.
        family: &'static str,
        /// How many bytes the row has.
        length: usize,
    },

    /// The directory was written by a newer version of the program.
    #[error(
        "the data directory has format {found}, and this version of Tollbook reads up to {known}; \
         use a newer version, or restore a backup from before the upgrade"
    )]
    NewerFormat {
        /// Format of the directory.
        found: u32,
        /// Newest format that this program reads.
        known: u32,
    },

    /// The simulated disk has lost its power.
    #[error("simulated power loss")]
    PowerLost,

    /// A closed segment ends in the middle of a frame.
    #[error("segment {segment} is damaged at byte {offset}")]
    SegmentDamaged {
        /// First record index of the segment.
        segment: u64,
        /// Where its last whole frame ends.
        offset: u64,
    },

    /// The database failed.
    #[error("the database failed to {op}")]
    Store {
        /// What was tried.
        op: &'static str,
        /// Why it failed.
        source: Box<dyn std::error::Error + Send + Sync>,
    },

    /// Another state was written beside the old one since.
    #[error("another snapshot is already waiting to replace the state")]
    Superseded,
}
