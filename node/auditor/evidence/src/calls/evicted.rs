//! The evicted part of an audit log: records that nodes have deleted from their disks, and read
//! from the archive.
//!
//! The archive is not trusted. A *catalog* lists the evicted records as blocks of frames, each with
//! its hash. The catalog's pages form a hash chain, and the replicated state has the newest page's
//! hash. So a block is shown only if it has the bytes that the leader had on its disk, and the
//! archive cannot hide a block. A payload is checked against the hash in its record.

pub(super) mod catalog;
mod compare;

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use thiserror::Error;

use tollbook_archive::{Archive, ArchiveError, ArchivedFile, RangeReader};
use tollbook_audit::Micros;
use tollbook_audit::dir::{ArchivedFrames, ArchivedRecords, ArchivedSegment};
use tollbook_audit::limits::PAYLOAD_BYTES_MAX;
use tollbook_audit::payload::PayloadRef;
use tollbook_audit::tile::{TILE_HASHES, TILE_HEIGHT, TileName};
use tollbook_audit::tree::Hash;

use self::catalog::{CatalogBlock, EvictedCatalog};
use crate::missing;

/// Why evicted records cannot be read, or records cannot be evicted.
#[derive(Debug, Error)]
pub enum EvictionError {
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error("older records are only in the archive, and `archive.url` is not set on this node")]
    NoArchive,
    #[error(
        "the archive's index object `{0}` is missing or was changed; check `archive.url`, or copy \
         the folder `cache/archive` from another node"
    )]
    Page(String),
    #[error(
        "the archive's copy of the records from {0} on was changed; run `tollbook archive verify`"
    )]
    Changed(u64),
    #[error(
        "this node's copy of the records from {0} on is damaged or differs from the archive's; run \
         `tollbook audit verify`"
    )]
    Local(u64),
    #[error("the archive lacks the payload of record {0}, or has another")]
    Payload(u64),
    #[error("record {0} has been pruned")]
    Pruned(u64),
    #[error("the catalog of evicted records is full; prune older records")]
    Full,
    #[error("cannot read or write this node's audit log files")]
    Io(#[from] io::Error),
}

impl EvictionError {
    /// The error of this type that has caused `error`, if any.
    #[must_use]
    pub fn behind<'e>(error: &'e (dyn std::error::Error + 'static)) -> Option<&'e Self> {
        // The source of an I/O error is not the error that it wraps, but that error's source.
        match error.downcast_ref().and_then(io::Error::get_ref) {
            Some(wrapped) => Self::behind(wrapped),
            None => error.downcast_ref().or_else(|| Self::behind(error.source()?)),
        }
    }
}

impl From<EvictionError> for io::Error {
    fn from(error: EvictionError) -> Self {
        Self::other(error)
    }
}

/// What the replicated state and a node's disk say about the evicted records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EvictedExtent {
    /// The first record that is not pruned.
    pub retained_from: u64,
    /// The first record that this node reads from its disk; at most `before`.
    pub local_from: u64,
    /// The first record that is not evicted.
    pub before: u64,
    /// The hash of the catalog's newest page.
    pub catalog: Option<Hash>,
}

type OpenArchive = Box<dyn Fn() -> Result<Option<Archive>, ArchiveError> + Send + Sync>;

/// A node's reader of evicted records. Its methods block, except those for the extent.
pub struct EvictedLog {
    open: OpenArchive,
    /// The folder for this node's copies of the catalog's pages.
    pages: PathBuf,
    extent: RwLock<EvictedExtent>,
    catalog: Mutex<Arc<EvictedCatalog>>,
    ranges: RangeReader,
}

impl fmt::Debug for EvictedLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EvictedLog").field("extent", &self.extent()).finish_non_exhaustive()
    }
}

impl EvictedLog {
    /// `open` gives the archive, if the node has one. `pages` is a folder for the catalog.
    pub fn new(
        open: impl Fn() -> Result<Option<Archive>, ArchiveError> + Send + Sync + 'static,
        pages: PathBuf,
    ) -> Self {
        Self {
            open: Box::new(open),
            pages,
            extent: RwLock::default(),
            catalog: Mutex::default(),
            ranges: RangeReader::default(),
        }
    }

