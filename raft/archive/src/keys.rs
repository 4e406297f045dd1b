//! The erasable part of the archive: encrypted day keys, credentials and known values, and the
//! private rows of the newest state.
//!
//! An object's name depends on its content. So one listing shows what is missing and what must be
//! deleted, whichever node wrote it and wherever that node was interrupted.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use tollbook_audit::{Head, hex};
use tollbook_state::command::GrantId;
use tollbook_state::{DAY_KEY_INDEX_ROWS, DiskDayKey, SECRET_ROWS, State, codec};

use crate::compression;
use crate::error::{ArchiveError, ObjectFault, ObjectProblem};
use crate::folder::FolderStore;
use crate::layout::{self, COMPRESSED, KEYS, OBJECT_BYTES_MAX};
use crate::state::{KeyedRows, RowSnapshot, StateRows, rows_of};
use crate::store::{ObjectStore, ObjectVersion, StoreUse};

const COPY_ATTEMPTS: u32 = 3;

const DAY: &str = "day-";
const EXPIRED: &str = "expired-";
const PRIVATE: &str = "private-";
const SECRETS: &str = "secrets-";

/// One audit log's objects in the erasable place, as of one listing.
#[derive(Debug)]
pub struct KeyStore {
    store: Arc<dyn ObjectStore>,
    folder: String,
    listed: Vec<ObjectVersion>,
}

/// What the erasable place should have, as far as it does not have it yet.
#[derive(Debug)]
pub struct KeyChanges {
    size: u64,
    /// The names of all objects with day keys.
    days: BTreeSet<String>,
    new_days: Vec<(String, KeyedRows)>,
    /// The credentials and known values, if they have changed.
    pub secrets: Option<RowSnapshot>,
}

impl KeyStore {
    pub fn list(store: Arc<dyn ObjectStore>, log_id: &str) -> Result<Self, ArchiveError> {
        let folder = format!("{KEYS}/{}/", layout::log_folder(log_id));
        let listed = store.versions(&folder)?;
        Ok(Self { store, folder, listed })
    }

