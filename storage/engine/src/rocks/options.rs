//! The options for opening `RocksDB`.

use std::time::Duration;

use rocksdb::{DBCompressionType, DBRecoveryMode, Env, Options, WriteOptions};

use crate::error::EngineError;
use crate::limits::{TABLE_BYTES_LIMIT, TABLES_LIMIT};

use super::store;

/// A threshold that is never reached.
const NEVER: i32 = i32::MAX;

/// A deleted row, such as an erased key, stays on disk until its deletion is compacted into the
/// file that has it. `RocksDB` compacts every older file, at most a fifth of this time late. With
/// the hourly flush, that is within a day.
const COMPACTED_AFTER: Duration = Duration::from_hours(12);

pub(super) fn database() -> Result<Options, EngineError> {
    // With `fallocate`, each start and flush immediately reserves disk space for a full memtable.
    // The crate has no setter for this option.
    let options = Options::default().get_options_from_string("allow_fallocate=false");
    let mut options = options.map_err(|source| store("open", source))?;
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    // Only earlier releases have used the write-ahead log. A truncated last record is a crash.
    // Earlier damage is an error: the default mode would silently drop every acknowledged entry
    // after it.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options.set_track_and_verify_wals_in_manifest(true);
    // Recycled files are only safe with the default mode.
    options.set_recycle_log_file_num(0);
    options.set_manual_wal_flush(true);
    options.set_atomic_flush(true);
    options.set_max_background_jobs(2);
    options.set_keep_log_file_num(4);
    options.set_max_open_files(256);
    // Calls never wait for `RocksDB`'s background threads, so lower their priority.
    let mut env = Env::new().map_err(|source| store("open", source))?;
    env.lower_thread_pool_cpu_priority();
    env.lower_high_priority_thread_pool_cpu_priority();
    options.set_env(&env);
    // `db_write_buffer_size` stays off: it counts each family's arena and would flush by itself.
    Ok(options)
}

/// `RocksDB` can stall writes and reject flushes while compactions lag. Both would block the
/// consensus thread, so these options never wait for a compaction. More files only make reads
/// slower, and the state is mainly read at startup.
pub(super) fn family() -> Options {
    let mut options = Options::default();
    options.set_write_buffer_size(TABLE_BYTES_LIMIT);
    options.set_max_write_buffer_number(TABLES_LIMIT);
    options.set_level_zero_slowdown_writes_trigger(NEVER);
    options.set_level_zero_stop_writes_trigger(NEVER);
    options.set_soft_pending_compaction_bytes_limit(0);
    options.set_hard_pending_compaction_bytes_limit(0);
    options.set_ttl(COMPACTED_AFTER.as_secs());
    // `ttl` skips the last level that has files. So a row and its deletion must not both stay in
    // the first.
    options.set_level_zero_file_num_compaction_trigger(2);
    options.set_compression_type(DBCompressionType::Lz4);
    options
}

pub(super) fn without_log() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}
