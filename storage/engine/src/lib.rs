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

pub use self::engine::{
    Applied, Engine, EntryParts, Extent, FORMAT, FrameWriteResult, HeadPosition, MetaKey,
    SegmentFrame, SegmentTail, StateView, StateWrite, StateWriter, StoredRow, StoredSegmentInfo,
};
pub use self::error::{EngineError, ReceiveSegmentError};
pub use self::incoming::{ChainPosition, FrameMismatchKind, Incoming, SegmentGap, SegmentMismatch};
pub use self::memory::{Crash, Disk, Memory};
pub use self::payloads::{PayloadNote, PayloadStamps, PayloadStore};
#[cfg(feature = "rocksdb")]
pub use self::rocks::{Paths, Rocks};

/// Limits of the storage engine.
pub mod limits {
    /// Unflushed bytes of log and state at which the engine starts a flush itself, during the
    /// caller's write. A caller that flushes in time never reaches this.
    pub const UNFLUSHED_BYTES_LIMIT: u64 = 128 << 20;

    /// Memtables per column family: the active one, and those that are being flushed.
    pub const TABLES_LIMIT: i32 = 8;

    /// No flush starts while a column family has more memtables than this waiting to be written.
    /// Near [`TABLES_LIMIT`], `RocksDB` stalls all writes.
    pub const IMMUTABLE_MEMTABLES_LIMIT: u64 = 4;

    /// Unflushed bytes of log and state at which a write waits until a flush can start.
    pub const WAIT_FROM_BYTES: u64 = 256 << 20;

    /// Size of a column family's memtable. Above [`WAIT_FROM_BYTES`] plus `RocksDB`'s overhead, so
    /// that `RocksDB` never flushes by itself: only this crate's flush syncs the segments first.
    pub const TABLE_BYTES_LIMIT: usize = 512 << 20;

    /// Polls of a flush, a millisecond apart, before a slow disk is logged. Stopping the node would
    /// not make the flush faster.
    pub const FLUSH_POLLS_WARNED: u32 = 60_000;

    /// An incoming segment is synced after every this many bytes. One final sync of hundreds of
    /// megabytes would delay the Raft log's syncs.
    pub const SYNC_INCOMING_BYTES: u64 = 4 << 20;

    /// Maximum size of a Raft log file, unless a single write is larger.
    pub const LOG_FILE_BYTES: u64 = 16 << 20;

    /// Bytes of a Raft log file that are preallocated at a time.
    pub const PREALLOCATE_BYTES: u64 = 256 << 10;

    /// Entries after which a new Raft log file is started. A purged entry stays on disk until its
    /// whole file is purged, and this bounds how long that takes.
    pub const LOG_FILE_ENTRIES: usize = 8192;

    /// Bytes read at a time when a segment is scanned.
    pub const SCAN_CHUNK_BYTES: usize = 1 << 20;
}