    /// The objects whose name begins with `kind`, each with the rest of its name.
    fn named<'a>(
        &'a self,
        kind: &'a str,
    ) -> impl DoubleEndedIterator<Item = (&'a str, &'a ObjectVersion)> {
        let present = self.listed.iter().filter(|it| !it.is_delete_marker);
        present.filter_map(move |it| Some((it.name().strip_prefix(kind)?, it)))
    }

    /// The snapshots of one kind with their sizes, oldest first.
    fn snapshots<'a>(
        &'a self,
        kind: &'a str,
    ) -> impl DoubleEndedIterator<Item = (u64, &'a ObjectVersion)> {
        let size = |rest: &str| layout::number(rest.split_once('-')?.0, "");
        self.named(kind).filter_map(move |(rest, object)| Some((size(rest)?, object)))
    }

    pub(crate) fn secrets(&self) -> impl DoubleEndedIterator<Item = (u64, &ObjectVersion)> {
        self.snapshots(SECRETS)
    }

    /// The objects that claim to have the private rows of the state with this size.
    pub(crate) fn private(
        &self,
        size: u64,
    ) -> impl DoubleEndedIterator<Item = (u64, &ObjectVersion)> {
        self.snapshots(PRIVATE).filter(move |(of, _)| *of == size)
    }

    /// The key of such an object, with `*` for its hash.
    pub(crate) fn private_pattern(&self, size: u64) -> String {
        format!("{}{PRIVATE}{size:020}-*{COMPRESSED}", self.folder)
    }

    /// Compares the listing with the state. It makes no request. With `renews`, the secrets count
    /// as changed.
    pub fn changes(&self, state: &dyn StateRows, renews: bool) -> io::Result<KeyChanges> {
        // The index must come from the same view as the keys, or an erasure could fall between.
        let index = rows_of(state, DAY_KEY_INDEX_ROWS)?;
        let index = State::load(index.into_iter()).map_err(io::Error::other)?;
        // The key of a grant's day never changes, so the grants determine a day's content.
        let mut hashes: BTreeMap<u32, Sha256> = BTreeMap::new();
        for (grant, day) in index.sealed_days() {
            hashes.entry(day).or_default().update(grant.0);
        }
        let stored: BTreeSet<&str> = self.named(DAY).map(|(_, it)| it.name()).collect();
        let mut days = BTreeSet::new();
        let mut new_days = BTreeMap::new();
        for (day, hash) in hashes {
            let name = format!("{DAY}{day:06}-{}{COMPRESSED}", hex(&hash.finalize()));
            if !stored.contains(&*name) {
                new_days.insert(day, (name.clone(), Vec::new()));
            }
            days.insert(name);
        }
        if !new_days.is_empty() {
            for (grant, day) in index.sealed_days() {
                if let Some((_, rows)) = new_days.get_mut(&day) {
                    rows.push(day_key_row(state, grant, day)?);
                }
            }
        }
        let secrets = RowSnapshot {
            size: index.head().map_or(0, Head::size),
            bytes: codec::encode(&rows_of(state, SECRET_ROWS)?),
        };
        let end = format!("{}{COMPRESSED}", secrets.digest());
        let is_stored = self.secrets().count() == 1
            && self.secrets().all(|(_, object)| object.key.ends_with(&end));
        Ok(KeyChanges {
            size: secrets.size,
            days,
            new_days: new_days.into_values().collect(),
            secrets: (renews || !is_stored).then_some(secrets),
        })
    }

    /// Stores the new day keys, deletes the erased ones, and marks the payloads of the records
    /// below `expired_before` as expired.
    pub fn put_day_keys(
        &self,
        changes: &KeyChanges,
        expired_before: u64,
    ) -> Result<(), ArchiveError> {
        self.store.check(StoreUse::Erasable)?;
        if self.secrets().any(|(size, _)| size > changes.size) {
            return Err(ArchiveError::OtherWriter);
        }
        for (name, rows) in &changes.new_days {
            self.create(name, &compression::compress(&codec::encode(rows))?)?;
        }
        // A crash here leaves two objects for a day, and the next upload deletes the older.
        self.delete_others(DAY, |name| changes.days.contains(name))?;
        if self.expired_before() < expired_before {
            let mark = format!("{EXPIRED}{expired_before:020}");
            self.create(&mark, b"")?;
            self.delete_others(EXPIRED, |name| name == mark)?;
        }
        Ok(())
    }

    /// Replaces the secrets. Until the record of their digest is archived, no reader uses them.
    pub fn put_secrets(&self, secrets: &RowSnapshot) -> Result<(), ArchiveError> {
        let name = self.put_snapshot(SECRETS, secrets)?;
        self.delete_others(SECRETS, |other| other == name)
    }

    /// Stores the second snapshot of [`RowSnapshot::of_state`].
    pub fn put_private(&self, private: &RowSnapshot) -> Result<(), ArchiveError> {
        self.put_snapshot(PRIVATE, private).map(drop)
    }

    /// Deletes older private rows than those of the state with this size and of the one before it.
    /// A reader falls back to that one if the newer state is damaged, or has only just arrived.
    pub fn delete_older_private(&self, size: u64) -> Result<(), ArchiveError> {
        let before = self.snapshots(PRIVATE).map(|(of, _)| of).rfind(|of| *of < size);
        let first = format!("{PRIVATE}{:020}", before.unwrap_or(0));
        self.delete_others(PRIVATE, |name| *name >= *first)
    }

    /// Returns the object's name.
    fn put_snapshot(&self, kind: &str, snapshot: &RowSnapshot) -> Result<String, ArchiveError> {
        let name = format!("{kind}{:020}-{}{COMPRESSED}", snapshot.size, snapshot.digest());
        self.create(&name, &snapshot.compressed()?).map(|()| name)
    }

    fn create(&self, name: &str, bytes: &[u8]) -> Result<(), ArchiveError> {
        let key = format!("{}{name}", self.folder);
        self.store.create(&key, bytes, None).map(drop)
    }

    fn delete_others(&self, kind: &str, stays: impl Fn(&str) -> bool) -> Result<(), ArchiveError> {
        for (_, object) in self.named(kind).filter(|(_, it)| !stays(it.name())) {
            if !self.store.delete(object)? {
                return Err(ArchiveError::Store(format!(
                    "the bucket of `archive.keys_url` has locked `{}`, so erased keys remain; use \
                     a bucket without Object Lock",
                    object.key.escape_debug()
                )));
            }
        }
        Ok(())
    }

    /// Makes the folder's erasable objects the same as these.
    pub(crate) fn copy_to(self, local: &FolderStore) -> Result<(), ArchiveError> {
        self.copy_named("", local)
    }

    /// The same for the day keys alone.
    pub(crate) fn copy_day_keys_to(self, local: &FolderStore) -> Result<(), ArchiveError> {
        self.copy_named(DAY, local)
    }

    /// A running node replaces these objects, so the copy begins again if one is gone.
    fn copy_named(mut self, kind: &str, local: &FolderStore) -> Result<(), ArchiveError> {
        let (prefix, mut attempts) = (format!("{}{kind}", self.folder), 1);
        loop {
            self.listed.retain(|it| !it.is_delete_marker && it.key.starts_with(&prefix));
            match local.copy_from(&*self.store, &prefix, &self.listed, OBJECT_BYTES_MAX) {
                Err(ArchiveError::Object(_)) if attempts < COPY_ATTEMPTS => attempts += 1,
                copied => break copied?,
            }
            self.listed = self.store.versions(&prefix)?;
        }
        let current: BTreeSet<&String> = self.listed.iter().map(|it| &it.key).collect();
        let copies = local.versions(&prefix)?;
        let mut replaced = copies.iter().filter(|it| !current.contains(&it.key));
        replaced.try_for_each(|object| local.delete(object).map(drop))
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.listed.is_empty()
    }

    /// The key of the mark that [`Self::expired_before`] reads.
    pub(crate) fn expiry_key(&self, before: u64) -> String {
        format!("{}{EXPIRED}{before:020}", self.folder)
    }

    /// The key of a day's object, with `*` for its hash.
    pub(crate) fn day_key_pattern(&self, day: u64) -> String {
        format!("{}{DAY}{day:06}-*{COMPRESSED}", self.folder)
    }

    /// The index of the first record whose payload is retained.
    pub(crate) fn expired_before(&self) -> u64 {
        let marks = self.named(EXPIRED).filter_map(|(rest, _)| layout::number(rest, ""));
        marks.max().unwrap_or(0)
    }

    pub(crate) fn store(&self) -> &dyn ObjectStore {
        &*self.store
    }

    pub(crate) fn day_keys(
        &self,
        problems: &mut Vec<ObjectProblem>,
    ) -> Result<Vec<DiskDayKey>, ArchiveError> {
        let (mut keys, mut bytes_left) = (Vec::new(), OBJECT_BYTES_MAX);
        for (_, object) in self.named(DAY) {
            let read =
                compression::read(&*self.store, object, bytes_left).and_then(|(bytes, _)| {
                    bytes_left -= bytes.len() as u64;
                    let rows = codec::decode::<KeyedRows>(&bytes).ok();
                    let decoded =
                        |(key, value): (Vec<u8>, Vec<u8>)| DiskDayKey::decode(&key, &value);
                    let keys = rows.and_then(|rows| rows.into_iter().map(decoded).collect());
                    keys.ok_or_else(|| ObjectFault::Changed.of(&object.key).into())
                });
            match read {
                Ok::<Vec<_>, _>(mut of_day) => keys.append(&mut of_day),
                Err(ArchiveError::Object(problem)) => problems.push(problem),
                Err(error) => return Err(error),
            }
        }
        Ok(keys)
    }
}

fn day_key_row(state: &dyn StateRows, grant: GrantId, day: u32) -> io::Result<(Vec<u8>, Vec<u8>)> {
    let key = DiskDayKey::row_key(grant, day);
    let mut before = DiskDayKey::row_key(grant, day.saturating_sub(1));
    if day == 0 {
        before.pop();
    }
    let row = state.rows(&before, 1)?.into_iter().next();
    row.filter(|(found, _)| *found == key)
        .ok_or_else(|| io::Error::other("a day key is missing from this node's state"))
}
