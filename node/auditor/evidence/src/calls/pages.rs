//! A file of pages with a checksum each, so that reading a few bytes checks only those.

use std::fs::File;
use std::sync::Arc;

use tollbook_audit::platform::FileExt as _;

const PAGE_BYTES: usize = 4096;
const CHECKSUM_BYTES: usize = 4;
const DATA_BYTES: usize = PAGE_BYTES - CHECKSUM_BYTES;

/// Splits data into pages.
pub(super) fn paged(data: &[u8]) -> Vec<u8> {
    let mut pages = Vec::with_capacity(data.len().div_ceil(DATA_BYTES) * PAGE_BYTES);
    for (number, chunk) in data.chunks(DATA_BYTES).enumerate() {
        let start = pages.len();
        pages.extend_from_slice(chunk);
        pages.resize(start + DATA_BYTES, 0);
        let sum = checksum(number, pages.get(start..).unwrap_or_default());
        pages.extend_from_slice(&sum);
    }
    pages
}

fn checksum(number: usize, data: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&(number as u64).to_le_bytes());
    hasher.update(data);
    hasher.finalize().to_le_bytes()
}

pub(super) enum PageStore {
    File(File),
    Memory(Arc<[u8]>),
}

/// Reads data back from pages.
pub(super) struct PageReader {
    store: PageStore,
    /// The number of the page in `page`, which has been checked.
    loaded: Option<usize>,
    page: Box<[u8]>,
}

impl PageReader {
    pub(super) fn new(store: PageStore) -> Self {
        Self { store, loaded: None, page: vec![0; PAGE_BYTES].into() }
    }

    /// Returns `None` if a page is missing or damaged.
    pub(super) fn read(&mut self, mut at: usize, length: usize) -> Option<Vec<u8>> {
        let mut bytes = Vec::with_capacity(length.min(16 * PAGE_BYTES));
        while bytes.len() < length {
            let rest = self.load(at / DATA_BYTES)?.get(at % DATA_BYTES..)?;
            let part = rest.get(..length - bytes.len()).unwrap_or(rest);
            bytes.extend_from_slice(part);
            at += part.len();
        }
        Some(bytes)
    }

    fn load(&mut self, number: usize) -> Option<&[u8]> {
        if self.loaded.take() != Some(number) {
            let at = number.checked_mul(PAGE_BYTES)?;
            match &self.store {
                PageStore::File(file) => file.read_exact_at(&mut self.page, at as u64).ok()?,
                PageStore::Memory(all) => {
                    self.page.copy_from_slice(all.get(at..)?.get(..PAGE_BYTES)?);
                }
            }
            let (data, sum) = self.page.split_at(DATA_BYTES);
            if checksum(number, data) != sum {
                return None;
            }
        }
        self.loaded = Some(number);
        self.page.get(..DATA_BYTES)
    }
}
