//! Loads the state from stored rows, converts it back to rows, and computes its digest.

mod archive;
pub(crate) mod changed_rows;
pub(crate) mod unwritten_rows;

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use sha2::{Digest as _, Sha256};
use thiserror::Error;

use tollbook_audit::{Head, hex};

use crate::audit::entry::Entry;
use crate::audit::text;
use crate::codec::CodecError;
use crate::command::{Micros, SIGNED_BACKUPS};
use crate::effects::Write;
use crate::rows::encoding::raw_key;
use crate::rows::{ComputedRow, MetaRow, Row, RowKind, row, table};
use crate::{DiskDayKey, State, codec};

pub use self::archive::{DAY_KEY_INDEX_ROWS, DayKeyIndex, HEAD_ROW, RowId};
pub use self::changed_rows::ChangedRows;

table! {
    Meta: () => MetaRow, in |state| ComputedRow(state.meta_row());
    key: b"m" + raw_key;
    codec: custom(|(), row| codec::encode(row), decode_meta);
    kind: Cluster;
    archive: WriteOnce;
    insert: |state, _, (), row| {
        state.meta = row.meta;
        state.head = row.head.and_then(|bytes| Head::from_bytes(&bytes).ok());
    };
}

// The digest covers the other rows that are written, so `digest_writes` writes this one after them.
table! {
    Written: () => [u8; 32], in |state| ComputedRow(state.written);
    key: b"w" + raw_key;
    codec: value(|_| ());
    kind: Cluster;
    archive: WriteOnce;
    insert: |state, _, (), digest| state.written = Some(digest);
}

fn decode_meta(bytes: &[u8]) -> Result<((), MetaRow), CodecError> {
    let row: MetaRow = codec::decode(bytes)?;
    if row.head.as_ref().is_some_and(|head| Head::from_bytes(head).is_err()) {
        return Err(CodecError::Malformed);
    }
    Ok(((), row))
}

/// Why stored rows cannot be loaded. The node must not serve.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LoadError {
    /// The serialized state, as in a backup, cannot be decoded.
    #[error("the data is not a valid cluster state")]
    Image(#[source] CodecError),
    /// A row is stored under a key that does not match its value.
    #[error("the row under key {key:02x?} belongs under another key")]
    Key { key: Vec<u8> },
    /// There are rows, but no meta row, which every entry writes.
    #[error("the stored rows have no meta row")]
    Meta,
    /// The key belongs to no known kind of row.
    #[error(
        "this version of Tollbook does not know the row with the key {key:02x?}; use a newer \
         version"
    )]
    UnknownRow { key: Vec<u8> },
    #[error("the row under key {key:02x?} cannot be decoded")]
    Value { key: Vec<u8>, source: CodecError },
}

/// Does the work of [`State::load`] one row at a time, for rows that are streamed.
#[derive(Debug, Default)]
pub struct StateLoader {
    state: State,
    has_rows: bool,
    has_meta: bool,
}

impl StateLoader {
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), LoadError> {
        if DiskDayKey::decode(key, value).is_some() {
            return Ok(());
        }
        let open_calls = self.state.calls.open_count();
        let row = Row::load(&mut self.state, &mut Entry::uncommitted(Micros(0)), key, value);
        let row = row.ok_or_else(|| LoadError::UnknownRow { key: key.to_vec() })?;
        let row = row.map_err(|source| LoadError::Value { key: key.to_vec(), source })?;
        let is_repeated_call =
            matches!(row, Row::Open(_)) && self.state.calls.open_count() == open_calls;
        if row.key() != key || is_repeated_call {
            return Err(LoadError::Key { key: key.to_vec() });
        }
        self.has_rows = true;
        self.has_meta |= row == Row::Meta(());
        Ok(())
    }

    pub fn finish(self) -> Result<State, LoadError> {
        if self.has_rows && !self.has_meta {
            return Err(LoadError::Meta);
        }
        Ok(self.state)
    }
}

impl State {
    /// Restores exactly the state that wrote these rows, in any order. Without rows, this is the
    /// state before the first entry. Rows that stay on disk are skipped.
    pub fn load(rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<Self, LoadError> {
        let mut loader = StateLoader::default();
        for (key, value) in rows {
            loader.add(&key, &value)?;
        }
        loader.finish()
    }

    /// SHA-256 over all rows. It walks the whole state: for tests, snapshots and comparison
    /// between nodes, not for every entry.
    ///
    /// # Panics
    /// Never: it asks for rows that it has just listed.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        let mut hash = Sha256::new();
        for (key, value) in self.stored() {
            add(&mut hash, &key);
            add(&mut hash, &value);
        }
        hash.finalize().into()
    }

