//! Commands about the audit log's history.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

/// Which records of the log may be gone, and what stands for them where a node joins later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pruned {
    /// Index of the first record that stays.
    pub before: u64,
    /// Hashes of the tile that each level of the tree is filling there.
    pub edge: Vec<Vec<[u8; 32]>>,
}
