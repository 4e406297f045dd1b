//! Splits the state for the archive. Secrets and whatever an erasure deletes must never reach
//! write-once storage, so they are stored apart from the other rows, and joined again for a reader.

use alloc::vec::Vec;

use super::kinds::{RowKind, kind};
use crate::audit::day_keys::GrantDays;
use crate::rows::{self, Row};
use crate::{DiskDayKey, State, codec};

type EncodedRows = Vec<(Vec<u8>, Vec<u8>)>;

/// The first bytes of the keys of known values, credentials and data keys.
pub const SECRET_ROWS: [u8; 3] = [rows::KNOWN, rows::CREDENTIAL, rows::VAULT];

/// The same of the rows that [`State::sealed_days`] and [`State::head`] need.
pub const DAY_KEY_INDEX_ROWS: [u8; 2] = [rows::GRANT_DAYS, rows::META];

impl State {
    /// The rows that may be stored where nobody can delete them.
    #[must_use]
    pub fn write_once_rows(&self) -> EncodedRows {
        let rows = self.rows().filter(|row| is_write_once(kind(row)));
        rows.filter_map(|row| Some((row.key(), self.value(&row)?))).collect()
    }
}

const fn is_write_once(kind: RowKind) -> bool {
    match kind {
        // These go to the erasable place.
        RowKind::Credential
        | RowKind::DayKey
        | RowKind::KnownValue
        // These can hold encrypted arguments and secrets, and no restore uses them.
        | RowKind::Call
        | RowKind::Request
        | RowKind::Session => false,
        RowKind::ChangeControl
        | RowKind::Cluster
        | RowKind::Connector
        | RowKind::Counter
        | RowKind::Denials
        | RowKind::Destination
        | RowKind::FormerPolicy
        | RowKind::Grant
        | RowKind::Inventory
        | RowKind::Issuer
        | RowKind::LegalHold
        | RowKind::Lock
        | RowKind::LogProgress
        | RowKind::Policy
        | RowKind::Role
        | RowKind::Scim
        | RowKind::Server
        | RowKind::Setting
        | RowKind::Shadow
        | RowKind::SignInRules
        | RowKind::Software
        | RowKind::SsoUser
        | RowKind::Sums
        | RowKind::User => true,
    }
}

/// Joins write-once rows, secret rows and day keys into the bytes that [`State::from_bytes`] reads.
#[must_use]
pub fn join_archived_rows(mut rows: EncodedRows, mut day_keys: Vec<DiskDayKey>) -> Vec<u8> {
    day_keys.sort_by_key(|key| (key.grant, key.day));
    day_keys.dedup_by_key(|key| (key.grant, key.day));
    for keys in day_keys.chunk_by(|a, b| a.grant == b.grant) {
        rows.extend(keys.first().map(|DiskDayKey { grant, .. }| {
            let index = codec::encode(&(grant, GrantDays::of(keys)));
            (Row::GrantDays(*grant).key(), index)
        }));
    }
    let mut bytes = codec::encode(&rows);
    for key in day_keys {
        let row = DiskDayKey::row_key(key.grant, key.day);
        bytes.extend(codec::encode_rows(&[(row, codec::encode(&key.sealed))]));
    }
    bytes
}
