//! Points: the state's rows as of one size of the audit log. A point is a whole state, or the rows
//! that have changed since the point that it names. It counts only if a signed record has its hash.
//!
//! A point's object is a list of rows. The first has no key, and a [`PointHeader`] as its value. A
//! row without a value was deleted. A shard has the same form, and a salt as its first value.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use tollbook_audit::{hex, sha256, unhex};
use tollbook_state::codec;

use crate::archive::Archive;
use crate::compression;
use crate::error::{ArchiveError, ObjectFault, ObjectProblem};
use crate::layout::{self, CHANGES, COMPRESSED, STATE};
use crate::store::{ObjectStore, ObjectVersion, originals};

/// The `action` of the `access` record that has a point's hash.
pub const POINT_ACTION: &str = "archive_point";
/// The `action` of the `access` record before an archive's first point. Earlier points, if there
/// are any, went to another place.
pub const BEGIN_ACTION: &str = "archive_begin";

/// Names the content of a point or a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ContentId {
    /// The size of the audit log when it was written.
    pub(crate) size: u64,
    /// The SHA-256 of the uncompressed object.
    pub(crate) digest: [u8; 32],
}

/// The end of the object's key.
impl fmt::Display for ContentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{}{COMPRESSED}", self.size, hex(&self.digest))
    }
}

impl ContentId {
    pub(crate) fn of(size: u64, bytes: &[u8]) -> Self {
        Self { size, digest: sha256(&[bytes]) }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (size, digest) = name.strip_suffix(COMPRESSED)?.split_once('-')?;
        Some(Self { size: layout::number(size, "")?, digest: unhex(digest)? })
    }

    /// Fails unless the object has this content.
    pub(crate) fn read(
        self,
        store: &dyn ObjectStore,
        object: &ObjectVersion,
        bytes_max: u64,
    ) -> Result<RowList, ArchiveError> {
        let (bytes, _) = compression::read(store, object, bytes_max)?;
        if Self::of(self.size, &bytes) != self {
            return Err(ObjectFault::Changed.of(&object.key).into());
        }
        Ok(RowList { key: object.key.clone(), bytes })
    }
}

/// The content of a point or a shard.
#[derive(Debug)]
pub(crate) struct RowList {
    key: String,
    bytes: Vec<u8>,
}

impl RowList {
    /// Passes each row to `take`, and returns the value that precedes the rows.
    pub(crate) fn each_row(
        &self,
        mut take: impl FnMut(&[u8], &[u8]),
    ) -> Result<&[u8], ObjectProblem> {
        let malformed = |_| ObjectFault::Changed.of(&self.key);
        let mut rest = &*self.bytes;
        let (_, first) = codec::take_row(&mut rest).map_err(malformed)?;
        while !rest.is_empty() {
            let (key, value) = codec::take_row(&mut rest).map_err(malformed)?;
            take(key, value);
        }
        Ok(first)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct PointHeader {
    /// `None` in a whole state.
    pub(crate) previous: Option<ContentId>,
    /// A whole state lists all of its shards here.
    pub(crate) added_shards: Vec<ContentId>,
    pub(crate) removed_shards: Vec<ContentId>,
}

/// Names a point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PointId {
    pub(crate) content: ContentId,
    /// The size of the whole state with which its chain begins.
    pub(crate) state: u64,
}

impl PointId {
    pub(crate) const fn is_whole(self) -> bool {
        self.state == self.content.size
    }

    pub(crate) fn key(self, log: &str) -> String {
        let Self { content, state } = self;
        if self.is_whole() {
            return format!("{STATE}/{log}/{content}");
        }
        format!("{CHANGES}/{log}/{state:020}/{content}")
    }

    pub(crate) const fn bytes_max(self) -> u64 {
        if self.is_whole() { layout::OBJECT_BYTES_MAX } else { layout::CHANGES_BYTES_MAX }
    }

    /// The `query` of its record.
    pub(crate) fn query(self, previous: Option<ContentId>) -> String {
        let ContentId { size, digest } = self.content;
        let mut query = format!("state={} size={size} sha256={}", self.state, hex(&digest));
        query.extend(previous.map(|previous| format!(" previous={}", hex(&previous.digest))));
        query
    }

    pub(crate) fn of_query(query: &str) -> Option<Self> {
        let mut fields = query.split(' ');
        let mut value = |name| fields.next()?.strip_prefix(name);
        let state = value("state=")?.parse().ok()?;
        let size = value("size=")?.parse().ok()?;
        Some(Self { content: ContentId { size, digest: unhex(value("sha256=")?)? }, state })
    }
}

/// The stored points of one chain, going by their names, which nobody has signed.
pub(crate) type ListedPoints = BTreeMap<PointId, ObjectVersion>;

impl Archive {
    /// The objects under `state/`, oldest first.
    pub(crate) fn states(
        &self,
        problems: &mut Vec<ObjectProblem>,
    ) -> Result<Vec<ObjectVersion>, ArchiveError> {
        originals(&*self.store, &format!("{STATE}/{}/", self.log), problems)
    }

    /// The sizes of the whole states that have changes, ascending.
    pub(crate) fn changed_states(&self) -> Result<Vec<u64>, ArchiveError> {
        let names = self.store.folders(&format!("{CHANGES}/{}/", self.log))?;
        Ok(names.iter().filter_map(|name| layout::number(name, "")).collect())
    }

    pub(crate) fn changes_folder(&self, state: u64) -> String {
        format!("{CHANGES}/{}/{state:020}/", self.log)
    }

    /// The chain that begins with the state of this size, which `states` may have.
    pub(crate) fn chain(
        &self,
        state: u64,
        states: &[ObjectVersion],
        problems: &mut Vec<ObjectProblem>,
    ) -> Result<ListedPoints, ArchiveError> {
        let changes = originals(&*self.store, &self.changes_folder(state), problems)?;
        let named = |object: &ObjectVersion| {
            let id = PointId { content: ContentId::parse(object.name())?, state };
            (id.key(&self.log) == object.key).then(|| (id, object.clone()))
        };
        Ok(states.iter().chain(&changes).filter_map(named).collect())
    }
}