    #[must_use]
    pub fn extent(&self) -> EvictedExtent {
        *self.extent.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Moves the extent forward, never back. Call this before deleting a local segment.
    pub fn advance(&self, new: EvictedExtent) {
        let merge = |old: EvictedExtent| EvictedExtent {
            retained_from: old.retained_from.max(new.retained_from),
            local_from: old.local_from.max(new.local_from),
            ..if new.before > old.before { new } else { old }
        };
        let old = self.extent();
        if merge(old) != old {
            let mut extent = self.extent.write().unwrap_or_else(PoisonError::into_inner);
            *extent = merge(*extent);
        }
    }

    /// Frees the memory of the objects that were read last.
    pub fn clear_cache(&self) {
        self.ranges.clear();
    }

    /// Fetches the catalog's new pages, so that a search need not wait for them.
    pub fn load_catalog(&self) -> Result<(), EvictionError> {
        self.catalog().map(drop)
    }

    /// A source that leaves out the blocks without a record of one of these kinds, or none of them.
    #[must_use]
    pub fn source(self: &Arc<Self>, kinds: Option<Vec<String>>) -> Arc<dyn ArchivedRecords> {
        let log = Arc::clone(self);
        Arc::new(EvictedSource { log, kinds })
    }

    /// The records that this node reads from the archive, or `0..0`.
    #[must_use]
    pub fn range(&self) -> Range<u64> {
        let extent = self.extent();
        let range = extent.retained_from..extent.local_from;
        if range.is_empty() { 0..0 } else { range }
    }

    /// As [`missing::in_log`], with the evicted records. It fetches no block.
    #[must_use]
    pub fn missing_history(&self, log: &Path, since: Micros) -> Option<String> {
        let range = self.range();
        let locally = missing::in_log(log, range.end, since)?;
        if range.is_empty() {
            return Some(locally);
        }
        let oldest = self.blocks(&(range.start..range.start + 1));
        let Some(oldest) = oldest.ok().and_then(|mut blocks| blocks.pop()) else {
            return Some("older records are in the archive, which cannot be read now".to_owned());
        };
        match &oldest.genesis {
            Some(genesis) => missing::before_record(genesis.as_bytes(), since),
            None => (since.0 <= oldest.times.0).then(|| missing::PRUNED.to_owned()),
        }
    }

    /// Checked bytes of a segment; fewer than asked for if it ends earlier.
    pub fn segment_bytes(&self, segment: u64, range: &Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        for block in self.blocks(&self.range())? {
            let start = block.bytes.start;
            let end = block.bytes.end;
            if block.segment == segment && start < range.end && range.start < end {
                let within = |at: u64| usize::try_from(at.clamp(start, end) - start).unwrap_or(0);
                let frames = self.read(&block)?;
                let part = frames.get(within(range.start)..within(range.end));
                bytes.extend_from_slice(part.unwrap_or_default());
            }
        }
        Ok(bytes)
    }

    /// Unchecked bytes of a payload file, as far as the archive has them. Empty unless an evicted
    /// record from `expired_before` on can refer to the file.
    pub fn payload_bytes(
        &self,
        file: u64,
        range: &Range<u64>,
        expired_before: u64,
    ) -> io::Result<Vec<u8>> {
        let is_newer = file >= self.extent().before;
        if is_newer || self.first_payload_file(expired_before)?.is_none_or(|it| file < it) {
            return Ok(Vec::new());
        }
        Ok(self.read_payloads(file, range)?)
    }

    /// No evicted record from `from` on refers to an earlier payload file; `None` if to any.
    pub fn first_payload_file(&self, from: u64) -> Result<Option<u64>, EvictionError> {
        let extent = self.extent();
        let retained = extent.retained_from.max(from)..extent.before;
        if retained.is_empty() {
            return Ok(None);
        }
        let blocks = self.blocks(&retained)?;
        Ok(blocks.iter().find_map(|block| block.payload_file))
    }

    fn read_payloads(&self, file: u64, range: &Range<u64>) -> Result<Vec<u8>, EvictionError> {
        let archive = self.archive()?;
        Ok(self.ranges.read(&archive, ArchivedFile::Payloads(file), range)?)
    }

    fn archive(&self) -> Result<Archive, EvictionError> {
        (self.open)()?.ok_or(EvictionError::NoArchive)
    }

    fn catalog(&self) -> Result<Arc<EvictedCatalog>, EvictionError> {
        let mut catalog = self.catalog.lock().unwrap_or_else(PoisonError::into_inner);
        let extent = self.extent();
        if !catalog.is_of(&extent) {
            let fetch = |name: &str| Ok(self.archive()?.index(name)?);
            *catalog = Arc::new(catalog.update(&extent, &self.pages, fetch)?);
        }
        Ok(Arc::clone(&catalog))
    }

    /// The blocks that have any of these records.
    pub(super) fn blocks(
        &self,
        records: &Range<u64>,
    ) -> Result<Vec<Arc<CatalogBlock>>, EvictionError> {
        Ok(self.catalog()?.among(records).to_vec())
    }

    /// A block's frames, checked against its hash.
    pub(super) fn read(&self, block: &CatalogBlock) -> Result<Vec<u8>, EvictionError> {
        if block.records.start < self.extent().retained_from {
            return Err(EvictionError::Pruned(block.records.start));
        }
        let read = read_block(&self.archive()?, &self.ranges, block);
        // The archive may be repaired, so do not keep what it has sent.
        read.inspect_err(|_| self.ranges.clear())
    }
}

fn read_block(
    archive: &Archive,
    ranges: &RangeReader,
    block: &CatalogBlock,
) -> Result<Vec<u8>, EvictionError> {
    let bytes = ranges.read_exact(archive, ArchivedFile::Segment(block.segment), &block.bytes)?;
    if blake3::hash(&bytes) == block.hash {
        Ok(bytes)
    } else {
        Err(EvictionError::Changed(block.records.start))
    }
}

fn tile_object(name: TileName) -> String {
    format!("tile-{}-{:020}", name.level, name.index)
}

#[derive(Debug)]
struct EvictedSource {
    log: Arc<EvictedLog>,
    kinds: Option<Vec<String>>,
}

impl ArchivedRecords for EvictedSource {
    fn range(&self) -> Range<u64> {
        self.log.range()
    }

