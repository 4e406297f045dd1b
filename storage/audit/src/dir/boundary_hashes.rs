//! The level-0 hashes that are retained after pruning: those on both sides of each seal. They let a
//! saved checkpoint from the pruned range be checked against a newer one.
//!
//! Each file covers 2^24 records and has one row for each seal, ascending: the checkpoint's size
//! (u64, big endian), then up to 9 hashes, padded with zeros. The hashes split the seal's tile of
//! 256 records into the largest subtrees that are wholly before or wholly after that size. They are
//! the roots of those subtrees, from left to right.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::vec::Vec;

use super::seek::partition;
use super::tiles::{make_folders, sync_folders};
use super::{Records, open_file};
use crate::layout::BOUNDARY_HASHES;
use crate::platform::FileExt as _;
use crate::read::RecordKind;
use crate::tile::{TILE_HASHES, TILE_HEIGHT, perfect_root, tile_index_path};
use crate::tree::{Hash, leaf_hash};

/// The base-2 logarithm of the number of records that one file covers.
const FILE_HEIGHT: u32 = 24;
/// The most subtrees into which a boundary splits a tile.
const PARTS_MAX: usize = TILE_HEIGHT as usize + 1;
const SIZE_BYTES: usize = size_of::<u64>();
const ROW_BYTES: usize = SIZE_BYTES + PARTS_MAX * size_of::<Hash>();
const TILE: u64 = TILE_HASHES as u64;

/// The root of the `index`th subtree of 2^`height` records. The subtree is smaller than a tile.
pub(super) fn part(log: &Path, height: u32, index: u64) -> io::Result<Hash> {
    let missing = || io::Error::from(io::ErrorKind::NotFound);
    let tile = (index << height) / TILE;
    let wanted = (height, index - ((tile * TILE) >> height));
    let file = match open_file(&path(log, tile * TILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(missing()),
        opened => opened?,
    };
    let rows = file.metadata()?.len() / ROW_BYTES as u64;
    let before = partition(rows, |at| Ok(read_row(&file, at)?.0 <= tile * TILE))?;
    for at in before..rows {
        let (size, hashes) = read_row(&file, at)?;
        if size > (tile + 1) * TILE {
            break;
        }
        if let Some(at) = parts(size % TILE).iter().position(|part| *part == wanted) {
            return hashes.get(at).copied().ok_or_else(missing);
        }
    }
    Err(missing())
}

/// Writes the rows of the seals in the whole tiles between `from` and `until`. They are durable on
/// return. Existing rows are not written twice.
pub(super) fn keep(log: &Path, from: u64, until: u64) -> io::Result<()> {
    let tiles = from.div_ceil(TILE)..until / TILE;
    if tiles.is_empty() {
        return Ok(());
    }
    let mut rows = Vec::new();
    let mut leaves = Vec::new();
    let mut sizes = Vec::new();
    for record in Records::open(log, tiles.start * TILE)? {
        let (index, record) = record.map_err(io::Error::other)?;
        if index >= tiles.end * TILE {
            break;
        }
        leaves.push(leaf_hash(&record));
        if RecordKind::Seal.is_of(&record) {
            sizes.push(index + 1);
        }
        if leaves.len() == TILE_HASHES {
            // A size at a tile boundary needs no row: the higher tiles suffice.
            for size in sizes.drain(..).filter(|size| size % TILE != 0) {
                rows.push((size, row(size, &leaves)?));
            }
            leaves.clear();
        }
    }
    for of_file in rows.chunk_by(|(a, _), (b, _)| a >> FILE_HEIGHT == b >> FILE_HEIGHT) {
        let Some((first, _)) = of_file.first() else {
            continue;
        };
        append(&path(log, *first), of_file)?;
    }
    Ok(())
}

fn append(path: &Path, rows: &[(u64, Vec<u8>)]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    let new = make_folders(folder)?;
    let mut options = OpenOptions::new();
    let file = options.read(true).append(true).create(true).open(path)?;
    // A crash can leave a partial row, or the rows of a segment that was not yet deleted.
    let held = file.metadata()?.len() / ROW_BYTES as u64;
    file.set_len(held * ROW_BYTES as u64)?;
    let last = match held.checked_sub(1) {
        Some(last) => read_row(&file, last)?.0,
        None => 0,
    };
    let more = rows.iter().filter(|(size, _)| *size > last);
    let more: Vec<u8> = more.flat_map(|(_, row)| row).copied().collect();
    (&file).write_all(&more)?;
    file.sync_all()?;
    sync_folders(folder, new)
}

fn row(size: u64, leaves: &[Hash]) -> io::Result<Vec<u8>> {
    let mut row = Vec::with_capacity(ROW_BYTES);
    row.extend_from_slice(&size.to_be_bytes());
    for (height, index) in parts(size % TILE) {
        let at = usize::try_from(index << height).unwrap_or(usize::MAX);
        let leaves = leaves.get(at..).and_then(|rest| rest.get(..1 << height));
        let root = leaves.and_then(perfect_root);
        row.extend_from_slice(&root.ok_or(io::ErrorKind::UnexpectedEof)?);
    }
    row.resize(ROW_BYTES, 0);
    Ok(row)
}

fn read_row(file: &File, at: u64) -> io::Result<(u64, Vec<Hash>)> {
    let mut bytes = [0; ROW_BYTES];
    file.read_exact_at(&mut bytes, at * ROW_BYTES as u64)?;
    let (size, hashes) =
        bytes.split_first_chunk::<SIZE_BYTES>().ok_or(io::ErrorKind::UnexpectedEof)?;
    let (hashes, _) = hashes.as_chunks::<{ size_of::<Hash>() }>();
    Ok((u64::from_be_bytes(*size), hashes.to_vec()))
}

/// The height and index of each subtree, when a tile is split after `before` records.
fn parts(before: u64) -> Vec<(u32, u64)> {
    let mut parts = Vec::new();
    let mut at = 0;
    for height in (0..TILE_HEIGHT).rev() {
        if before >> height & 1 == 1 {
            parts.push((height, at >> height));
            at += 1 << height;
        }
    }
    while at > 0 && at < TILE {
        let height = at.trailing_zeros();
        parts.push((height, at >> height));
        at += 1 << height;
    }
    parts
}

fn path(log: &Path, size: u64) -> PathBuf {
    log.join(BOUNDARY_HASHES).join(tile_index_path(size >> FILE_HEIGHT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subtrees_around_a_boundary_cover_the_whole_tile() {
        for before in 1..TILE {
            let parts = parts(before);
            assert!(parts.len() <= PARTS_MAX);
            let mut at = 0;
            for (height, index) in parts {
                assert_eq!(index << height, at);
                assert!(at >= before || at + (1 << height) <= before);
                at += 1 << height;
            }
            assert_eq!(at, TILE);
        }
    }
}