    /// Adds an entry's writes to the running digest, if that is enabled, and appends the digest's
    /// row.
    pub(crate) fn digest_writes(&mut self, writes: &mut Vec<Write>) {
        let Some(before) = self.written else {
            return;
        };
        // An empty value can stand for a deletion, because every stored value has a version byte.
        let parts =
            writes.iter().flat_map(|(key, value)| [key, value.as_deref().unwrap_or_default()]);
        let sizes = parts.clone().map(|part| part.len().saturating_add(size_of::<u64>()));
        let mut input = Vec::with_capacity(sizes.fold(before.len(), usize::saturating_add));
        input.extend_from_slice(&before);
        for part in parts {
            input.extend_from_slice(&length_prefix(part));
            input.extend_from_slice(part);
        }
        self.written = Some(tollbook_audit::sha256(&[&input]));
        writes.push((Row::Written(()).key(), Row::Written(()).value(self)));
    }

    /// Every row in memory, as it is stored.
    ///
    /// # Panics
    /// Never: it asks for rows that it has just listed.
    pub fn stored(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        Row::all(self).map(|row| {
            let value = row.value(self).expect("a row that is listed is there");
            (row.key(), value)
        })
    }

    /// Serializes all rows that are in memory. In a backup, the rows from disk follow.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        codec::encode(&self.stored().collect::<Vec<_>>())
    }

    /// Reads a backup's state: a list of rows, and then each row that a node keeps on disk.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LoadError> {
        let malformed = |_| LoadError::Image(CodecError::Malformed);
        let body = codec::body(bytes).map_err(LoadError::Image)?;
        let (rows, mut rest): (Vec<_>, _) = postcard::take_from_bytes(body).map_err(malformed)?;
        let mut state = Self::load(rows.into_iter())?;
        let mut day_keys = Vec::new();
        while !rest.is_empty() {
            let (key, value): (&[u8], &[u8]);
            ((key, value), rest) = postcard::take_from_bytes(rest).map_err(malformed)?;
            let row = DiskDayKey::decode(key, value);
            let row = row.ok_or_else(|| LoadError::UnknownRow { key: key.to_vec() })?;
            day_keys.push(row);
        }
        state.day_keys.hold_backed_up(day_keys);
        Ok(state)
    }

    /// For each grant, policy and server: its kind (`grant`, `policy`, `server`), its ID as written
    /// in records, and the SHA-256 of its row. That digest equals `after` in the object's latest
    /// `admin` record.
    pub fn object_digests(&self) -> impl Iterator<Item = (&'static str, String, [u8; 32])> {
        let grants = self.grants.rows.keys().copied();
        let grants = grants.map(|id| ("grant", text::grant(&id), Row::Grant(id)));
        let policies = self.policies.rows.keys().cloned();
        let policies = policies.map(|name| ("policy", name.clone(), Row::Policy(name)));
        let servers = self.servers.rows.keys().copied();
        let servers = servers.map(|id| ("server", text::server(&id), Row::Server(id)));
        let rows = grants.chain(policies).chain(servers);
        rows.filter_map(|(kind, id, row)| Some((kind, id, self.row_digest(&row)?)))
    }

    /// One digest over all objects. It equals the one in the latest `prune` record if no object has
    /// changed since.
    #[must_use]
    pub fn objects_digest(&self) -> [u8; 32] {
        let objects = self.object_digests();
        let objects: Vec<_> = objects.map(|(kind, id, digest)| (kind, id, hex(&digest))).collect();
        // The marker keeps the state of a pruned audit log from passing the weaker check for older
        // backups, once the record of the cluster version is pruned.
        let mark = (self.version() >= SIGNED_BACKUPS).then_some(["signed backups", "", ""]);
        let objects = objects.iter().map(|(kind, id, digest)| [*kind, id, digest]);
        digest_of_objects(mark.into_iter().chain(objects))
    }

    /// `None` before the first entry.
    fn meta_row(&self) -> Option<MetaRow> {
        self.meta.applied?;
        Some(MetaRow { meta: self.meta.clone(), head: self.head.as_ref().map(Head::to_bytes) })
    }

    /// SHA-256 of the stored row, as `admin` records name it.
    pub(crate) fn row_digest(&self, row: &Row) -> Option<[u8; 32]> {
        row.value(self).map(|value| Sha256::digest(value).into())
    }

    /// The kinds that have at least one row, in order.
    #[must_use]
    pub fn row_kinds(&self) -> BTreeSet<RowKind> {
        Row::all(self).map(|row| row.kind()).collect()
    }
}

/// A digest over objects, each given as its kind, its ID and the hex digest from its records. They
/// must be sorted by these.
pub fn digest_of_objects<'a>(objects: impl Iterator<Item = [&'a str; 3]>) -> [u8; 32] {
    let mut hash = Sha256::new();
    for part in objects.flatten() {
        add(&mut hash, part.as_bytes());
    }
    hash.finalize().into()
}

/// Precedes a part that is hashed, so that different lists of parts never give the same bytes.
fn length_prefix(part: &[u8]) -> [u8; 8] {
    u64::try_from(part.len()).expect("a length fits 64 bits").to_be_bytes()
}

fn add(hash: &mut Sha256, part: &[u8]) {
    hash.update(length_prefix(part));
    hash.update(part);
}
