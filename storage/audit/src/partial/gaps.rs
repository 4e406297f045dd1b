//! The proof of a partial export. Each gap between two exported records is cut into the fewest
//! aligned subtrees, and the proof lists their roots. Neighbouring records share every hash, and a
//! gap of `n` records takes at most `2 log n` hashes.

use alloc::vec::Vec;

use crate::tree::{Hash, Tree, node_hash};

/// Height of the first subtree of the gap `start..end`, which is not empty.
pub(crate) fn first_height(start: u64, end: u64) -> u32 {
    start.trailing_zeros().min((end - start).ilog2())
}

/// Collects the subtree roots of the current gap while the log's leaves are streamed.
#[derive(Debug)]
pub struct GapRoots {
    /// Index of the next leaf.
    next: u64,
    /// Height and root of each subtree of the gap so far, from left to right.
    roots: Vec<(u32, Hash)>,
}

impl GapRoots {
    /// Starts with a gap that holds the records of `pruned`.
    pub fn after(pruned: &Tree) -> Self {
        let next = pruned.size();
        let heights = (0..u64::BITS).rev().filter(|bit| (next >> bit) & 1 == 1);
        let roots = heights.zip(pruned.peaks().iter().copied()).collect();
        Self { next, roots }
    }

    /// The next record is left out.
    pub fn omit(&mut self, leaf: Hash) {
        self.next += 1;
        let mut height = 0;
        let mut root = leaf;
        while height < self.next.trailing_zeros()
            && let Some((_, left)) = self.roots.pop_if(|(left, _)| *left == height)
        {
            (height, root) = (height + 1, node_hash(&left, &root));
        }
        self.roots.push((height, root));
    }

    /// The next record is exported. Returns the roots of the gap before it.
    pub fn include(&mut self) -> impl Iterator<Item = Hash> {
        self.next += 1;
        self.roots.drain(..).map(|(_, root)| root)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::leaf_hash;

    #[test]
    fn every_choice_of_records_gives_the_root_of_the_whole_tree() {
        const SIZE: u64 = 11;
        let leaf = |index: u64| leaf_hash(&index.to_be_bytes());
        let tree_of = |size| {
            let mut tree = Tree::new();
            (0..size).for_each(|index| tree.push(leaf(index)));
            tree
        };
        // The last record, the seal, is always exported.
        for chosen in (1_u64 << (SIZE - 1))..(1 << SIZE) {
            let pruned = u64::from(chosen.trailing_zeros()).saturating_sub(1);
            let mut gaps = GapRoots::after(&tree_of(pruned));
            let mut rebuilt = Tree::new();
            for index in pruned..SIZE {
                if (chosen >> index) & 1 == 0 {
                    gaps.omit(leaf(index));
                    continue;
                }
                for root in gaps.include() {
                    rebuilt.push_subtree(first_height(rebuilt.size(), index), root);
                }
                assert_eq!(rebuilt.size(), index);
                rebuilt.push(leaf(index));
            }
            assert_eq!(rebuilt, tree_of(SIZE), "{chosen:b}");
        }
    }
}
