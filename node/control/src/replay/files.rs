//! The files of stored arguments, each named by its creation time. They are never synced: calls
//! whose arguments are lost in a crash are inconclusive in a replay. A row is the index of an
//! intent (u64) and a length (u32), both little endian, followed by the encrypted arguments.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, Read, Write as _};
use std::ops::{Range, RangeInclusive};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::PathBuf;

use crate::config::RehearsalSettings;

/// Longer arguments are not kept.
pub(super) const ARGUMENTS_BYTES_MAX: usize = 256 << 10;
const HEAD_BYTES: u64 = 12;
/// Rows are read in blocks of about this size.
const BLOCK_BYTES: u64 = 64 << 10;
/// An answer to another node ends after so many.
const ANSWER_BYTES: usize = 1 << 20;
/// A file takes one part in so many of the space, so that little is lost when the oldest goes.
const PARTS: u64 = 16;
const DAY_US: u64 = 86_400_000_000;

/// Where some rows stand in a file, and between which indexes they lie.
#[derive(Debug)]
struct RowBlock {
    bytes: Range<u64>,
    indexes: RangeInclusive<u64>,
}

#[derive(Debug)]
pub(super) struct KeptFiles {
    folder: PathBuf,
    keep_us: u64,
    bytes_max: u64,
    files: BTreeMap<u64, Vec<RowBlock>>,
    /// The name of the one that is written to. After a start or an error a new one is begun.
    open: Option<u64>,
}

pub(super) fn push_row(rows: &mut Vec<u8>, index: u64, sealed: &[u8]) {
    rows.extend(index.to_le_bytes());
    rows.extend(
        u32::try_from(sealed.len())
            .unwrap_or(u32::MAX)
            .to_le_bytes(),
    );
    rows.extend(sealed);
}

/// The rows up to the first that is damaged.
pub(super) fn read_rows(mut from: impl Read) -> impl Iterator<Item = (u64, Vec<u8>)> {
    std::iter::from_fn(move || {
        let (mut index, mut length) = ([0; 8], [0; 4]);
        from.read_exact(&mut index)
            .and_then(|()| from.read_exact(&mut length))
            .ok()?;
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

/// Notes where further rows stand.
fn extend(blocks: &mut Vec<RowBlock>, rows: impl Read) {
    for (index, sealed) in read_rows(rows) {
        let bytes = length(blocks)..length(blocks) + HEAD_BYTES + sealed.len() as u64;
        match blocks
            .last_mut()
            .filter(|last| bytes.end - last.bytes.start <= BLOCK_BYTES)
        {
            Some(last) => {
                last.bytes.end = bytes.end;
                last.indexes = index.min(*last.indexes.start())..=index.max(*last.indexes.end());
            }
            None => blocks.push(RowBlock {
                bytes,
                indexes: index..=index,
            }),
        }
    }
}

impl KeptFiles {
    pub(super) fn open(folder: PathBuf, settings: &RehearsalSettings) -> Self {
        let mut files = BTreeMap::new();
        for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
            if let (Ok(name), Ok(file)) = (
                entry.file_name().to_string_lossy().parse(),
                File::open(entry.path()),
            ) {
                extend(files.entry(name).or_default(), BufReader::new(file));
            }
        }
        let keep_us =
            u64::try_from(settings.keep.unwrap_or_default().as_micros()).unwrap_or(u64::MAX);
        Self {
            folder,
            keep_us,
            bytes_max: settings.bytes as u64,
            files,
            open: None,
        }
    }

    /// How long a file is written to.
    fn open_us(&self) -> u64 {
        self.keep_us.min(DAY_US)
    }

    pub(super) fn append(&mut self, rows: &[u8], now: u64) -> io::Result<()> {
        let open = self.open.take().filter(|name| {
            now < name + self.open_us()
                && self
                    .files
                    .get(name)
                    .is_some_and(|blocks| length(blocks) < self.bytes_max / PARTS)
        });
        let name = open.unwrap_or_else(|| {
            self.files
                .keys()
                .next_back()
                .map_or(now, |newest| now.max(newest.saturating_add(1)))
        });
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.folder)?;
        let mut file = File::options()
            .create_new(open.is_none())
            .append(true)
            .mode(0o600)
            .open(self.folder.join(name.to_string()))?;
        let blocks = self.files.entry(name).or_default();
        file.write_all(rows)?;
        extend(blocks, rows);
        self.open = Some(name);
        Ok(())
    }

    /// Deletes what is too old or too much.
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
        }
        Ok(())
    }

    /// A row for each of the first of these ascending indexes; an empty one where nothing is kept.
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
        let (mut read, mut rows) = (HashMap::new(), Vec::new());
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
mod tests {
    use super::*;

    #[test]
    fn the_oldest_rows_go_by_space_and_by_age_and_the_others_outlast_a_start() {
        let home = tempfile::tempdir().unwrap();
        let settings = RehearsalSettings {
            keep: Some(std::time::Duration::from_hours(48)),
            bytes: 16_000,
        };
        let mut files = KeptFiles::open(home.path().into(), &settings);
        for index in 0..40 {
            let mut row = Vec::new();
            push_row(&mut row, index, &[7; 988]);
            files.append(&row, index).unwrap();
            files.trim(index).unwrap();
        }
        let mut files = KeptFiles::open(home.path().into(), &settings);
        let lengths: Vec<_> = read_rows(&*files.find(&[23, 24, 39, 40]))
            .map(|(_, sealed)| sealed.len())
            .collect();
        assert_eq!(lengths, [0, 988, 988, 0]);
        files.trim(3 * DAY_US + 38).unwrap();
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);
    }
}
