//! Signed roots never fork: each size has one root, on all nodes and at all times, and it is the
//! audit log's root. A node signs only records that are committed, applied and synced to its own
//! disk, and persists the size and root before the signature leaves the node.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_audit::next_frame;
use tollbook_state::TreeHead;
use tollbook_storage::Disk;

use super::{Evidence, InvariantMonitor};

/// The root offered for signing at each size, and the first node to offer it.
#[derive(Debug, Default)]
pub(super) struct Roots {
    by_size: BTreeMap<u64, (u64, [u8; 32])>,
    /// Nodes whose disk has been corrupted.
    rotten: BTreeSet<u64>,
}

impl Roots {
    pub(super) fn rots(&mut self, node: u64) {
        self.rotten.insert(node);
    }

    pub(super) fn offered(
        &mut self,
        node: u64,
        sealed: &TreeHead,
        disk: &Disk,
    ) -> Result<(), String> {
        let TreeHead { size, root, .. } = sealed;
        // A node does not reread its whole audit log before signing. Later corruption of durable
        // data is found by verification instead.
        if !self.rotten.contains(&node) {
            let durable = is_durable(*size, disk);
            durable.map_err(|what| format!("node {node} may sign {size}: {what}"))?;
        }
        self.promised(node, *size, *root)
    }

    pub(super) fn promised(&mut self, node: u64, size: u64, root: [u8; 32]) -> Result<(), String> {
        let (first, known) = self.by_size.entry(size).or_insert((node, root));
        if *known == root {
            Ok(())
        } else {
            Err(format!(
                "node {first} and node {node} would sign different roots of {size} records"
            ))
        }
    }
}

/// Checks that the segments up to `size`, and their Raft entries, would survive a power loss.
fn is_durable(size: u64, disk: &Disk) -> Result<(), String> {
    let mut newest = (0, 0);
    // The last signed record is in the last segment that starts below `size`.
    if let Some((_, bytes)) = disk.durable_segments().range(..size).next_back() {
        let mut rest = bytes.as_slice();
        while let Ok(Some(frame)) = next_frame(rest) {
            let next = frame.header.first_index + u64::from(frame.header.count);
            if newest.0 < size {
                newest = (next, frame.header.log_index);
            }
            rest = rest.get(frame.bytes.len()..).unwrap_or_default();
        }
    }
    if newest.0 < size {
        return Err(format!("{} records are durable", newest.0));
    }
    match disk.durable_log() {
        // Entries that a durable state covers may have been purged.
        None => Ok(()),
        Some(last) if last >= newest.1 => Ok(()),
        Some(last) => {
            Err(format!("it is of entry {}, and the durable log ends at {last}", newest.1))
        }
    }
}

pub(super) fn check(evidence: &Evidence<'_>, witness: &InvariantMonitor) -> Result<(), String> {
    let roots = evidence.audit_log.roots();
    for (size, (node, root)) in &witness.seen.lock().roots.by_size {
        if roots.get(size) != Some(root) {
            return Err(format!(
                "node {node} would sign a root of {size} records that is not the book's"
            ));
        }
    }
    Ok(())
}
