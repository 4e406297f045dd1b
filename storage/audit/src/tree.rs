//! The RFC 6962 Merkle tree over records. Only its right edge is stored, which is enough to append
//! leaves and compute the root.

use alloc::vec::Vec;

use crate::sha256;

/// Levels of the tree in a tile.
pub const TILE_HEIGHT: u32 = 8;

/// A SHA-256 hash.
pub type Hash = [u8; 32];

/// Hash of a leaf: SHA-256 over a zero byte and the record's exact bytes.
#[must_use]
pub fn leaf_hash(record: &[u8]) -> Hash {
    sha256(&[&[0], record])
}

pub(crate) fn node_hash(left: &Hash, right: &Hash) -> Hash {
    sha256(&[&[1], left, right])
}

/// The tree's right edge: the roots of its perfect subtrees, largest first, one per set bit of the
/// size.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tree {
    size: u64,
    peaks: Vec<Hash>,
}

impl Tree {
    /// A tree without leaves.
    #[must_use]
    pub const fn new() -> Self {
        Self { size: 0, peaks: Vec::new() }
    }

    /// The tree of `size` leaves with these peaks, largest first; `None` unless their number fits
    /// the size.
    #[must_use]
    pub fn from_peaks(size: u64, peaks: Vec<Hash>) -> Option<Self> {
        let fits = usize::try_from(size.count_ones()) == Ok(peaks.len());
        fits.then_some(Self { size, peaks })
    }

    /// Number of leaves.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Roots of the perfect subtrees, largest first.
    #[must_use]
    pub fn peaks(&self) -> &[Hash] {
        &self.peaks
    }

    /// Appends a leaf by its hash.
    pub fn push(&mut self, leaf: Hash) {
        self.push_subtree(0, leaf);
    }

    /// Appends `2^height` leaves by their root. The size must be a multiple of that number. Returns
    /// the root of the level-0 tile that they complete, if any.
    pub(crate) fn push_subtree(&mut self, height: u32, root: Hash) -> Option<Hash> {
        let mut hash = root;
        let mut tile = None;
        for merged in 1..=(self.size >> height).trailing_ones() {
            if let Some(left) = self.peaks.pop() {
                hash = node_hash(&left, &hash);
            }
            if height + merged == TILE_HEIGHT {
                tile = Some(hash);
            }
        }
        self.peaks.push(hash);
        self.size += 1 << height;
        tile
    }

    /// The root over all leaves. The empty tree's root is the hash of the empty string.
    #[must_use]
    pub fn root(&self) -> Hash {
        let mut peaks = self.peaks.iter().rev();
        let Some(smallest) = peaks.next() else {
            return sha256(&[]);
        };
        peaks.fold(*smallest, |right, left| node_hash(left, &right))
    }
}
