//! Tile files. Tiles are derived from the records and are not evidence: a reader compares the root
//! computed from them with a signed root. Level-0 tiles (256 records each) are stored only for
//! pruned records, because computing one from a few frames is as fast as reading a file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::string::ToString;
use std::vec::Vec;
use std::{borrow::ToOwned as _, format};

use super::prune::edge_by_tiles;
use super::{
    LogFolder, Records, RecordsError, TreeEdge, boundary_hashes, list, log_dir, read_limited,
    segments,
};
use crate::platform::sync_folder;
use crate::tile::{TILE_HASHES, TILE_HEIGHT, TileName, perfect_root};
use crate::tree::{Hash, Tree, leaf_hash};

const HASH_BYTES: usize = size_of::<Hash>();
/// The number of records that one level-1 tile covers.
const LEVEL_1: u64 = (TILE_HASHES * TILE_HASHES) as u64;

/// Reads the tiles of a log.
#[derive(Debug)]
pub(super) struct Tiles {
    dir: LogFolder,
    log: PathBuf,
    read: BTreeMap<(u32, u64), Vec<Hash>>,
}

impl Tiles {
    pub(super) fn of(dir: impl Into<LogFolder>) -> Self {
        let dir = dir.into();
        Self { log: log_dir(&dir), dir, read: BTreeMap::new() }
    }

    /// Drops the cached level-0 tiles, whose number grows with the records.
    pub(super) fn forget_leaves(&mut self) {
        self.read.retain(|(level, _), _| *level > 0);
    }

    /// The tree of these records. The range must be a prefix of the log, or a subtree in a proof.
    pub(super) fn tree(&mut self, records: Range<u64>) -> io::Result<Tree> {
        let size = records.end.saturating_sub(records.start);
        let mut at = records.start;
        let mut peaks = Vec::new();
        for height in (0..u64::BITS).rev().filter(|height| size >> height & 1 == 1) {
            peaks.push(self.part(height, at >> height)?);
            at += 1 << height;
        }
        Ok(Tree::from_peaks(size, peaks).unwrap_or_default())
    }

