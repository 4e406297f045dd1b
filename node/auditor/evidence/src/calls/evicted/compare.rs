//! The checks before an eviction: the leader catalogs its segments, and each node compares its own
//! copies with what the archive returns.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::path::Path;

use tollbook_archive::{Archive, ArchiveWriter, ArchivedFile, RangeReader};
use tollbook_audit::dir::{full_tiles, segments};
use tollbook_audit::frame::FRAME_BYTES_MAX;
use tollbook_audit::layout::{SEGMENTS, segment_name};
use tollbook_audit::payload::{PayloadFiles, reference_in};
use tollbook_audit::tree::Hash;
use tollbook_audit::{FrameView, next_frame};

use super::catalog::{CatalogBlock, CatalogPage, page_object};
use super::{EvictedLog, EvictionError, read_block, span, tile_object};
use crate::calls::index::CallIndex;

/// A block ends with the first frame that reaches this length.
const BLOCK_BYTES: usize = 8 << 20;
/// A page takes no further segment once it has this many blocks.
const PAGE_BLOCKS: usize = 1024;
/// The most blocks in a catalog, which each node holds in memory: up to 4 TiB of records.
const CATALOG_BLOCKS_MAX: usize = 1 << 19;

impl EvictedLog {
    /// Adds a page to the archive for the leading segments of `records` that it has intact, with
    /// their payloads. Returns the first record after them, and the page's hash. `log` is the log
    /// directory, and `previous` the hash of the newest page.
    pub fn add_page(
        &self,
        writer: &ArchiveWriter,
        log: &Path,
        records: &Range<u64>,
        previous: Option<Hash>,
    ) -> Result<(u64, Hash), EvictionError> {
        if self.catalog()?.block_count() >= CATALOG_BLOCKS_MAX {
            return Err(EvictionError::Full);
        }
        let archive = writer.archive();
        let mut blocks = Vec::new();
        let mut before = records.start;
        let mut ends = segments(log)?;
        ends.retain(|first| records.start < *first && *first <= records.end);
        for end in ends {
            let compared = describe_segment(log, &(before..end)).and_then(|new| {
                compare(archive, log, new.iter())?;
                Ok(new)
            });
            match compared {
                Ok(new) => blocks.extend(new),
                // The next attempt begins with this segment, and reports the error.
                Err(_) if !blocks.is_empty() => break,
                Err(error) => return Err(error),
            }
            before = end;
            if blocks.len() >= PAGE_BLOCKS {
                break;
            }
        }
        if blocks.is_empty() {
            return Err(EvictionError::Local(records.start));
        }
        for (name, hashes) in full_tiles(log, &(records.start..before))? {
            writer.put_index(&tile_object(name), hashes.as_flattened())?;
        }
        let page = serde_json::to_vec(&CatalogPage { previous, blocks });
        let page = page.map_err(io::Error::from)?;
        let hash = *blake3::hash(&page).as_bytes();
        let name = page_object(&hash);
        writer.put_index(&name, &page)?;
        if archive.index(&name)? != Some(page) {
            return Err(EvictionError::Page(name));
        }
        Ok((before, hash))
    }

    /// Reads an evicted segment and its payloads back from the archive. Fails unless they are
    /// locked, and include all that the log directory has of them.
    pub fn compare_segment(&self, log: &Path, segment: u64) -> Result<(), EvictionError> {
        let catalog = self.catalog()?;
        let extent = self.extent();
        if segment < extent.retained_from {
            return Ok(());
        }
        let blocks = catalog.among(&(segment..extent.before));
        if blocks.first().is_none_or(|block| block.segment != segment) {
            return Err(EvictionError::Local(segment));
        }
        let blocks = blocks.iter().take_while(|block| block.segment == segment);
        compare(&self.archive()?, log, blocks.map(|block| &**block))
    }
}

