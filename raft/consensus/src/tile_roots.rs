//! The roots of the newest level-0 tiles. Applying entries computes them anyway, so the tile writer
//! need not read and hash those records again.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use tollbook_audit::frame::Frame;

/// They cover a million records. Older tiles are computed from their records.
const ROOTS_MAX: usize = 4096;

/// Clones share their roots.
#[derive(Clone, Debug, Default)]
pub struct RecentTileRoots(Arc<Mutex<BTreeMap<u64, [u8; 32]>>>);

impl RecentTileRoots {
    pub(crate) fn add(&self, frames: &[Frame]) {
        for (tile, root) in frames.iter().flat_map(|frame| &frame.tile_roots) {
            let mut roots = self.0.lock();
            roots.insert(*tile, *root);
            if roots.len() > ROOTS_MAX {
                roots.pop_first();
            }
        }
    }

    /// A copy of the roots from this tile's index on. A thread of low priority must use a copy,
    /// because it could wait for a CPU while it holds the lock.
    #[must_use]
    pub fn since(&self, tile: u64) -> BTreeMap<u64, [u8; 32]> {
        let roots = self.0.lock();
        roots.range(tile..).map(|(at, root)| (*at, *root)).collect()
    }
}
