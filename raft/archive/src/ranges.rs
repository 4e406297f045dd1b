//! Reads byte ranges of archived log files, and keeps the parts that were read last in memory.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::archive::{Archive, Part};
use crate::compression;
use crate::error::{ArchiveError, ObjectFault};
use crate::layout::{ArchivedFile, PART_BYTES_MAX};
use crate::parallel::fetch_each;

/// The memory for decompressed parts.
const CACHED_BYTES_MAX: usize = 64 << 20;
const CACHED_PARTS_MAX: usize = 1024;
/// The number of files whose lists of parts are kept.
const CACHED_LISTS_MAX: usize = 16;
/// The number of parts that one read fetches at the same time.
const FETCHED_AT_ONCE: usize = 8;

/// Reads ranges of one archive's files. The caller checks the bytes.
#[derive(Debug, Default)]
pub struct RangeReader {
    requires_lock: bool,
    cached: Mutex<CachedParts>,
}

/// The oldest entries are first.
#[derive(Debug, Default)]
struct CachedParts {
    lists: VecDeque<(ArchivedFile, Arc<[Part]>)>,
    parts: VecDeque<(String, Arc<[u8]>)>,
    bytes: usize,
}

impl RangeReader {
    /// A reader that fails at a part that a bucket has not locked.
    #[must_use]
    pub fn of_locked_parts() -> Self {
        Self { requires_lock: true, cached: Mutex::default() }
    }

    /// Frees the memory. The next read asks the archive again.
    pub fn clear(&self) {
        *self.cached() = CachedParts::default();
    }

    /// The result is shorter than `range` if the archived file ends earlier.
    pub fn read(
        &self,
        archive: &Archive,
        file: ArchivedFile,
        range: &Range<u64>,
    ) -> Result<Vec<u8>, ArchiveError> {
        let listed = self.cached().list(file);
        if let Some(parts) = listed
            && let Ok(bytes) = self.read_parts(archive, &parts, range)
            && range.start + bytes.len() as u64 >= range.end
        {
            return Ok(bytes);
        }
        // The file may have grown since it was listed.
        let parts: Arc<[Part]> = archive.parts(file)?.into();
        self.cached().add_list(file, Arc::clone(&parts));
        self.read_parts(archive, &parts, range)
    }

    /// As [`Self::read`], but names the missing object if the file ends earlier.
    pub fn read_exact(
        &self,
        archive: &Archive,
        file: ArchivedFile,
        range: &Range<u64>,
    ) -> Result<Vec<u8>, ArchiveError> {
        let bytes = self.read(archive, file, range)?;
        let end = range.start + bytes.len() as u64;
        if end < range.end {
            return Err(archive.missing(file, end).into());
        }
        Ok(bytes)
    }

    fn read_parts(
        &self,
        archive: &Archive,
        parts: &[Part],
        range: &Range<u64>,
    ) -> Result<Vec<u8>, ArchiveError> {
        let first = parts.partition_point(|part| part.offset <= range.start);
        let end = parts.partition_point(|part| part.offset < range.end);
        let wanted = parts.get(first.saturating_sub(1)..end).unwrap_or_default();
        let mut bytes = Vec::new();
        for (part, content) in fetch_each(wanted, FETCHED_AT_ONCE, |it| self.fetch(archive, it)) {
            let content = content?;
            let at = range.start + bytes.len() as u64;
            let Some(skipped) = at.checked_sub(part.offset) else {
                return Err(archive.missing(part.file, at).into());
            };
            let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
            let rest = content.get(size(skipped)..).unwrap_or_default();
            bytes.extend(rest.get(..size(range.end - at)).unwrap_or(rest));
        }
        Ok(bytes)
    }

    fn fetch(&self, archive: &Archive, part: &Part) -> Result<Arc<[u8]>, ArchiveError> {
        let key = &part.object.key;
        if let Some(bytes) = self.cached().part(key) {
            return Ok(bytes);
        }
        let (bytes, lacks_lock) = compression::read(&*archive.store, &part.object, PART_BYTES_MAX)?;
        if lacks_lock && self.requires_lock {
            return Err(ObjectFault::NotLocked.of(key).into());
        }
        let bytes: Arc<[u8]> = bytes.into();
        self.cached().add_part(key.clone(), Arc::clone(&bytes));
        Ok(bytes)
    }

    fn cached(&self) -> MutexGuard<'_, CachedParts> {
        self.cached.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CachedParts {
    fn list(&self, file: ArchivedFile) -> Option<Arc<[Part]>> {
        let (_, parts) = self.lists.iter().find(|(of, _)| *of == file)?;
        Some(Arc::clone(parts))
    }

    fn add_list(&mut self, file: ArchivedFile, parts: Arc<[Part]>) {
        self.lists.retain(|(of, _)| *of != file);
        if self.lists.len() >= CACHED_LISTS_MAX {
            self.lists.pop_front();
        }
        self.lists.push_back((file, parts));
    }

    fn part(&self, key: &str) -> Option<Arc<[u8]>> {
        let (_, bytes) = self.parts.iter().rfind(|(of, _)| of == key)?;
        Some(Arc::clone(bytes))
    }

    fn add_part(&mut self, key: String, bytes: Arc<[u8]>) {
        self.bytes += bytes.len();
        self.parts.push_back((key, bytes));
        while (self.bytes > CACHED_BYTES_MAX || self.parts.len() > CACHED_PARTS_MAX)
            && let Some((_, oldest)) = self.parts.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }
}