fn compare<'b>(
    archive: &Archive,
    log: &Path,
    blocks: impl Iterator<Item = &'b CatalogBlock>,
) -> Result<(), EvictionError> {
    // A new reader, so that nothing comes from a cache.
    let ranges = RangeReader::of_locked_parts();
    let mut payloads = PayloadFiles::open(log);
    for block in blocks {
        let theirs = read_block(archive, &ranges, block)?;
        // A node that fell behind has only the beginning of a segment.
        if !theirs.starts_with(&read_local(log, block.segment, &block.bytes)?) {
            return Err(EvictionError::Local(block.records.start));
        }
        if block.payload_file.is_none() {
            continue;
        }
        let records = frames(&theirs).flat_map(|frame| frame.records());
        for (index, record) in block.records.clone().zip(records) {
            // A payload that has expired, or that this node lacks, is not lost by deleting here.
            if let Some(payload) = reference_in(record)
                && let Ok(ours) = payloads.read(index, &payload)
                && ours
                    != ranges.read(
                        archive,
                        ArchivedFile::Payloads(payload.file),
                        &span(&payload),
                    )?
            {
                return Err(EvictionError::Payload(index));
            }
        }
    }
    Ok(())
}

/// The leading intact frames.
fn frames(mut bytes: &[u8]) -> impl Iterator<Item = FrameView<'_>> {
    std::iter::from_fn(move || {
        let frame = next_frame(bytes).ok()??;
        bytes = bytes.get(frame.bytes.len()..)?;
        Some(frame)
    })
}

/// Shorter than `range` if the file is.
fn read_local(log: &Path, segment: u64, range: &Range<u64>) -> io::Result<Vec<u8>> {
    let mut file = File::open(log.join(SEGMENTS).join(segment_name(segment)))?;
    file.seek(SeekFrom::Start(range.start))?;
    let mut bytes = Vec::new();
    file.take(range.end - range.start).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Splits the local segment that has these records into blocks.
fn describe_segment(log: &Path, records: &Range<u64>) -> Result<Vec<CatalogBlock>, EvictionError> {
    let mut blocks = Vec::new();
    let mut offset = 0;
    let mut index = records.start;
    while index < records.end {
        let window = offset..offset + (BLOCK_BYTES + FRAME_BYTES_MAX) as u64;
        let bytes = read_local(log, records.start, &window)?;
        let block = describe_block(&bytes, records, offset, index);
        let block = block.ok_or(EvictionError::Local(index))?;
        (offset, index) = (block.bytes.end, block.records.end);
        blocks.push(block);
    }
    Ok(blocks)
}

/// The block at the start of `bytes`, which is at this offset and index. `None` if it is damaged.
fn describe_block(
    bytes: &[u8],
    segment: &Range<u64>,
    offset: u64,
    index: u64,
) -> Option<CatalogBlock> {
    let mut length = 0;
    let mut end = index;
    let mut times = (u64::MAX, 0);
    let mut kinds = BTreeSet::new();
    let mut payload_file = None;
    for frame in frames(bytes) {
        for record in frame.records() {
            // Every record begins with `{"v":N,"k":"KIND"`.
            kinds.insert(record.split(|byte| *byte == b'"').nth(5)?);
            payload_file = payload_file.or_else(|| Some(reference_in(record)?.file));
            end += 1;
        }
        length += frame.bytes.len();
        let time = frame.header.wall_us.0;
        times = (times.0.min(time), time);
        if length >= BLOCK_BYTES || end >= segment.end {
            break;
        }
    }
    let bytes = bytes.get(..length)?;
    if end > segment.end {
        return None;
    }
    let text = |kind| String::from_utf8_lossy(kind).into_owned();
    let first = frames(bytes).next()?.records().next()?;
    Some(CatalogBlock {
        segment: segment.start,
        bytes: offset..offset + length as u64,
        ends_segment: end == segment.end,
        hash: *blake3::hash(bytes).as_bytes(),
        records: index..end,
        times,
        kinds: kinds.into_iter().map(text).collect(),
        genesis: (index == 0).then(|| text(first)),
        payload_file,
        calls: CallIndex::of(bytes, index)?,
    })
}
