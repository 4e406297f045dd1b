//! The catalog of evicted records: its stored format, and the chain of its pages.
//!
//! Each eviction adds one page of JSON to the archive, named after its BLAKE3 hash. Later versions
//! must keep reading these fields.

use std::fs::{self};
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use tollbook_audit::hex;
use tollbook_audit::platform::create_private_folder;
use tollbook_audit::tree::Hash;

use super::{EvictedExtent, EvictionError};
use crate::calls::index::CallIndex;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CatalogPage {
    /// The hash of the page before. Records between the two pages were pruned.
    pub(super) previous: Option<Hash>,
    pub(super) blocks: Vec<CatalogBlock>,
}

/// Consecutive whole frames of one segment.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::calls) struct CatalogBlock {
    /// The index of the segment's first record.
    pub(in crate::calls) segment: u64,
    /// Their place in the segment.
    pub(in crate::calls) bytes: Range<u64>,
    pub(in crate::calls) ends_segment: bool,
    /// BLAKE3 of those bytes.
    pub(in crate::calls) hash: Hash,
    pub(in crate::calls) records: Range<u64>,
    /// The times of the first and the last frame.
    pub(in crate::calls) times: (u64, u64),
    /// The kinds of the records.
    pub(in crate::calls) kinds: Vec<String>,
    /// The log's first record, if the block has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::calls) genesis: Option<String>,
    /// The first payload file that a record refers to.
    pub(in crate::calls) payload_file: Option<u64>,
    pub(in crate::calls) calls: CallIndex,
}

/// The pages that have retained records, in memory.
#[derive(Debug, Default)]
pub(super) struct EvictedCatalog {
    /// The hash of the newest page, and the first retained record, when this was loaded.
    loaded: (Option<Hash>, u64),
    /// Newest first.
    pages: Vec<LoadedPage>,
    blocks: Vec<Arc<CatalogBlock>>,
}

#[derive(Clone, Debug)]
struct LoadedPage {
    hash: Hash,
    previous: Option<Hash>,
    blocks: Arc<[Arc<CatalogBlock>]>,
}

pub(super) fn page_object(hash: &Hash) -> String {
    format!("catalog-{}", hex(hash))
}

impl EvictedCatalog {
    pub(super) fn is_of(&self, extent: &EvictedExtent) -> bool {
        self.loaded == (extent.catalog, extent.retained_from)
    }

    pub(super) const fn block_count(&self) -> usize {
        self.blocks.len()
    }

    /// The blocks that have any of these records.
    pub(super) fn among(&self, records: &Range<u64>) -> &[Arc<CatalogBlock>] {
        let start = (self.blocks).partition_point(|it| it.records.end <= records.start);
        let end = (self.blocks).partition_point(|it| it.records.start < records.end);
        self.blocks.get(start..end).unwrap_or_default()
    }

    /// The catalog of `extent`. A page comes from memory, from `folder`, or else from `fetch`.
    pub(super) fn update(
        &self,
        extent: &EvictedExtent,
        folder: &Path,
        fetch: impl Fn(&str) -> Result<Option<Vec<u8>>, EvictionError>,
    ) -> Result<Self, EvictionError> {
        let mut pages = Vec::new();
        let mut known = self.pages.iter().peekable();
        let mut next = extent.catalog;
        let mut end = extent.before;
        while let Some(hash) = next
            && end > extent.retained_from
        {
            let page = match known.next_if(|page| page.hash == hash) {
                Some(page) => page.clone(),
                None => load(hash, folder, &fetch)?,
            };
            end = page.blocks.first().map_or(0, |block| block.records.start);
            next = page.previous;
            pages.push(page);
        }
        remove_other_pages(folder, &pages);
        let blocks = pages.iter().rev().flat_map(|page| page.blocks.iter());
        let blocks = blocks.filter(|block| block.records.start >= extent.retained_from);
        Ok(Self {
            loaded: (extent.catalog, extent.retained_from),
            blocks: blocks.cloned().collect(),
            pages,
        })
    }
}

fn load(
    hash: Hash,
    folder: &Path,
    fetch: impl Fn(&str) -> Result<Option<Vec<u8>>, EvictionError>,
) -> Result<LoadedPage, EvictionError> {
    let name = page_object(&hash);
    let is_intact = |bytes: &Vec<u8>| blake3::hash(bytes) == hash;
    let invalid = || EvictionError::Page(name.clone());
    let bytes = if let Some(bytes) = fs::read(folder.join(&name)).ok().filter(is_intact) {
        bytes
    } else {
        let bytes = fetch(&name)?.filter(is_intact).ok_or_else(invalid)?;
        // A page that is not stored, or is damaged by a crash, is fetched again at the next start.
        drop(store(folder, &name, &bytes));
        bytes
    };
    let page: CatalogPage = serde_json::from_slice(&bytes).map_err(|_| invalid())?;
    Ok(LoadedPage {
        hash,
        previous: page.previous,
        blocks: page.blocks.into_iter().map(Arc::new).collect(),
    })
}

fn store(folder: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    create_private_folder(folder)?;
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    file.write_all(bytes)?;
    file.persist(folder.join(name))?;
    Ok(())
}

/// Deletes the pages of pruned records, and unfinished files. The next update retries.
fn remove_other_pages(folder: &Path, pages: &[LoadedPage]) {
    let mut names: Vec<String> = pages.iter().map(|page| page_object(&page.hash)).collect();
    names.sort_unstable();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if names.binary_search(&name).is_err() {
            drop(fs::remove_file(entry.path()));
        }
    }
}
