//! Keeps the archive's day keys the same as the state's. An object's name depends on its keys. So
//! one listing shows what is missing and what must be deleted, whichever node wrote it and wherever
//! that node was interrupted.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, Hash as _, Hasher as _, RandomState};
use std::io;

use sha2::{Digest as _, Sha256};

use tollbook_audit::{Head, hex};
use tollbook_state::command::GrantId;
use tollbook_state::{DAY_KEY_INDEX_ROWS, DiskDayKey, State, codec};

use crate::compression::compress;
use crate::error::ArchiveError;
use crate::keys::{DAY, KeyStore};
use crate::layout::COMPRESSED;
use crate::store::StoreUse;
use crate::writer::KeyWriter;

/// How many bytes of rows are read at once.
const PAGE_BYTES: usize = 256 << 10;
/// The newest day's keys are uploaded as they come, and joined again beyond this many objects.
const DAY_OBJECTS_MAX: usize = 64;

type KeyedRows = Vec<(Vec<u8>, Vec<u8>)>;

/// A point-in-time view of the state on a node's disk.
pub trait StateRows {
    /// The rows with keys above `after`, in order: at least one if any remain, and about `bytes`.
    fn rows(&self, after: &[u8], bytes: usize) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>>;
}

impl<F: Fn(&[u8], usize) -> io::Result<KeyedRows>> StateRows for F {
    fn rows(&self, after: &[u8], bytes: usize) -> io::Result<KeyedRows> {
        self(after, bytes)
    }
}

/// The rows whose key begins with one of these bytes.
fn rows_of(state: &dyn StateRows, firsts: impl IntoIterator<Item = u8>) -> io::Result<KeyedRows> {
    let mut found = Vec::new();
    for first in firsts {
        // No key is as long as this, so it sorts after every key with the byte before.
        let mut after = [&[first.saturating_sub(1)][..], &[u8::MAX; 4096]].concat();
        let mut bytes = 1;
        loop {
            let mut page = state.rows(&after, bytes)?;
            page.retain(|(key, _)| key.first() == Some(&first));
            let Some((last, _)) = page.last() else { break };
            (after, bytes) = (last.clone(), PAGE_BYTES);
            found.append(&mut page);
        }
    }
    Ok(found)
}

/// What the erasable place should have, as far as it does not have it yet.
#[derive(Debug)]
pub struct DayKeyChanges {
    size: u64,
    /// Of all objects with day keys.
    names: BTreeSet<String>,
    new_objects: Vec<(String, KeyedRows)>,
}

/// Remembers the objects of the newest day, which still gains keys.
#[derive(Debug, Default)]
pub struct DayKeyWriter {
    day: u32,
    grants: BTreeSet<GrantId>,
    names: BTreeSet<String>,
    /// The [`Self::fingerprint`] of the last comparison's keys, and of the objects that it wanted.
    compared: Option<u64>,
    hasher: RandomState,
}

impl DayKeyWriter {
    /// No changes, if the state and the listing are as the last comparison wanted them. That takes
    /// a small part of the time of [`Self::changes`], which reads the state from disk.
    #[must_use]
    pub fn unchanged(&self, keys: &KeyStore, state: &State) -> Option<DayKeyChanges> {
        let names = BTreeSet::from_iter(keys.named(DAY).map(|(_, it)| it.name().to_owned()));
        (self.compared == Some(self.fingerprint(state, &names))).then(|| DayKeyChanges {
            size: state.head().map_or(0, Head::size),
            names,
            new_objects: Vec::new(),
        })
    }

    fn fingerprint(&self, state: &State, names: &BTreeSet<String>) -> u64 {
        let mut hasher = self.hasher.build_hasher();
        state.day_keys.sealed_days().for_each(|(grant, day)| (grant.0, day).hash(&mut hasher));
        names.hash(&mut hasher);
        hasher.finish()
    }

    /// Compares the listing with the state. It makes no request.
    pub fn changes(&mut self, keys: &KeyStore, state: &dyn StateRows) -> io::Result<DayKeyChanges> {
        // The index must come from the same view as the keys, or an erasure could fall between.
        let index = rows_of(state, DAY_KEY_INDEX_ROWS)?;
        let index = State::load(index.into_iter()).map_err(io::Error::other)?;
        // The key of a grant's day never changes, so the grants determine an object's content.
        let mut hashes: BTreeMap<u32, Sha256> = BTreeMap::new();
        for (grant, day) in index.day_keys.sealed_days() {
            hashes.entry(day).or_default().update(grant.0);
        }
        let stored: BTreeSet<&str> = keys.named(DAY).map(|(_, it)| it.name()).collect();
        let newest = hashes.pop_last().map(|(day, _)| day);
        let mut names = BTreeSet::new();
        let mut wanted: BTreeMap<u32, Vec<GrantId>> =
            newest.map(|day| (day, Vec::new())).into_iter().collect();
        for (day, hash) in hashes {
            let name = name_of(day, hash);
            if !stored.contains(&*name) {
                wanted.insert(day, Vec::new());
            }
            names.insert(name);
        }
        for (grant, day) in index.day_keys.sealed_days() {
            if let Some(grants) = wanted.get_mut(&day) {
                grants.push(grant);
            }
        }
        if let Some(mut newest) = wanted.last_entry() {
            self.keep_only_new(*newest.key(), newest.get_mut(), &stored);
            names.extend(self.names.iter().cloned());
        }
        let mut new_objects = Vec::new();
        for (day, grants) in wanted {
            let name = name_of_grants(day, &grants);
            if !grants.is_empty() && !stored.contains(&*name) {
                let rows = grants.iter().map(|grant| day_key_row(state, *grant, day));
                new_objects.push((name, rows.collect::<io::Result<_>>()?));
            }
        }
        self.compared = Some(self.fingerprint(&index, &names));
        Ok(DayKeyChanges { size: index.head().map_or(0, Head::size), names, new_objects })
    }

    /// Reduces the newest day's grants to those whose keys go into its next object.
    fn keep_only_new(&mut self, day: u32, grants: &mut Vec<GrantId>, stored: &BTreeSet<&str>) {
        let all = BTreeSet::from_iter(grants.iter().copied());
        let can_add = self.day == day
            && self.names.len() <= DAY_OBJECTS_MAX
            && self.grants.is_subset(&all)
            && self.names.iter().all(|name| stored.contains(&**name));
        if !can_add {
            *self = Self { day, ..Self::default() };
        }
        grants.retain(|grant| !self.grants.contains(grant));
        if !grants.is_empty() {
            self.names.insert(name_of_grants(day, grants));
        }
        self.grants = all;
    }
}

impl DayKeyChanges {
    /// Stores the new day keys, and deletes the erased ones.
    pub fn store(&self, keys: &KeyWriter) -> Result<(), ArchiveError> {
        keys.listed().store().check(StoreUse::Erasable)?;
        if keys.listed().has_newer_rows(self.size) {
            return Err(ArchiveError::OtherWriter);
        }
        for (name, rows) in &self.new_objects {
            keys.create(name, &compress(&codec::encode(rows))?)?;
        }
        // A crash here leaves a key in two objects, and the next upload deletes the older.
        keys.delete_others(DAY, |name| self.names.contains(name))
    }
}

fn name_of(day: u32, grants: Sha256) -> String {
    format!("{DAY}{day:06}-{}{COMPRESSED}", hex(&grants.finalize()))
}

fn name_of_grants(day: u32, grants: &[GrantId]) -> String {
    name_of(day, grants.iter().fold(Sha256::new(), |hash, grant| hash.chain_update(grant.0)))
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
