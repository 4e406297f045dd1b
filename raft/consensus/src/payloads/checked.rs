//! The node's record of which payloads it has checked, so that a restart need not read them again.
//!
//! Stored as big-endian `u64`s: the number of ranges, each range's start and end, then each file's
//! number and stamp. A BLAKE3 hash of all of them follows.

use std::collections::BTreeMap;
use std::ops::Range;

use tollbook_storage::PayloadStamps;

const CONTEXT: &str = "tollbook 2026 checked payloads v1";

/// A set of record indices, as disjoint ranges that do not touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RecordRanges(BTreeMap<u64, u64>);

impl RecordRanges {
    pub(super) fn insert(&mut self, mut range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        while let Some((&start, &end)) = self.0.range(..=range.end).next_back()
            && end >= range.start
        {
            self.0.remove(&start);
            range = start.min(range.start)..end.max(range.end);
        }
        self.0.insert(range.start, range.end);
    }

    pub(super) fn remove(&mut self, range: Range<u64>) {
        while let Some((&start, &end)) = self.0.range(..range.end).next_back()
            && end > range.start
            && !range.is_empty()
        {
            self.0.remove(&start);
            let rests = [(start, range.start), (range.end, end)];
            self.0.extend(rests.into_iter().filter(|(start, end)| start < end));
        }
    }

    pub(super) fn contains(&self, index: u64) -> bool {
        let before = self.0.range(..=index).next_back();
        before.is_some_and(|(_, end)| index < *end)
    }

    /// The parts of `within` that are not in the set, ascending.
    pub(super) fn gaps(&self, within: Range<u64>) -> Vec<Range<u64>> {
        let mut gaps = Self::default();
        gaps.insert(within.clone());
        let before_end = self.0.range(..within.end).rev();
        for (start, end) in before_end.take_while(|(_, end)| **end > within.start) {
            gaps.remove(*start..*end);
        }
        gaps.0.into_iter().map(|(start, end)| start..end).collect()
    }
}

/// Records whose payloads are intact on this node, as long as the files keep these stamps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CheckedPayloads {
    pub(super) records: RecordRanges,
    pub(super) stamps: PayloadStamps,
}

impl CheckedPayloads {
    /// Forgets the check of the file that would hold this record's payload. A file is named after
    /// its first record, so its records end where the next file's begin.
    pub(super) fn doubt_file_of(&mut self, record: u64) {
        let file = self.stamps.range(..=record).next_back();
        self.doubt(file.map_or(0, |(file, _)| *file));
    }

    /// Forgets the check of this file.
    pub(super) fn doubt(&mut self, file: u64) {
        let next = self.stamps.range(file.saturating_add(1)..).next();
        let end = next.map_or(u64::MAX, |(next, _)| *next);
        self.records.remove(file..end);
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = (self.records.0.len() as u64).to_be_bytes().to_vec();
        for (key, value) in self.records.0.iter().chain(&self.stamps) {
            bytes.extend(key.to_be_bytes().into_iter().chain(value.to_be_bytes()));
        }
        let hash = blake3::derive_key(CONTEXT, &bytes);
        bytes.extend(hash);
        bytes
    }

    /// `None` if the bytes are damaged, or in another format.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (bytes, hash) = bytes.split_last_chunk::<32>()?;
        if blake3::derive_key(CONTEXT, bytes) != *hash {
            return None;
        }
        let mut numbers = bytes.as_chunks().0.iter().copied().map(u64::from_be_bytes);
        let ranges = usize::try_from(numbers.next()?).ok()?;
        let mut pairs = std::iter::from_fn(|| numbers.next().zip(numbers.next()));
        let records = RecordRanges(pairs.by_ref().take(ranges).collect());
        let stamps = pairs.collect();
        Some(Self { records, stamps })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::{any, proptest};

    use super::{CheckedPayloads, RecordRanges};

    proptest! {
        #[test]
        fn ranges_behave_like_a_set(steps in vec((any::<bool>(), 0..40_u64, 0..40_u64), 0..30)) {
            let (mut ranges, mut set) = (RecordRanges::default(), BTreeSet::new());
            for (inserts, start, end) in steps {
                if inserts {
                    ranges.insert(start..end);
                    set.extend(start..end);
                } else {
                    ranges.remove(start..end);
                    set.retain(|index| !(start..end).contains(index));
                }
            }
            let gaps: Vec<u64> = ranges.gaps(5..35).into_iter().flatten().collect();
            let absent: Vec<u64> = (5..35).filter(|index| !set.contains(index)).collect();
            assert_eq!(gaps, absent);
            assert!((0..41).all(|index| ranges.contains(index) == set.contains(&index)));
        }
    }

    #[test]
    fn a_damaged_record_of_checks_is_ignored() {
        let mut checked = CheckedPayloads::default();
        checked.records.insert(3..9);
        checked.stamps.extend([(3, 77), (6, 78)]);
        let bytes = checked.encode();
        assert_eq!(CheckedPayloads::decode(&bytes), Some(checked));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!(CheckedPayloads::decode(&damaged), None);
            assert_eq!(CheckedPayloads::decode(&bytes[..at]), None);
        }
    }
}
