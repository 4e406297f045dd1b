//! Deduplicates batches. For each boot of a node, it tracks the highest sequence number and the 64
//! below it.

use crate::audit::entry::Entry;
use crate::command::BatchId;
use crate::limits;
use crate::planted::{self, Bug};
use crate::rows::encoding::raw_key;
use crate::rows::{AppliedSequences, InlineRows, row, table};

/// The batches that were applied, by node and boot.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct BatchTable {
    rows: InlineRows<row::Seen>,
}

table! {
    Seen: (u32, u64) => AppliedSequences, in batches.rows;
    key: b"o" + raw_key;
    codec: value(|seen| (seen.node, seen.boot));
    kind: Cluster;
    archive: WriteOnce;
}

impl BatchTable {
    /// Marks the batch as applied. Returns false if it was applied before, or is too old to tell.
    /// The proposer gave up on such an old batch long ago.
    pub(crate) fn record_if_new(&mut self, entry: &mut Entry, batch: BatchId) -> bool {
        let BatchId { node, boot, sequence } = batch;
        let Some(mut seen) = self.rows.get(&(node, boot)).copied() else {
            self.evict_oldest_boot(entry, node);
            let first = entry.meta.log_index;
            let seen = AppliedSequences { node, boot, first, highest: sequence, mask: 1 };
            self.rows.insert(entry, (node, boot), seen);
            return true;
        };
        let is_new = seen.record(sequence);
        if is_new && let Some(stored) = self.rows.get_mut(entry, &(node, boot)) {
            *stored = seen;
        }
        is_new || planted::is(Bug::SkipDedup)
    }

    /// Makes room for one more boot by evicting the node's oldest boot, or the oldest of all nodes.
    fn evict_oldest_boot(&mut self, entry: &mut Entry, node: u32) {
        let of_node = || self.rows.range((node, 0)..=(node, u64::MAX));
        let oldest = if of_node().count() >= limits::BOOTS_PER_NODE {
            of_node().min_by_key(|(_, seen)| seen.first)
        } else if self.rows.len() >= limits::BOOTS {
            self.rows.iter().min_by_key(|(_, seen)| seen.first)
        } else {
            None
        };
        if let Some(key) = oldest.map(|(key, _)| *key) {
            self.rows.remove(entry, &key);
        }
    }
}

impl AppliedSequences {
    /// Marks `sequence` as applied, and returns whether it was new.
    fn record(&mut self, sequence: u64) -> bool {
        if let Some(ahead) = sequence.checked_sub(self.highest).filter(|ahead| *ahead > 0) {
            let shift = u32::try_from(ahead).unwrap_or(u32::MAX);
            self.mask = self.mask.checked_shl(shift).unwrap_or(0) | 1;
            self.highest = sequence;
            return true;
        }
        let behind = self.highest.saturating_sub(sequence);
        let bit = u32::try_from(behind).ok().and_then(|behind| 1_u64.checked_shl(behind));
        match bit {
            Some(bit) if self.mask & bit == 0 => {
                self.mask |= bit;
                true
            }
            Some(_) | None => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::{Strategy, prop_oneof, proptest};

    use super::AppliedSequences;

    fn steps() -> impl Strategy<Value = i64> {
        prop_oneof![8 => -3..5_i64, 2 => -70..-50_i64, 1 => 60..70_i64]
    }

    proptest! {
        #[test]
        fn each_sequence_number_counts_once(steps in vec(steps(), 1..200)) {
            let mut seen = AppliedSequences { node: 1, boot: 1, first: 0, highest: 100, mask: 1 };
            let mut done = BTreeSet::from([100_u64]);
            let mut at = 100_u64;
            for step in steps {
                at = at.saturating_add_signed(step).max(1);
                let highest = *done.last().unwrap();
                let forgotten = highest.saturating_sub(at) > 63;
                assert_eq!(seen.record(at), !forgotten && !done.contains(&at), "{at} of {done:?}");
                if !forgotten {
                    done.insert(at);
                }
            }
        }
    }
}
