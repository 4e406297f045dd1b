//! Storage errors. None should be retried: after a failed write or sync the disk's content is
//! unknown, so the caller stops the process and leaves the rest to crash recovery.

use std::io;
use std::path::PathBuf;

use crate::incoming::SegmentMismatch;

/// Why bytes from a peer were not accepted.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveSegmentError {
    /// Storage failed, or the local data conflicts with the received data.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The bytes are not the requested segment. Nothing was changed; another peer may have it.
    #[error(transparent)]
    Unfit(#[from] SegmentMismatch),
}

/// A storage failure.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// A replayed frame, or a frame of a received segment, differs from the stored one.
    #[error(
        "replayed frame {frame_no} differs from the one in segment {segment}: the Raft log and \
         the audit log disagree; keep both, and see `tollbook backup restore`"
    )]
    FrameDiffers {
        /// First record index of the segment.
        segment: u64,
        frame_no: u64,
    },

    /// A frame does not follow the last frame of the audit log.
    #[error(
        "frame {found} of segment {segment} does not follow frame {last:?}, the last one in the \
         audit log"
    )]
    FrameGap {
        /// First record index of the segment that the frame is for.
        segment: u64,
        /// The last frame of the audit log, if there is one.
        last: Option<u64>,
        /// The frame that was to be written.
        found: u64,
    },

    /// Another process has the directory open.
    #[error("data directory `{}` is in use by another process", path.display())]
    InUse { path: PathBuf },

    /// A file operation failed.
    #[error("cannot {op} `{}`", path.display())]
    Io { op: &'static str, path: PathBuf, source: io::Error },

    /// The Raft log has damage that a power loss cannot explain, such as in synced data.
    #[error(
        "the Raft log `{}` is damaged at byte {offset}, and acknowledged entries may follow; keep \
         the directory, and see `tollbook backup restore`",
        path.display()
    )]
    LogDamaged {
        path: PathBuf,
        /// The offset of the unreadable record.
        offset: u64,
    },

    /// A Raft log file belongs to another data directory, or has been renamed.
    #[error(
        "the Raft log file `{}` does not belong here; put the original file back, or see \
         `tollbook backup restore`",
        path.display()
    )]
    LogForeign { path: PathBuf },

    /// The entries to append do not follow the Raft log's last entry.
    #[error("entry {found} cannot follow entry {last}")]
    LogGap {
        /// The log's last index.
        last: u64,
        /// The first index to be appended.
        found: u64,
    },

    /// A database row is malformed.
    #[error("cannot read a row of column family `{family}`: unexpected length of {length} bytes")]
    Malformed {
        /// `log`, `meta` or `state`.
        family: &'static str,
        length: usize,
    },

    /// The data directory was written by a newer version of Tollbook.
    #[error(
        "the data directory has format {found}, and this version of Tollbook reads up to {known}; \
         use a newer version, or restore a backup from before the upgrade"
    )]
    NewerFormat {
        /// Format of the directory.
        found: u32,
        /// Newest format that this binary reads.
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
        /// Where its last complete frame ends.
        offset: u64,
    },

    /// The database failed.
    #[error("the database failed to {op}")]
    Store { op: &'static str, source: Box<dyn std::error::Error + Send + Sync> },

    /// Another state has been staged since this one.
    #[error("another snapshot is already waiting to replace the state")]
    Superseded,
}
