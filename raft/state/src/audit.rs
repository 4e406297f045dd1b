//! The audit log: what its records say, where they are sent, and when they are deleted.

pub(crate) mod admin_records;
mod baseline;
pub(crate) mod baseline_cursor;
pub(crate) mod day_keys;
pub(crate) mod describe;
pub(crate) mod destinations;
pub(crate) mod entry;
pub(crate) mod erasure;
pub(crate) mod evidence;
pub(crate) mod payloads;
pub(crate) mod retention;
pub(crate) mod table;
pub(crate) mod text;
