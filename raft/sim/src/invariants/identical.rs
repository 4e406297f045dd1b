//! Records are identical on all nodes, byte for byte, because every replica derives them from the
//! same Raft entries in the same order.

use std::collections::BTreeMap;

use tollbook_audit::frame::{Frame, next_frame};

use super::{Evidence, InvariantMonitor};

/// The frame hashes of each applied entry, from the first node that applied it.
#[derive(Debug, Default)]
pub(super) struct Frames(BTreeMap<u64, (u64, Vec<[u8; 32]>)>);

impl Frames {
    pub(super) fn applied(&mut self, node: u64, index: u64, made: &[Frame]) -> Result<(), String> {
        let hashes: Vec<[u8; 32]> = made.iter().map(|frame| frame.hash).collect();
        let (first, known) = self.0.entry(index).or_insert_with(|| (node, hashes.clone()));
        if *known == hashes {
            Ok(())
        } else {
            Err(format!("of entry {index} node {first} and node {node} made different frames"))
        }
    }
}

pub(super) fn check(evidence: &Evidence<'_>, _witness: &InvariantMonitor) -> Result<(), String> {
    let mut audit_logs = evidence.segments.iter();
    let Some((first, audit_log)) = audit_logs.next() else {
        return Err("no book is left".into());
    };
    for (other, theirs) in audit_logs {
        for (name, bytes) in theirs {
            let Some(ours) = audit_log.get(name) else {
                continue;
            };
            let ours = whole(ours);
            let bytes = whole(bytes);
            let length = ours.len().min(bytes.len());
            if ours.get(..length) != bytes.get(..length) {
                return Err(format!("segment {name} of node {first} and of node {other} differ"));
            }
        }
    }
    Ok(())
}

/// Strips a tail torn by a crash, which remains on a machine that never restarts.
fn whole(bytes: &[u8]) -> &[u8] {
    let mut rest = bytes;
    while let Ok(Some(frame)) = next_frame(rest) {
        rest = rest.get(frame.bytes.len()..).unwrap_or_default();
    }
    bytes.get(..bytes.len() - rest.len()).unwrap_or_default()
}
