//! The erasable part of the archive: encrypted day keys, and the shards with the secret and private
//! rows of the newest point.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::error::{ArchiveError, ObjectFault, ObjectProblem};
use crate::folder::FolderStore;
use crate::layout::{self, COMPRESSED, KEYS, OBJECT_BYTES_MAX, PART_BYTES_MAX};
use crate::points::ContentId;
use crate::store::{ObjectStore, ObjectVersion};

const COPY_ATTEMPTS: u32 = 10;

pub(crate) const DAY: &str = "day-";
pub(crate) const EXPIRED: &str = "expired-";
/// Versions 1.0.0 and 1.1.0 stored their rows under these two names.
pub(crate) const PRIVATE: &str = "private-";
pub(crate) const SECRETS: &str = "secrets-";
/// A leader of those versions deletes whatever else begins with [`SECRETS`]. So its erasures reach
/// the shards during an upgrade.
pub(crate) const SHARD: &str = "secrets-shard-";

/// One audit log's objects in the erasable place, as of one listing.
#[derive(Debug)]
pub struct KeyStore {
    store: Arc<dyn ObjectStore>,
    folder: String,
    listed: Vec<ObjectVersion>,
}

impl KeyStore {
    pub fn list(store: Arc<dyn ObjectStore>, log_id: &str) -> Result<Self, ArchiveError> {
        let folder = format!("{KEYS}/{}/", layout::log_folder(log_id));
        let listed = store.versions(&folder)?;
        Ok(Self { store, folder, listed })
    }

    /// The objects whose name begins with `kind`, each with the rest of its name.
    pub(crate) fn named<'a>(
        &'a self,
        kind: &'a str,
    ) -> impl DoubleEndedIterator<Item = (&'a str, &'a ObjectVersion)> {
        let present = self.listed.iter().filter(|it| !it.is_delete_marker);
        present.filter_map(move |it| Some((it.name().strip_prefix(kind)?, it)))
    }

    /// The objects of one kind that are named after their content, oldest first.
    pub(crate) fn contents<'a>(
        &'a self,
        kind: &'a str,
    ) -> impl DoubleEndedIterator<Item = (ContentId, &'a ObjectVersion)> {
        self.named(kind).filter_map(|(rest, object)| Some((ContentId::parse(rest)?, object)))
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = (ContentId, &ObjectVersion)> {
        self.contents(SHARD)
    }

    pub(crate) fn shard_key(&self, id: ContentId) -> String {
        format!("{}{SHARD}{id}", self.folder)
    }

    /// Whether a later leader has written here.
    pub(crate) fn has_newer_rows(&self, size: u64) -> bool {
        self.shards().chain(self.contents(SECRETS)).any(|(id, _)| id.size > size)
    }

    pub(crate) fn key_of(&self, name: &str) -> String {
        format!("{}{name}", self.folder)
    }

    /// Makes the folder's erasable objects the same as these. A running node replaces them, so the
    /// copy goes on with a new listing if one is gone. Returns the objects that cannot be copied.
    pub(crate) fn copy_to(
        mut self,
        local: &FolderStore,
    ) -> Result<Vec<ObjectProblem>, ArchiveError> {
        let mut attempts = 1;
        let problems = loop {
            self.listed.retain(|it| !it.is_delete_marker);
            let is_shard = |object: &ObjectVersion| object.name().starts_with(SHARD);
            let (shards, others): (Vec<_>, Vec<_>) =
                self.listed.iter().cloned().partition(is_shard);
            let copy = |objects, most| local.copy_from(&*self.store, &self.folder, objects, most);
            let problems =
                [copy(&others, OBJECT_BYTES_MAX)?, copy(&shards, PART_BYTES_MAX)?].concat();
            let is_stale = problems.iter().any(|problem| problem.fault == ObjectFault::Missing);
            if !is_stale || attempts == COPY_ATTEMPTS {
                break problems;
            }
            attempts += 1;
            self.listed = self.store.versions(&self.folder)?;
        };
        let current: BTreeSet<&String> = self.listed.iter().map(|it| &it.key).collect();
        for replaced in local.versions(&self.folder)?.iter().filter(|it| !current.contains(&it.key))
        {
            local.delete(replaced)?;
        }
        Ok(problems)
    }

    /// The key of the private rows that version 1.1.0 stored with a state, with `*` for its hash.
    pub(crate) fn private_pattern(&self, size: u64) -> String {
        format!("{}{PRIVATE}{size:020}-*{COMPRESSED}", self.folder)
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
}
