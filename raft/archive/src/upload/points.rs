//! Writes one leader's points. The order is: shards, the point's object, its record, the checkpoint
//! over that record, and only then the deletion of the shards that it has replaced.

use std::collections::BTreeSet;
use std::fmt;

use tollbook_audit::Head;
use tollbook_state::{ArchivePlace, ChangedRows, RowId, State, codec};

use super::shards::{ShardChanges, ShardIndex, ShardSource};
use crate::compression::compress;
use crate::error::ArchiveError;
use crate::keys::KeyStore;
use crate::layout::{CHANGES_BYTES_MAX, OBJECT_BYTES_MAX};
use crate::parallel::{FETCHED_AT_ONCE, fetch_each};
use crate::points::{ContentId, PointHeader, PointId};
use crate::writer::{ArchiveWriter, KeyWriter};

/// A restore fetches every point of a chain. This is a day of uploads at the default interval.
const CHAIN_POINTS_MAX: u32 = 2880;
/// A chain also ends when its changes have this many times the bytes of its whole state.
const CHAIN_BYTES_PER_STATE_BYTE: u64 = 8;
/// That does not end a chain which is smaller than this.
const CHAIN_BYTES_MIN: u64 = 64 << 20;

/// The points since the last whole state.
#[derive(Clone, Copy, Debug)]
struct PointChain {
    last: PointId,
    points_left: u32,
    bytes_left: u64,
}

/// A point that has no record yet. A failed upload repeats it, and so leaves no further objects.
struct PendingPoint {
    id: PointId,
    previous: Option<ContentId>,
    object: Vec<u8>,
    /// Those that are not stored yet.
    shards: Vec<(ContentId, Vec<u8>)>,
}

/// Continues one leader's points. The next leader needs nothing of them.
pub struct PointWriter {
    secret: [u8; 32],
    shards: ShardIndex,
    chain: Option<PointChain>,
    pending: Option<PendingPoint>,
    /// The index of the newest point's record.
    recorded_at: Option<u64>,
}

impl fmt::Debug for PointWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PointWriter({:?})", self.chain)
    }
}

impl PointWriter {
    /// `secret` must be random.
    #[must_use]
    pub fn new(secret: [u8; 32]) -> Self {
        let shards = ShardIndex::default();
        Self { secret, shards, chain: None, pending: None, recorded_at: None }
    }

    /// Makes the next point a whole state, even if nothing has changed.
    pub const fn end_chain(&mut self) {
        if let Some(chain) = &mut self.chain {
            chain.points_left = 0;
        }
    }

    /// The index of the newest point's record, if it has one.
    #[must_use]
    pub const fn recorded_at(&self) -> Option<u64> {
        self.recorded_at
    }

    /// Makes the next point replace the shards that this listing lacks.
    pub fn note_stored(&mut self, keys: &KeyStore) {
        if self.pending.is_none() {
            self.shards.note_stored(&keys.shards().map(|(id, _)| id).collect());
        }
    }

    /// Prepares the point of this state, unless it has nothing new. It makes no request.
    pub fn prepare(
        &mut self,
        state: &State,
        changed: Option<ChangedRows>,
    ) -> Result<(), ArchiveError> {
        let changed = if self.chain.is_some() { changed } else { None };
        let open_chain = self.chain.filter(|chain| chain.points_left > 0);
        let is_current = changed.as_ref().is_some_and(|rows| !rows.has_news());
        if is_current && open_chain.is_some() && !self.shards.has_lost_shards() {
            return Ok(());
        }
        // After an error, these changes are forgotten, so the next point begins from nothing.
        self.chain = None;
        self.recorded_at = None;
        let size = state.head().map_or(0, Head::size);
        let source = ShardSource { state, size, secret: &self.secret };
        let ShardChanges { added, removed } = if let Some(changed) = &changed {
            self.shards.update(&source, changed.iter())?
        } else {
            self.shards = ShardIndex::default();
            self.shards.update(&source, state.row_ids())?
        };
        let changes = open_chain.zip(changed).and_then(|(chain, changed)| {
            let header = PointHeader {
                previous: Some(chain.last.content),
                added_shards: added.iter().map(|(id, _)| *id).collect(),
                removed_shards: removed,
            };
            let bytes = encode(state, &header, changed.iter());
            Some((chain.followed_by(size, &bytes)?, header.previous, bytes))
        });
        let (chain, previous, bytes) = changes.unwrap_or_else(|| {
            let added_shards = self.shards.ids().collect();
            let header = PointHeader { added_shards, ..PointHeader::default() };
            let bytes = encode(state, &header, state.row_ids());
            (PointChain::begun_by(size, &bytes), None, bytes)
        });
        if bytes.len() as u64 > OBJECT_BYTES_MAX {
            let message = "the state is larger than 1 GiB, so it cannot be archived; use backups";
            return Err(ArchiveError::Store(message.to_owned()));
        }
        let object = compress(&bytes)?;
        self.pending = Some(PendingPoint { id: chain.last, previous, object, shards: added });
        self.chain = Some(chain);
        Ok(())
    }

