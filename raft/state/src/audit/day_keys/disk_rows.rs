//! The rows of encrypted day keys. The state machine writes and deletes them, but never reads them,
//! so they stay on disk. Their keys sort after those of all other rows.

use alloc::vec::Vec;

use crate::codec;
use crate::command::{GrantId, SealedDayKey};

/// The first byte of the key of each row that a node does not load.
pub const DISK_ROWS: u8 = b'~';

/// The encrypted key of one grant and day, as a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskDayKey {
    pub grant: GrantId,
    /// Days since the Unix epoch.
    pub day: u32,
    pub sealed: SealedDayKey,
}

impl DiskDayKey {
    /// The row's key in the store.
    #[must_use]
    pub fn row_key(grant: GrantId, day: u32) -> Vec<u8> {
        [&[DISK_ROWS][..], &grant.0, &day.to_be_bytes()].concat()
    }

    /// Returns `None` if this is not a valid day key row.
    #[must_use]
    pub fn decode(key: &[u8], value: &[u8]) -> Option<Self> {
        let (grant, day) = key.strip_prefix(&[DISK_ROWS])?.split_first_chunk()?;
        Some(Self {
            grant: GrantId(*grant),
            day: u32::from_be_bytes(day.try_into().ok()?),
            sealed: codec::decode(value).ok()?,
        })
    }
}