    /// The root of the `index`th subtree of 2^`height` records.
    fn part(&mut self, height: u32, index: u64) -> io::Result<Hash> {
        let level = height / TILE_HEIGHT;
        let above = height % TILE_HEIGHT;
        // For pruned records, only the boundary hashes remain.
        if level == 0
            && let Ok(root) = boundary_hashes::part(&self.log, height, index)
        {
            return Ok(root);
        }
        let first = index << above;
        let tile = first / TILE_HASHES as u64;
        let at = first % TILE_HASHES as u64;
        let at = usize::try_from(at).unwrap_or(usize::MAX);
        let hashes = self.first_of(level, tile, at.saturating_add(1 << above))?;
        let root = hashes.get(at..).and_then(perfect_root);
        root.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    /// The first `count` hashes of a tile. Hashes that its file lacks are computed from the level
    /// below, since tile files lag a checkpoint by up to a second.
    pub(super) fn first_of(&mut self, level: u32, tile: u64, count: usize) -> io::Result<&[Hash]> {
        let mut hashes = match self.read.remove(&(level, tile)) {
            Some(read) => read,
            None => read_or_none(&self.log, TileName { level, index: tile })?,
        };
        if level == 0 {
            add_leaves(&self.dir, tile, &mut hashes, count)?;
        } else if hashes.len() < count
            && let Some(archive) = &self.dir.archive
            && let Some(full) = archive.tile(TileName { level, index: tile })?
        {
            hashes = full;
        }
        while hashes.len() < count {
            let missing = || io::Error::from(io::ErrorKind::UnexpectedEof);
            let below = level.checked_sub(1).ok_or_else(missing)?;
            let next = tile * TILE_HASHES as u64 + hashes.len() as u64;
            let root = perfect_root(self.first_of(below, next, TILE_HASHES)?);
            hashes.push(root.ok_or_else(missing)?);
            self.read.remove(&(below, next));
        }
        let held = self.read.entry((level, tile)).or_insert(hashes);
        Ok(held.get(..count).unwrap_or_default())
    }
}

/// The tiles above level 0 whose last record is one of these.
pub fn full_tiles(dir: &Path, records: &Range<u64>) -> io::Result<Vec<(TileName, Vec<Hash>)>> {
    let mut tiles = Tiles::of(dir);
    let mut full = Vec::new();
    for level in 1..u64::BITS / TILE_HEIGHT - 1 {
        let height = TILE_HEIGHT * (level + 1);
        for index in records.start >> height..records.end >> height {
            let hashes = tiles.first_of(level, index, TILE_HASHES)?;
            full.push((TileName { level, index }, hashes.to_vec()));
        }
    }
    Ok(full)
}

/// Stores the tree's `edge` after `size` records, where the log's tiles lack those hashes.
pub fn keep_edge(dir: &Path, size: u64, edge: &[Vec<Hash>]) -> io::Result<()> {
    let log = log_dir(dir);
    let mut index = size;
    for (level, hashes) in (0..).zip(edge) {
        index /= TILE_HASHES as u64;
        let name = TileName { level, index };
        if read_or_none(&log, name)?.len() < hashes.len() {
            write_part(&log, name, hashes)?;
        }
    }
    Ok(())
}

/// The hashes of a level-0 tile: from its file for pruned records, and from the records for the
/// rest.
pub(super) fn leaves(log: &Path, index: u64) -> io::Result<Vec<Hash>> {
    let mut hashes = read_or_none(log, TileName { level: 0, index })?;
    add_leaves(&log.into(), index, &mut hashes, TILE_HASHES)?;
    Ok(hashes)
}

/// Fills a level-0 tile up to `count` hashes from the records. Reads no further: a broken frame
/// beyond them is for the verifier to report, and is not a fault of the tile.
fn add_leaves(log: &LogFolder, index: u64, hashes: &mut Vec<Hash>, count: usize) -> io::Result<()> {
    let left = count.saturating_sub(hashes.len());
    if left > 0 {
        let next = index.saturating_mul(TILE_HASHES as u64) + hashes.len() as u64;
        for (record, wanted) in Records::open(log, next)?.take(left).zip(next..) {
            let (found, record) = record.map_err(io::Error::other)?;
            if found != wanted {
                break;
            }
            hashes.push(leaf_hash(&record));
        }
    }
    Ok(())
}

fn read_or_none(log: &Path, name: TileName) -> io::Result<Vec<Hash>> {
    match read_tile(log, name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        held => held,
    }
}

/// The hashes of a full tile, or else of its widest partial tile.
fn read_tile(log: &Path, name: TileName) -> io::Result<Vec<Hash>> {
    let whole = log.join(name.path());
    let path = match whole.try_exists()? {
        true => whole,
        false => {
            let parts = with_suffix(&whole);
            let widest = list(&parts, parse_width)?.pop();
            parts.join(widest.ok_or(io::ErrorKind::NotFound)?.to_string())
        }
    };
    let bytes = read_limited(&path, TILE_HASHES * HASH_BYTES)?;
    match bytes.as_chunks::<HASH_BYTES>() {
        (hashes, []) if hashes.len() <= TILE_HASHES => Ok(hashes.to_vec()),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

fn parse_width(name: &str) -> Option<u64> {
    let width: u64 = name.parse().ok()?;
    (width.to_string() == name).then_some(width)
}

/// The folder that holds a tile's partial tiles.
fn with_suffix(whole: &Path) -> PathBuf {
    let mut name = whole.as_os_str().to_owned();
    name.push(".p");
    name.into()
}

/// Writes a log's tiles above level 0 as the log grows.
#[derive(Debug)]
pub struct TileWriter {
    log: PathBuf,
    /// For each level, the index and the hashes of the tile that is being filled.
    levels: Vec<(u64, Vec<Hash>)>,
    size: u64,
    /// Reads the record after the first `size`. It is opened when it is needed.
    records: Option<Records>,
}

impl TileWriter {
    /// Resumes where the tiles of a data directory end. The tiles of the newest two segments are
    /// rebuilt, because a machine crash can lose unsynced files.
    pub fn open(dir: &Path) -> io::Result<Self> {
        let segments = segments(dir)?;
        let first = segments.first().copied().unwrap_or(0);
        let safe = segments.into_iter().rev().nth(1).unwrap_or(first);
        let log = log_dir(dir);
        let (size, levels) = resume(&log, safe);
        if size < first {
            return Self::begin(dir, first, edge_by_tiles(dir, first)?);
        }
        Ok(Self { log, levels, size, records: None })
    }

    /// Starts after the first `size` records, of which only the tree's `edge` remains.
    pub fn begin(dir: &Path, size: u64, edge: TreeEdge) -> io::Result<Self> {
        let mut whole = size;
        let levels = edge.into_iter().map(|hashes| {
            whole /= TILE_HASHES as u64;
            (whole, hashes)
        });
        let writer = Self { log: log_dir(dir), levels: levels.collect(), size, records: None };
        writer.write_parts(0)?;
        Ok(writer)
    }

    /// How many records the tiles hold.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Adds the records up to `size`, but at most `most` of them, and writes their tiles. Not
    /// durable: lost tiles are rebuilt.
    pub fn extend(&mut self, size: u64, most: u64) -> Result<(), RecordsError> {
        let until = size.min(self.size.saturating_add(most));
        while self.size < until {
            let records = match &mut self.records {
                Some(records) => records,
                none => none.insert(Records::open(&self.log, self.size).map_err(RecordsError::Io)?),
            };
            let Some(record) = records.next() else {
                // The record has not been written or received yet.
                break;
            };
            let (index, record) = record?;
            if index != self.size {
                return Err(RecordsError::Order { record: self.size });
            }
            self.push(0, leaf_hash(&record)).map_err(RecordsError::Io)?;
            self.size += 1;
        }
        self.write_parts(1).map_err(RecordsError::Io)
    }

    /// Adds whole level-0 tiles up to `size` without reading their records, as long as `root_of`
    /// knows the root for a tile's index. The next [`Self::extend`] writes the partial tiles.
    pub fn extend_by_roots(
        &mut self,
        size: u64,
        root_of: impl Fn(u64) -> Option<Hash>,
    ) -> io::Result<()> {
        for tile in self.size >> TILE_HEIGHT..size >> TILE_HEIGHT {
            let Some(root) = root_of(tile) else { break };
            let next = (tile + 1, Vec::new());
            match self.levels.first_mut() {
                Some(lowest) => *lowest = next,
                None => self.levels.push(next),
            }
            (self.size, self.records) = ((tile + 1) << TILE_HEIGHT, None);
            self.push(1, root)?;
        }
        Ok(())
    }

    fn push(&mut self, from: u32, mut hash: Hash) -> io::Result<()> {
        for level in from.. {
            let at = usize::try_from(level).unwrap_or(usize::MAX);
            if at == self.levels.len() {
                self.levels.push((0, Vec::with_capacity(TILE_HASHES)));
            }
            let Some((index, hashes)) = self.levels.get_mut(at) else {
                break;
            };
            hashes.push(hash);
            if hashes.len() < TILE_HASHES {
                break;
            }
            let name = TileName { level, index: *index };
            if level > 0 {
                let path = self.log.join(name.path());
                write(&path, hashes, TileDurability::Synced)?;
                remove_parts(&path)?;
            }
            let Some(root) = perfect_root(hashes) else {
                break;
            };
            hash = root;
            hashes.clear();
            *index += 1;
        }
        Ok(())
    }

    /// Writes the partial tile of each level from `from` up, replacing the previous ones.
    fn write_parts(&self, from: u32) -> io::Result<()> {
        for (level, (index, hashes)) in (0..).zip(&self.levels) {
            let name = TileName { level, index: *index };
            if level >= from && !hashes.is_empty() {
                write_part(&self.log, name, hashes)?;
            }
        }
        Ok(())
    }
}

/// Writes a partial tile, and removes the tile's other partial tiles.
pub(super) fn write_part(log: &Path, name: TileName, hashes: &[Hash]) -> io::Result<()> {
    let parts = with_suffix(&log.join(name.path()));
    let width = hashes.len().to_string();
    if parts.join(&width).try_exists()? {
        return Ok(());
    }
    // Level-1 tiles change with each checkpoint, and are rebuilt within a second.
    let kept = if name.level == 1 { TileDurability::Unsynced } else { TileDurability::Synced };
    write(&parts.join(&width), hashes, kept)?;
    for old in list(&parts, parse_width)? {
        if old.to_string() != width {
            fs::remove_file(parts.join(old.to_string()))?;
        }
    }
    Ok(())
}

/// Finds the largest size up to `size` from which the stored tiles allow resuming. Returns it with
/// the tile that each level is filling.
fn resume(log: &Path, mut size: u64) -> (u64, Vec<(u64, Vec<Hash>)>) {
    loop {
        // The partial level-1 tile may not have been written, and level 0 is not stored.
        size -= size % LEVEL_1;
        match filling(log, size / LEVEL_1) {
            Ok(levels) => return (size, levels),
            Err(missing) => size = missing,
        }
    }
}

/// The tile that each level is filling after `parts` full level-1 tiles. The error is the number of
/// records before the first missing tile.
fn filling(log: &Path, mut parts: u64) -> Result<Vec<(u64, Vec<Hash>)>, u64> {
    let mut levels = Vec::from([(parts * TILE_HASHES as u64, Vec::new()), (parts, Vec::new())]);
    for level in 1.. {
        if parts == 0 {
            break;
        }
        let whole = parts / TILE_HASHES as u64;
        levels.push((whole, filled(log, level, whole * TILE_HASHES as u64..parts)?));
        parts = whole;
    }
    Ok(levels)
}

/// The roots of these tiles, from the tile above or else from the tiles themselves. The tile above
/// may not have been written, and these tiles may cover records that were pruned before this node
/// joined.
fn filled(log: &Path, level: u32, tiles: Range<u64>) -> Result<Vec<Hash>, u64> {
    let index = tiles.start / TILE_HASHES as u64;
    let above = TileName { level: level + 1, index };
    let mut above = read_or_none(log, above).unwrap_or_default();
    let count = usize::try_from(tiles.end - tiles.start).unwrap_or(TILE_HASHES);
    if above.len() >= count {
        above.truncate(count);
        return Ok(above);
    }
    let hashes = tiles.map(|index| {
        let tile = read_tile(log, TileName { level, index }).unwrap_or_default();
        let root = if tile.len() == TILE_HASHES { perfect_root(&tile) } else { None };
        root.ok_or(index << (TILE_HEIGHT * (level + 1)))
    });
    hashes.collect()
}

/// Whether a tile is synced when it is written, or may be lost and rebuilt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TileDurability {
    Synced,
    Unsynced,
}

/// Writes atomically, so that a reader never sees half a tile.
pub(super) fn write(path: &Path, hashes: &[Hash], kept: TileDurability) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    let new = make_folders(folder)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let unfinished = folder.join(format!(".{name}"));
    let mut file = File::create(&unfinished)?;
    file.write_all(hashes.as_flattened())?;
    if kept == TileDurability::Synced {
        file.sync_all()?;
    }
    fs::rename(&unfinished, path)?;
    match kept {
        TileDurability::Synced => sync_folders(folder, new),
        TileDurability::Unsynced => Ok(()),
    }
}

/// Creates a folder and its ancestors. Returns how many were created.
pub(super) fn make_folders(folder: &Path) -> io::Result<usize> {
    let new = folder.ancestors().take_while(|above| !above.exists());
    let new = new.count();
    fs::create_dir_all(folder)?;
    Ok(new)
}

/// Syncs a folder and its `new` nearest ancestors, which makes newly created folders durable.
pub(super) fn sync_folders(folder: &Path, new: usize) -> io::Result<()> {
    for folder in folder.ancestors().take(new + 1) {
        // The last ancestor of a relative path is the empty path.
        if !folder.as_os_str().is_empty() {
            sync_folder(folder)?;
        }
    }
    Ok(())
}

/// Removes a tile's partial tiles.
pub(super) fn remove_parts(whole: &Path) -> io::Result<()> {
    match fs::remove_dir_all(with_suffix(whole)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