    fn segments(&self) -> io::Result<Vec<ArchivedSegment>> {
        let blocks = self.log.blocks(&self.range())?;
        let segments = blocks.chunk_by(|one, next| one.segment == next.segment);
        let segment = |blocks: &[Arc<CatalogBlock>]| {
            let (first, last) = blocks.first().zip(blocks.last())?;
            Some(ArchivedSegment {
                first: first.segment,
                bytes: last.bytes.end,
                begun: Micros(first.times.0),
            })
        };
        Ok(segments.filter_map(segment).collect())
    }

    fn frames(&self, index: u64) -> io::Result<ArchivedFrames> {
        let blocks = self.log.blocks(&(index..index.saturating_add(1)))?;
        let block = blocks.first().ok_or(EvictionError::Pruned(index))?;
        let has_any = |kinds: &Vec<String>| kinds.iter().any(|kind| block.kinds.contains(kind));
        let is_wanted = self.kinds.as_ref().is_none_or(has_any);
        let bytes = is_wanted.then(|| self.log.read(block)).transpose()?;
        Ok(ArchivedFrames {
            records: block.records.clone(),
            bytes: bytes.unwrap_or_default(),
            ends_segment: block.ends_segment,
        })
    }

    fn index_before(&self, time: Micros) -> io::Result<u64> {
        let range = self.range();
        let catalog = self.log.catalog()?;
        let blocks = catalog.among(&range);
        let earlier = blocks.partition_point(|block| block.times.0 < time.0);
        let block = blocks.get(earlier.saturating_sub(1));
        Ok(block.map_or(range.start, |block| block.records.start))
    }

    fn tile(&self, name: TileName) -> io::Result<Option<Vec<Hash>>> {
        let complete = self.log.extent().before;
        let complete = complete.checked_shr(TILE_HEIGHT * (name.level + 1));
        if complete.is_none_or(|complete| name.index >= complete) {
            return Ok(None);
        }
        let bytes = self.log.archive()?.index(&tile_object(name));
        let bytes = bytes.map_err(EvictionError::from)?.unwrap_or_default();
        let (hashes, _) = bytes.as_chunks();
        Ok((hashes.len() == TILE_HASHES).then(|| hashes.to_vec()))
    }

    fn payload(&self, index: u64, payload: &PayloadRef) -> io::Result<Option<Vec<u8>>> {
        let extent = self.log.extent();
        let is_evicted = (extent.retained_from..extent.before).contains(&index);
        if !is_evicted || u64::from(payload.bytes) > PAYLOAD_BYTES_MAX as u64 {
            return Ok(None);
        }
        Ok(Some(self.log.read_payloads(payload.file, &span(payload))?))
    }
}

fn span(payload: &PayloadRef) -> Range<u64> {
    payload.at..payload.at.saturating_add(payload.bytes.into())
}
