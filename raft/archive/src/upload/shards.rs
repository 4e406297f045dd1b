//! Divides the erasable rows into shards, so that a changed secret replaces one small object. Each
//! shard has neighbouring rows of one kind.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_audit::sha256;
use tollbook_state::{ArchivePlace, RowId, State, codec};

use crate::compression::compress;
use crate::error::ArchiveError;
use crate::points::ContentId;

/// A shard is split at twice this size.
const SHARD_BYTES: usize = 32 << 10;

#[derive(Debug)]
struct Shard {
    id: ContentId,
    rows: Vec<RowId>,
}

/// The shards of the newest point.
#[derive(Debug, Default)]
pub(super) struct ShardIndex {
    /// By their first row.
    shards: BTreeMap<RowId, Shard>,
    /// The first rows of the shards that the store has lost.
    lost: Vec<RowId>,
}

/// How one point's shards differ from those of the point before.
#[derive(Debug, Default)]
pub(super) struct ShardChanges {
    /// Each with its compressed object.
    pub(super) added: Vec<(ContentId, Vec<u8>)>,
    pub(super) removed: Vec<ContentId>,
}

/// What new shards are made of.
pub(super) struct ShardSource<'a> {
    pub(super) state: &'a State,
    pub(super) size: u64,
    /// Salts the shards, so that the hash of a deleted one confirms no guess at its rows.
    pub(super) secret: &'a [u8; 32],
}

impl ShardIndex {
    pub(super) fn ids(&self) -> impl Iterator<Item = ContentId> {
        self.shards.values().map(|shard| shard.id)
    }

    /// Makes the next update write the shards again that are not among these.
    pub(super) fn note_stored(&mut self, stored: &BTreeSet<ContentId>) {
        let lost = self.shards.iter().filter(|(_, shard)| !stored.contains(&shard.id));
        self.lost = lost.map(|(first, _)| first.clone()).collect();
    }

    pub(super) const fn has_lost_shards(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Replaces the shards that have, or get, any of these rows.
    pub(super) fn update(
        &mut self,
        source: &ShardSource<'_>,
        changed: impl Iterator<Item = RowId>,
    ) -> Result<ShardChanges, ArchiveError> {
        let is_erasable =
            |row: &RowId| matches!(row.place(), ArchivePlace::Private | ArchivePlace::Secret);
        let lost = std::mem::take(&mut self.lost);
        // By the first row of the shard that they belong in, if there is any shard.
        let mut rewritten: BTreeMap<Option<RowId>, BTreeSet<RowId>> = BTreeMap::new();
        for row in changed.filter(is_erasable).chain(lost) {
            let before = self.shards.range(..=&row).next_back();
            let home = before.or_else(|| self.shards.first_key_value());
            let is_stored = home.is_some_and(|(_, shard)| shard.rows.binary_search(&row).is_ok());
            if is_stored || source.state.erasable_value(&row).is_some() {
                rewritten.entry(home.map(|(first, _)| first.clone())).or_default().insert(row);
            }
        }
        let mut changes = ShardChanges::default();
        for (first, mut rows) in rewritten {
            if let Some(old) = first.and_then(|first| self.shards.remove(&first)) {
                changes.removed.push(old.id);
                rows.extend(old.rows);
            }
            self.add_rows(source, rows, &mut changes)?;
        }
        Ok(changes)
    }

    fn add_rows(
        &mut self,
        source: &ShardSource<'_>,
        rows: BTreeSet<RowId>,
        changes: &mut ShardChanges,
    ) -> Result<(), ArchiveError> {
        let mut waiting: Vec<(RowId, Vec<u8>)> = Vec::new();
        let mut bytes = 0;
        let mut kind = None;
        for row in rows {
            let Some(value) = source.state.erasable_value(&row) else {
                continue;
            };
            let key = row.key();
            // A shard that is lost, or replaced by a later point, then takes no other kind with it.
            if std::mem::replace(&mut kind, key.first().copied()) != kind {
                self.add_shard(source, std::mem::take(&mut waiting), changes)?;
                bytes = 0;
            }
            let encoded = codec::encode_rows(&[(key, value)]);
            bytes += encoded.len();
            waiting.push((row, encoded));
            if bytes > 2 * SHARD_BYTES {
                let second_half = waiting.split_off(waiting.len().div_ceil(2));
                self.add_shard(source, std::mem::replace(&mut waiting, second_half), changes)?;
                bytes = waiting.iter().map(|(_, encoded)| encoded.len()).sum();
            }
        }
        self.add_shard(source, waiting, changes)
    }

    fn add_shard(
        &mut self,
        source: &ShardSource<'_>,
        rows: Vec<(RowId, Vec<u8>)>,
        changes: &mut ShardChanges,
    ) -> Result<(), ArchiveError> {
        let (rows, encoded): (Vec<RowId>, Vec<Vec<u8>>) = rows.into_iter().unzip();
        let Some(first) = rows.first().cloned() else {
            return Ok(());
        };
        let salt = sha256(&[source.secret, &source.size.to_be_bytes(), &first.key()]);
        let mut bytes = codec::encode_rows(&[(Vec::new(), salt.to_vec())]);
        bytes.extend(encoded.concat());
        let id = ContentId::of(source.size, &bytes);
        changes.added.push((id, compress(&bytes)?));
        self.shards.insert(first, Shard { id, rows });
        Ok(())
    }
}
