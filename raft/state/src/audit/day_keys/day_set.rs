//! A set of days that takes about one bit for each.

use alloc::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Words of 64 days since the Unix epoch, by their first day. No word is zero.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DaySet(BTreeMap<u32, u64>);

const fn position(day: u32) -> (u32, u64) {
    (day & !63, 1 << (day & 63))
}

impl DaySet {
    pub(super) fn contains(&self, day: u32) -> bool {
        let (first, bit) = position(day);
        self.0.get(&first).is_some_and(|word| word & bit != 0)
    }

    pub(super) fn insert(&mut self, day: u32) {
        let (first, bit) = position(day);
        *self.0.entry(first).or_default() |= bit;
    }

    pub(super) fn remove(&mut self, day: u32) {
        let (first, bit) = position(day);
        let rest = self.0.remove(&first).unwrap_or(0) & !bit;
        if rest != 0 {
            self.0.insert(first, rest);
        }
    }

    /// In ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = u32> {
        self.0.iter().flat_map(|(first, word)| {
            (*first..=first | 63).filter(move |day| word & position(*day).1 != 0)
        })
    }
}
