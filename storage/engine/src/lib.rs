//! The storage engine. It stores opaque bytes with defined durability and ordering guarantees, and
//! is independent of Raft, commands and audit records.
//!
//! The [`Engine`] trait has two implementations: `Rocks`, on `RocksDB` and plain files, and
//! [`Memory`], a simulation that loses unsynced data in a crash.

mod blocking;
#[cfg(feature = "rocksdb")]
mod directory;
mod engine;
mod error;
mod incoming;
#[cfg(feature = "rocksdb")]
mod log_files;
mod memory;
mod parts;
#[cfg(feature = "rocksdb")]
mod payload_folder;
mod payloads;
#[cfg(feature = "rocksdb")]
mod rocks;
mod scan;
mod segments;
#[cfg(feature = "rocksdb")]
mod wal;

pub use self::engine::{
    Applied, Engine, Extent, FORMAT, HeadPlace, HeldSegment, MetaKey, Pen, SegmentFrame,
    SegmentTail, StateView, StateWrite, StoredRow, WriteRows, Wrote,
};
pub use self::error::{EngineError, TakeError};
pub use self::incoming::{ChainPlace, FrameMisfit, Incoming, Missing, Unfit};
pub use self::memory::{Crash, Disk, Memory};
pub use self::payloads::{PayloadNote, PayloadStamps, PayloadStore};
#[cfg(feature = "rocksdb")]
pub use self::rocks::{Paths, Rocks};

/// Named limits of this crate.
pub mod limits {
    /// Bytes of log and state that may gather in memory before the engine itself begins a flush, in
    /// the caller's write. A caller who flushes in time never meets it.
    pub const UNFLUSHED_BYTES_LIMIT: u64 = 128 << 20;

    /// Memory tables of one family: the one that is written to, and those on their way to disk.
    pub const TABLES_LIMIT: i32 = 8;

    /// Tables of one family on their way to disk above which no flush begins. Near
    /// [`TABLES_LIMIT`] `RocksDB` holds up all writes.
    pub const TABLES_ASIDE_LIMIT: u64 = 4;

    /// Bytes of log and state from which on a write waits until a flush can begin.
    pub const WAIT_FROM_BYTES: u64 = 256 << 20;

    /// Size of one family's memory table. Above [`WAIT_FROM_BYTES`] with room for `RocksDB`'s
    /// own overhead, so that `RocksDB` never flushes by itself: only our flush syncs the segments
    /// first.
    pub const TABLE_BYTES_LIMIT: usize = 512 << 20;

    /// Times that a flush is asked whether it is done, a millisecond apart, before the log says
    /// that the disk is slow. An end of the node would not make it faster.
    pub const FLUSH_POLLS_WARNED: u32 = 60_000;

    /// Bytes of an incoming segment after which its file is synced, so that its end is no sync of
    /// hundreds of megabytes that the log's would wait for.
    pub const SYNC_INCOMING_BYTES: u64 = 4 << 20;

    /// Bytes of a file of the log, but for one with a single larger write.
    pub const LOG_FILE_BYTES: u64 = 16 << 20;

    /// Bytes of a new file of the log that are laid out at a time.
    pub const LAID_OUT_AHEAD_BYTES: u64 = 256 << 10;

    /// Entries after which the next file of the log is begun. A purged entry stays on disk until
    /// its whole file is purged, and this bounds how long that takes.
    pub const LOG_FILE_ENTRIES: usize = 8192;

    /// Bytes read at a time when a segment is scanned.
    pub const SCAN_CHUNK_BYTES: usize = 1 << 20;
}
