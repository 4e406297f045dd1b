//! C2SP `tlog-tiles`: the tree's hashes, 256 to a file, so that a proof reads a few files and not
//! the log.

use alloc::format;
use alloc::string::String;

use crate::layout::TILES;
pub use crate::tree::TILE_HEIGHT;
use crate::tree::{Hash, node_hash};

/// Hashes in a full tile, which spans 8 levels of the tree.
pub const TILE_HASHES: usize = 256;

/// Identifies a tile in the log's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TileName {
    /// Level 0 holds leaf hashes, level 1 the roots of 256 leaves each, and so on.
    pub level: u32,
    /// The position within its level, from 0.
    pub index: u64,
}

impl TileName {
    /// The path of the full tile. A partial tile is stored in `<this>.p/<its number of hashes>`.
    #[must_use]
    pub fn path(self) -> String {
        format!("{TILES}/{}/{}", self.level, tile_index_path(self.index))
    }
}

/// A number as a path, so that no folder has more than about a thousand names.
#[must_use]
pub fn tile_index_path(index: u64) -> String {
    let mut path = format!("{:03}", index % 1000);
    let mut rest = index / 1000;
    while rest > 0 {
        path = format!("x{:03}/{path}", rest % 1000);
        rest /= 1000;
    }
    path
}

/// Root of the perfect tree over these hashes; their number is a power of two.
#[must_use]
pub fn perfect_root(hashes: &[Hash]) -> Option<Hash> {
    let mut level = hashes.to_vec();
    while level.len() > 1 {
        let (pairs, []) = level.as_chunks::<2>() else {
            return None;
        };
        level = pairs.iter().map(|[left, right]| node_hash(left, right)).collect();
    }
    level.first().copied()
}
