//! Merkle paths: computes a root from the hashes of an inclusion or consistency proof.

use alloc::vec::Vec;
use core::ops::Range;

use crate::tree::{Hash, Tree, node_hash};

/// Root of the tree of `size` in which `leaf` stands at `index` beside these hashes; none where
/// they are of no such tree. RFC 9162, section 2.1.3.2.
#[must_use]
pub fn root_of(leaf: Hash, index: u64, size: u64, hashes: &[Hash]) -> Option<Hash> {
    let last = size.checked_sub(1).filter(|last| index <= *last)?;
    climb(leaf, index, last, hashes).map(|(_, root)| root)
}

/// Whether the tree of `new` begins with that of `old`, by this proof. RFC 9162, section 2.1.4.2.
#[must_use]
pub fn is_consistent(old: (u64, Hash), new: (u64, Hash), hashes: &[Hash]) -> bool {
    let ((old_size, old_root), (new_size, new_root)) = (old, new);
    if old_size == 0 || old_size > new_size {
        return false;
    }
    if old_size == new_size {
        return hashes.is_empty() && old_root == new_root;
    }
    // The largest whole part at the old tree's end; all of it, if its size is a power of two.
    let (part, rest) = if old_size.is_power_of_two() {
        (old_root, hashes)
    } else if let Some((first, rest)) = hashes.split_first() {
        (*first, rest)
    } else {
        return false;
    };
    let height = old_size.trailing_zeros();
    let (node, last) = ((old_size - 1) >> height, (new_size - 1) >> height);
    climb(part, node, last, rest) == Some((old_root, new_root))
}

/// From a part of the tree up to its root. `node` counts the parts of that height before it, `last`
/// those before the last. With the root comes that of all up to the part alone.
fn climb(part: Hash, mut node: u64, mut last: u64, hashes: &[Hash]) -> Option<(Hash, Hash)> {
    let (mut before, mut root) = (part, part);
    for hash in hashes {
        if last == 0 {
            return None;
        }
        if node & 1 == 1 || node == last {
            before = node_hash(hash, &before);
            root = node_hash(hash, &root);
            while node & 1 == 0 && node != 0 {
                node >>= 1;
                last >>= 1;
            }
        } else {
            root = node_hash(&root, hash);
        }
        node >>= 1;
        last >>= 1;
    }
    (last == 0).then_some((before, root))
}

/// Roots of parts of the tree, made as leaves go by: a proof needs no tree in memory.
#[derive(Debug)]
pub struct SubtreeRoots {
    /// In the order of the proof, each with its root once its last leaf has passed.
    wanted: Vec<(Range<u64>, Option<Hash>)>,
    /// The part that the next leaf is in.
    tree: Tree,
    next: u64,
}

impl SubtreeRoots {
    /// What proves the record at `index` of a tree of `size`.
    #[must_use]
    pub fn of_record(index: u64, size: u64) -> Self {
        let mut parts = Vec::new();
        let mut whole = 0..size;
        while whole.end - whole.start > 1 {
            let middle = whole.start + split(whole.end - whole.start);
            let (left, right) = (whole.start..middle, middle..whole.end);
            let (inside, beside) = if index < middle {
                (left, right)
            } else {
                (right, left)
            };
            parts.push(beside);
            whole = inside;
        }
        Self::new(parts)
    }

    /// What proves that the tree of `new` begins with that of `old`; both above 0.
    #[must_use]
    pub fn of_trees(old: u64, new: u64) -> Self {
        let mut parts = Vec::new();
        let mut whole = 0..new;
        // Whether the part in question is all of the old tree, whose root the reader has.
        let mut is_old = true;
        while old != whole.end {
            let middle = whole.start + split(whole.end - whole.start);
            if old <= middle {
                parts.push(middle..whole.end);
                whole = whole.start..middle;
            } else {
                parts.push(whole.start..middle);
                whole = middle..whole.end;
                is_old = false;
            }
        }
        if !is_old {
            parts.push(whole);
        }
        Self::new(parts)
    }

    fn new(from_root: Vec<Range<u64>>) -> Self {
        let wanted = from_root.into_iter().rev().map(|part| (part, None));
        Self {
            wanted: wanted.collect(),
            tree: Tree::new(),
            next: 0,
        }
    }

    /// Leaves of each part, in the order of the proof.
    pub fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.wanted.iter().map(|(part, _)| part.clone())
    }

    /// Takes the next leaf, from the first on.
    pub fn push(&mut self, leaf: Hash) {
        let at = self.next;
        self.next += 1;
        let part = self.wanted.iter_mut().find(|(part, _)| part.contains(&at));
        let Some((part, root)) = part else { return };
        self.tree.push(leaf);
        if self.next == part.end {
            *root = Some(core::mem::take(&mut self.tree).root());
        }
    }

    /// The proof; none where leaves are missing.
    #[must_use]
    pub fn finish(self) -> Option<Vec<Hash>> {
        self.wanted.into_iter().map(|(_, root)| root).collect()
    }
}

/// The largest power of two below `size`, which is above 1.
const fn split(size: u64) -> u64 {
    1 << (size - 1).ilog2()
}