    /// Stores the prepared point, if there is one. `record` must then commit an `access` record
    /// with this `query`, and return its index.
    pub fn store(
        &mut self,
        writer: &ArchiveWriter,
        keys: &KeyWriter,
        record: impl FnOnce(String) -> Result<u64, ArchiveError>,
    ) -> Result<(), ArchiveError> {
        let Some(point) = &mut self.pending else {
            return Ok(());
        };
        while !point.shards.is_empty() {
            let first = point.shards.len().saturating_sub(FETCHED_AT_ONCE);
            let some = point.shards.get(first..).unwrap_or_default();
            let put = |(id, object): &(ContentId, Vec<u8>)| keys.put_shard(*id, object);
            fetch_each(some, FETCHED_AT_ONCE, put).try_for_each(|(_, stored)| stored)?;
            point.shards.truncate(first);
        }
        writer.create(&point.id.key(&writer.archive().log), &point.object)?;
        // A crash here leaves objects that no record names. Readers ignore them, and the next
        // leader deletes the shards.
        self.recorded_at = Some(record(point.id.query(point.previous))?);
        self.pending = None;
        Ok(())
    }

    /// Deletes what the newest point has replaced, if a checkpoint of `archived` records covers it.
    pub fn delete_replaced(&self, keys: &KeyWriter, archived: u64) -> Result<(), ArchiveError> {
        let is_archived = self.recorded_at.is_some_and(|record| record < archived);
        let Some(chain) = self.chain else {
            return Ok(());
        };
        if !is_archived {
            return Ok(());
        }
        keys.delete_replaced(chain.last.content.size, &BTreeSet::from_iter(self.shards.ids()))
    }
}

impl PointChain {
    fn begun_by(size: u64, state: &[u8]) -> Self {
        Self {
            last: PointId { content: ContentId::of(size, state), state: size },
            points_left: CHAIN_POINTS_MAX,
            bytes_left: CHAIN_BYTES_MIN.max(CHAIN_BYTES_PER_STATE_BYTE * state.len() as u64),
        }
    }

    /// `None` if the chain has no room for these changes.
    fn followed_by(self, size: u64, changes: &[u8]) -> Option<Self> {
        let bytes = Some(changes.len() as u64).filter(|bytes| *bytes <= CHANGES_BYTES_MAX)?;
        Some(Self {
            last: PointId { content: ContentId::of(size, changes), state: self.last.state },
            points_left: self.points_left.checked_sub(1)?,
            bytes_left: self.bytes_left.checked_sub(bytes)?,
        })
    }
}

/// The write-once object with these rows.
fn encode(state: &State, header: &PointHeader, rows: impl Iterator<Item = RowId>) -> Vec<u8> {
    let mut bytes = codec::encode_rows(&[(Vec::new(), codec::encode(header))]);
    for row in rows {
        // Even the key of a deleted secret says too much.
        let shows_deletion = header.previous.is_some() && row.place() != ArchivePlace::Secret;
        if let Some(value) = state.write_once_value(&row).or_else(|| shows_deletion.then(Vec::new))
        {
            bytes.extend(codec::encode_rows(&[(row.key(), value)]));
        }
    }
    bytes
}
