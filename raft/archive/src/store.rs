//! The interface to a folder or a bucket, and the view of it as objects that are written once.

use std::fmt;
use std::time::Duration;

use crate::error::{ArchiveError, ObjectFault, ObjectProblem, note_problem};
use crate::layout::OBJECT_BYTES_MAX;

/// A folder or a bucket. Keys are relative to it, with `/` between their parts.
pub trait ObjectStore: fmt::Debug + Send + Sync {
    /// Fails if the store is not set up for this use.
    fn check(&self, purpose: StoreUse) -> Result<(), ArchiveError>;

    /// Finds out what the store does with a second write of a key. Call it before `create`.
    fn probe(&self) -> Result<Overwriting, ArchiveError> {
        Ok(Overwriting::Refused)
    }

    /// Stores an object durably, unless its key exists, and locks it for a period. Returns whether
    /// it was stored.
    fn create(&self, key: &str, bytes: &[u8], lock: Option<Duration>)
    -> Result<bool, ArchiveError>;

    /// Fails if the object has more than `bytes_max` bytes.
    fn read(&self, object: &ObjectVersion, bytes_max: u64) -> Result<ObjectContent, ArchiveError>;

    /// The versions and delete markers of the keys that are directly in a folder and begin with
    /// `prefix`. They are ordered by key, and each key's newest version is first.
    fn versions(&self, prefix: &str) -> Result<Vec<ObjectVersion>, ArchiveError>;

    /// The names of the folders in `folder`, which ends with `/`.
    fn folders(&self, folder: &str) -> Result<Vec<String>, ArchiveError>;

    /// Deletes one version permanently. Returns false if it is locked.
    fn delete(&self, object: &ObjectVersion) -> Result<bool, ArchiveError>;
}

/// What a store is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreUse {
    /// A bucket must have Object Lock.
    WriteOnce,
    /// A bucket must not keep former versions.
    Erasable,
}

/// What a store does when it is asked to write a key only if that is free, and the key exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overwriting {
    Refused,
    /// It adds a version. `create` then looks first, but two writers at one moment can both write.
    Accepted,
}

/// One version of an object, or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectVersion {
    pub key: String,
    /// `None` in a folder.
    pub id: Option<String>,
    pub is_delete_marker: bool,
}

impl ObjectVersion {
    /// The last part of the key.
    pub(crate) fn name(&self) -> &str {
        self.key.rsplit('/').next().unwrap_or_default()
    }
}

/// The bytes of an object.
#[derive(Debug)]
pub struct ObjectContent {
    pub bytes: Vec<u8>,
    /// Whether a bucket reports no compliance lock that lasts. Never true in a folder.
    pub lacks_lock: bool,
}

/// The first version of each object under a prefix. Nodes give a key only one content, so a delete
/// marker, or a later version with other bytes, is somebody else's, and is added to `problems`.
pub(crate) fn originals(
    store: &dyn ObjectStore,
    prefix: &str,
    problems: &mut Vec<ObjectProblem>,
) -> Result<Vec<ObjectVersion>, ArchiveError> {
    let mut found = Vec::new();
    for versions in store.versions(prefix)?.chunk_by(|a, b| a.key == b.key) {
        let mut contents = versions.iter().filter(|it| !it.is_delete_marker);
        let Some(original) = contents.next_back() else {
            continue;
        };
        if any_differs(store, original, contents)? {
            problems.push(ObjectFault::Overwritten.of(&original.key));
        }
        if versions.iter().any(|it| it.is_delete_marker) {
            problems.push(ObjectFault::DeleteMarked.of(&original.key));
        }
        found.push(original.clone());
    }
    Ok(found)
}

/// Whether a later version has other bytes. A request that is repeated after a lost response adds a
/// version with the same ones, if the store accepts that.
fn any_differs<'v>(
    store: &dyn ObjectStore,
    original: &ObjectVersion,
    later: impl Iterator<Item = &'v ObjectVersion>,
) -> Result<bool, ArchiveError> {
    let read = |version, bytes_max| {
        let content = note_problem(store.read(version, bytes_max), &mut Vec::new())?;
        Ok::<_, ArchiveError>(content.map(|content| content.bytes))
    };
    let mut later = later.peekable();
    if later.peek().is_none() {
        return Ok(false);
    }
    let Some(first) = read(original, OBJECT_BYTES_MAX)? else {
        return Ok(true);
    };
    for version in later {
        if read(version, first.len() as u64)?.as_ref() != Some(&first) {
            return Ok(true);
        }
    }
    Ok(false)
}
