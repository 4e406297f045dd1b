//! Splits the state for the archive. Secrets, personal profiles and whatever an erasure deletes
//! must never reach write-once storage, so they are stored apart, and joined again for a reader.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::State;
use crate::audit::day_keys::GrantDays;
use crate::command::GrantId;
use crate::rows::Row;
use crate::rows::RowCodec as _;
use crate::rows::{ArchivePlace, DeclaredTable as _, row};

/// The key of the row that [`State::head`] needs.
pub const HEAD_ROW: [u8; 1] = [first_byte(row::Meta::PREFIX)];

/// The first bytes of the keys of the rows that
/// [`DayKeyTables::sealed_days`](crate::DayKeyTables::sealed_days) and [`State::head`] need.
pub const DAY_KEY_INDEX_ROWS: [u8; 2] =
    [first_byte(row::GrantDays::PREFIX), first_byte(row::Meta::PREFIX)];

const fn first_byte(prefix: &[u8]) -> u8 {
    *prefix.first().expect("no prefix is empty")
}

/// Names a row, which need not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowId(pub(super) Row);

impl RowId {
    #[must_use]
    pub fn key(&self) -> Vec<u8> {
        self.0.key()
    }

    #[must_use]
    pub fn place(&self) -> ArchivePlace {
        self.0.archive_place()
    }
}

impl State {
    pub fn row_ids(&self) -> impl Iterator<Item = RowId> {
        Row::all(self).map(RowId)
    }

    /// What may be stored of a row where nobody can delete it.
    #[must_use]
    pub fn write_once_value(&self, row: &RowId) -> Option<Vec<u8>> {
        row.0.write_once_value(self)
    }

    /// The whole row, if [`Self::write_once_value`] lacks any of it.
    #[must_use]
    pub fn erasable_value(&self, row: &RowId) -> Option<Vec<u8>> {
        match row.place() {
            ArchivePlace::Private | ArchivePlace::Secret => {
                row.0.value(self).filter(|whole| Some(whole) != self.write_once_value(row).as_ref())
            }
            ArchivePlace::WriteOnce | ArchivePlace::Elsewhere => None,
        }
    }
}

/// Builds the rows that say which day keys exist. The archive has only the keys themselves.
#[derive(Debug, Default)]
pub struct DayKeyIndex(BTreeMap<GrantId, GrantDays>);

impl DayKeyIndex {
    pub fn add(&mut self, grant: GrantId, day: u32) {
        self.0.entry(grant).or_default().add(day);
    }

    pub fn into_rows(self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let stored = |(grant, days)| {
            (Row::GrantDays(grant).key(), row::GrantDays::codec().encode(&grant, &days))
        };
        self.0.into_iter().map(stored)
    }
}
