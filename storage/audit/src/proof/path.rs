//! Merkle paths: computes a root from the hashes of an inclusion or consistency proof.

use alloc::vec::Vec;
use core::ops::Range;

use crate::tree::{Hash, Tree, node_hash};

/// Computes the root of a tree of `size` from the leaf at `index` and its Merkle path. `None` if
/// the path does not fit. RFC 9162, section 2.1.3.2.
#[must_use]
pub fn root_of(leaf: Hash, index: u64, size: u64, hashes: &[Hash]) -> Option<Hash> {
    let last = size.checked_sub(1).filter(|last| index <= *last)?;
    climb(leaf, index, last, hashes).map(|(_, root)| root)
}

/// Whether this proof shows that the tree `new` extends `old`. RFC 9162, section 2.1.4.2.
#[must_use]
pub fn is_consistent(old: (u64, Hash), new: (u64, Hash), hashes: &[Hash]) -> bool {
    let (old_size, old_root) = old;
    let (new_size, new_root) = new;
    if old_size == 0 || old_size > new_size {
        return false;
    }
    if old_size == new_size {
        return hashes.is_empty() && old_root == new_root;
    }
    // Start at the old tree's last perfect subtree: the whole tree if its size is a power of two.
    let (part, rest) = if old_size.is_power_of_two() {
        (old_root, hashes)
    } else if let Some((first, rest)) = hashes.split_first() {
        (*first, rest)
    } else {
        return false;
    };
    let height = old_size.trailing_zeros();
    let node = (old_size - 1) >> height;
    let last = (new_size - 1) >> height;
    climb(part, node, last, rest) == Some((old_root, new_root))
}

/// Hashes from a subtree up to the root. `node` is the subtree's index on its level, and `last` is
/// that level's last index. Returns the root of the tree that ends with the subtree, and the root
/// of the whole tree.
fn climb(part: Hash, mut node: u64, mut last: u64, hashes: &[Hash]) -> Option<(Hash, Hash)> {
    let mut before = part;
    let mut root = part;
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

/// Computes the subtree roots of a proof while leaves are streamed, without a tree in memory.
#[derive(Debug)]
pub struct SubtreeRoots {
    /// The subtrees in proof order, each with its root once its last leaf has been pushed.
    wanted: Vec<(Range<u64>, Option<Hash>)>,
    /// The subtree that the next leaf belongs to.
    tree: Tree,
    next: u64,
}

impl SubtreeRoots {
    /// The subtrees of an inclusion proof for the record at `index` in a tree of `size`.
    #[must_use]
    pub fn of_record(index: u64, size: u64) -> Self {
        let mut parts = Vec::new();
        let mut whole = 0..size;
        while whole.end - whole.start > 1 {
            let middle = whole.start + split(whole.end - whole.start);
            let left = whole.start..middle;
            let right = middle..whole.end;
            let (inside, beside) = if index < middle { (left, right) } else { (right, left) };
            parts.push(beside);
            whole = inside;
        }
        Self::new(parts)
    }

    /// The subtrees of a consistency proof from size `old` to `new`. Both must be above 0.
    #[must_use]
    pub fn of_trees(old: u64, new: u64) -> Self {
        let mut parts = Vec::new();
        let mut whole = 0..new;
        // Whether the current subtree is the whole old tree, whose root the verifier already has.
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
        Self { wanted: wanted.collect(), tree: Tree::new(), next: 0 }
    }

    /// The leaf range of each subtree, in proof order.
    pub fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.wanted.iter().map(|(part, _)| part.clone())
    }

    /// Adds the next leaf. Leaves must be pushed in order, from index 0.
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

    /// The proof's hashes, or `None` if leaves are missing.
    #[must_use]
    pub fn finish(self) -> Option<Vec<Hash>> {
        self.wanted.into_iter().map(|(_, root)| root).collect()
    }
}

/// The largest power of two below `size`, which is above 1.
const fn split(size: u64) -> u64 {
    1 << (size - 1).ilog2()
}
