//! Deletes files that the audit log no longer needs, while a node is writing to it.

use std::borrow::ToOwned as _;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs;
use std::io;
use std::path::Path;
use std::time::UNIX_EPOCH;
use std::vec::Vec;

use super::prune::remove_leaves;
use super::{log_dir, segments};
use crate::layout::{CHECKPOINTS, TILES, note_name, parse_note_name};
use crate::record::Micros;
use crate::tile::TILE_HASHES;

const HOUR: i64 = 60 * 60;
/// Seconds for which all signed checkpoints are retained.
const ALL_NOTES: i64 = 48 * HOUR;

/// Thins out signed checkpoints older than two days to one for each hour: the one with the most
/// signatures, since a witness may have signed it, and among those the newest. Stops when `go_on`
/// returns false, and returns the number removed. Memory use grows with the number of hours.
pub fn thin_checkpoints(dir: &Path, now: Micros, go_on: impl Fn() -> bool) -> io::Result<u64> {
    let folder = log_dir(dir).join(CHECKPOINTS);
    let old = i64::try_from(now.0 / 1_000_000).unwrap_or(i64::MAX) - ALL_NOTES;
    let mut removed = 0;
    let mut kept = BTreeMap::new();
    let entries = match fs::read_dir(&folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        entries => entries?,
    };
    for entry in entries {
        if !go_on() {
            break;
        }
        let entry = entry?;
        let Some(size) = entry.file_name().to_str().and_then(parse_note_name) else {
            continue;
        };
        let status = entry.metadata().ok().and_then(|file| {
            let modified = file.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
            Some((file.len(), i64::try_from(modified.as_secs()).ok()?))
        });
        let Some((bytes, modified)) = status.filter(|(_, modified)| *modified <= old) else {
            continue;
        };
        let note = (bytes, size);
        match kept.entry(modified.div_euclid(HOUR)) {
            Entry::Vacant(place) => {
                place.insert(note);
            }
            Entry::Occupied(mut best) => {
                let other = note.min(*best.get());
                best.insert(note.max(*best.get()));
                fs::remove_file(folder.join(note_name(other.1)))?;
                removed += 1;
            }
        }
    }
    Ok(removed)
}

/// Removes up to `most` level-0 tiles that older versions wrote for records that still exist,
/// newest first. Returns the number found. Must not run during pruning.
pub fn remove_lowest_tiles(dir: &Path, most: usize) -> io::Result<usize> {
    let first = segments(dir)?.first().copied().unwrap_or(0);
    let mut found = Vec::new();
    let lowest = log_dir(dir).join(TILES).join("0");
    let from = first.div_ceil(TILE_HASHES as u64);
    find_tiles(&lowest, 0, from, &mut |whole| {
        found.push(whole.to_owned());
        found.len() < most
    })?;
    for whole in &found {
        remove_leaves(whole)?;
    }
    Ok(found.len())
}

/// Passes the tiles from index `from` on to `show`, newest first, until it returns false. Removes
/// empty folders.
fn find_tiles(
    folder: &Path,
    above: u64,
    from: u64,
    show: &mut dyn FnMut(&Path) -> bool,
) -> io::Result<bool> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
        entries => entries?,
    };
    let mut names = Vec::new();
    for entry in entries {
        names.extend(entry?.file_name().into_string());
    }
    if names.is_empty() {
        fs::remove_dir(folder)?;
    }
    // The names have a fixed number of digits, so they sort numerically, with folders last.
    names.sort_unstable();
    for name in names.iter().rev() {
        let number = name.trim_start_matches('x').trim_end_matches(".p");
        let Ok(number) = number.parse::<u64>() else {
            continue;
        };
        let index = above.saturating_mul(1000).saturating_add(number);
        let goes_on = if name.starts_with('x') {
            find_tiles(&folder.join(name), index, from, show)?
        } else {
            index < from || show(&folder.join(name.trim_end_matches(".p")))
        };
        if !goes_on {
            return Ok(false);
        }
    }
    Ok(true)
}
