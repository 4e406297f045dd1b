//! The files of the retired store of arguments, each named by its creation time. A row is the index
//! of an intent (u64) and a length (u32), both little endian, followed by the encrypted arguments.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::ops::{Range, RangeInclusive};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use crate::config::ReplaySettings;

/// Longer arguments were not kept.
const ARGUMENTS_BYTES_MAX: usize = 256 << 10;
const HEAD_BYTES: u64 = 12;
/// Rows are read in blocks of about this size.
const BLOCK_BYTES: u64 = 64 << 10;
/// A response to another node is cut off after this many bytes.
const ANSWER_BYTES: usize = 1 << 20;
const DAY_US: u64 = 86_400_000_000;

/// The byte range of some rows in a file, and the range of their indexes.
#[derive(Debug)]
struct RowBlock {
    bytes: Range<u64>,
    indexes: RangeInclusive<u64>,
}

#[derive(Debug)]
pub(super) struct LegacyArgumentFiles {
    folder: PathBuf,
    keep_us: u64,
    bytes_max: u64,
    files: BTreeMap<u64, Vec<RowBlock>>,
}

fn push_row(rows: &mut Vec<u8>, index: u64, sealed: &[u8]) {
    rows.extend(index.to_le_bytes());
    rows.extend(u32::try_from(sealed.len()).unwrap_or(u32::MAX).to_le_bytes());
    rows.extend(sealed);
}

/// The rows up to the first that is damaged.
pub(super) fn read_rows(mut from: impl Read) -> impl Iterator<Item = (u64, Vec<u8>)> {
    std::iter::from_fn(move || {
        let mut index = [0; 8];
        let mut length = [0; 4];
        from.read_exact(&mut index).and_then(|()| from.read_exact(&mut length)).ok()?;
        let length = Some(u32::from_le_bytes(length) as usize)
            .filter(|length| *length <= 2 * ARGUMENTS_BYTES_MAX)?;
        let mut sealed = vec![0; length];
        from.read_exact(&mut sealed).ok()?;
        Some((u64::from_le_bytes(index), sealed))
    })
}

fn length(blocks: &[RowBlock]) -> u64 {
    blocks.last().map_or(0, |block| block.bytes.end)
}

/// Adds further rows to a file's block index.
fn extend(blocks: &mut Vec<RowBlock>, rows: impl Read) {
    for (index, sealed) in read_rows(rows) {
        let bytes = length(blocks)..length(blocks) + HEAD_BYTES + sealed.len() as u64;
        match blocks.last_mut().filter(|last| bytes.end - last.bytes.start <= BLOCK_BYTES) {
            Some(last) => {
                last.bytes.end = bytes.end;
                last.indexes = index.min(*last.indexes.start())..=index.max(*last.indexes.end());
            }
            None => blocks.push(RowBlock { bytes, indexes: index..=index }),
        }
    }
}

impl LegacyArgumentFiles {
    pub(super) fn open(folder: PathBuf, settings: &ReplaySettings) -> Self {
        let mut files = BTreeMap::new();
        for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
            if let (Ok(name), Ok(file)) =
                (entry.file_name().to_string_lossy().parse(), File::open(entry.path()))
            {
                extend(files.entry(name).or_default(), BufReader::new(file));
            }
        }
        let keep_us =
            u64::try_from(settings.keep.unwrap_or_default().as_micros()).unwrap_or(u64::MAX);
        Self { folder, keep_us, bytes_max: settings.bytes as u64, files }
    }

    /// How long a file was written to.
    fn open_us(&self) -> u64 {
        self.keep_us.min(DAY_US)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// Deletes the oldest files while they are expired or exceed the size limit.
    pub(super) fn trim(&mut self, now: u64) -> io::Result<()> {
        while let Some(name) = self.files.keys().next().copied() {
            let bytes: u64 = self.files.values().map(|blocks| length(blocks)).sum();
            if bytes <= self.bytes_max
                && now.saturating_sub(name) < self.keep_us.saturating_add(self.open_us())
            {
                break;
            }
            self.files.remove(&name);
            fs::remove_file(self.folder.join(name.to_string()))?;
            if self.files.is_empty() {
                fs::remove_dir(&self.folder)?;
            }
        }
        Ok(())
    }

    /// Returns a row for each of these ascending indexes, up to the response size limit. The row is
    /// empty if nothing is stored.
    pub(super) fn find(&self, wanted: &[u64]) -> Vec<u8> {
        let is_wanted = |block: &RowBlock| {
            wanted.first() <= Some(block.indexes.end())
                && Some(block.indexes.start()) <= wanted.last()
        };
        let blocks = self
            .files
            .iter()
            .flat_map(|(name, blocks)| blocks.iter().map(move |block| (*name, block)));
        let mut unread: Vec<_> = blocks.filter(|(_, block)| is_wanted(block)).collect();
        let mut read = HashMap::new();
        let mut rows = Vec::new();
        for index in wanted {
            for (name, block) in unread.extract_if(.., |(_, block)| block.indexes.contains(index)) {
                let bytes = self.read(name, block).unwrap_or_default();
                read.extend(
                    read_rows(&*bytes).filter(|(index, _)| wanted.binary_search(index).is_ok()),
                );
            }
            push_row(&mut rows, *index, &read.remove(index).unwrap_or_default());
            if rows.len() >= ANSWER_BYTES {
                break;
            }
        }
        rows
    }

    fn read(&self, name: u64, block: &RowBlock) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(block.bytes.end - block.bytes.start).unwrap_or(0)];
        File::open(self.folder.join(name.to_string()))?
            .read_exact_at(&mut bytes, block.bytes.start)?;
        Ok(bytes)
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "a test's files need no durability")]
mod tests {
    use super::*;

    #[test]
    fn rows_stay_readable_until_they_expire_and_then_the_folder_goes() {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join("rehearsal");
        fs::create_dir(&folder).unwrap();
        for index in 0..40 {
            let mut row = Vec::new();
            push_row(&mut row, index, &[7; 988]);
            fs::write(folder.join(index.to_string()), row).unwrap();
        }
        let settings =
            ReplaySettings { keep: Some(std::time::Duration::from_hours(48)), bytes: 16_000 };
        let mut files = LegacyArgumentFiles::open(folder.clone(), &settings);
        files.trim(40).unwrap();
        let lengths: Vec<_> =
            read_rows(&*files.find(&[23, 24, 39, 40])).map(|(_, sealed)| sealed.len()).collect();
        assert_eq!(lengths, [0, 988, 988, 0]);
        files.trim(3 * DAY_US + 38).unwrap();
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
        files.trim(3 * DAY_US + 39).unwrap();
        assert!(files.is_empty() && !folder.exists());
    }
}
