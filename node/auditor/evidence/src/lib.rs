//! Answers an auditor's questions from the files of an audit log. It needs no running node, and
//! knows nothing about sockets, Raft or RocksDB.

mod amounts;
pub mod auditor_files;
mod borrowed_text;
pub mod calls;
mod csv_records;
pub mod fields;
pub mod history;
pub mod missing;
pub mod package;
pub mod quota_counters;
pub mod recheck;
pub mod reconcile;
pub mod review_sheet;
