//! Shows that a test has put every call and every row into exactly one class.

use std::collections::BTreeMap;

/// What a test has done with one call or one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ItemClass {
    Tested,
    /// By a choice that the auditor has stated.
    Excluded,
    Untested,
}

impl ItemClass {
    pub const ALL: [Self; 3] = [Self::Tested, Self::Excluded, Self::Untested];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Tested => "tested",
            Self::Excluded => "excluded",
            Self::Untested => "untested",
        }
    }
}

/// The calls of a log, or the rows of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accounting {
    /// Counted when they were read, apart from their classes.
    pub total: u64,
    counts: BTreeMap<ItemClass, u64>,
    /// Those that are in no total of findings, by the reason.
    left_out: BTreeMap<&'static str, (ItemClass, u64)>,
}

impl Accounting {
    pub fn add(&mut self, class: ItemClass) {
        *self.counts.entry(class).or_default() += 1;
    }

    /// Adds one that gets no finding. One that cannot matter, such as a denied call, is tested.
    pub fn leave_out(&mut self, class: ItemClass, reason: &'static str) {
        self.add(class);
        self.left_out.entry(reason).or_insert((class, 0)).1 += 1;
    }

    #[must_use]
    pub fn count(&self, class: ItemClass) -> u64 {
        self.counts.get(&class).copied().unwrap_or(0)
    }

    pub fn left_out(&self) -> impl Iterator<Item = (&'static str, ItemClass, u64)> {
        self.left_out.iter().map(|(reason, (class, count))| (*reason, *class, *count))
    }

    /// Whether every one is tested or excluded.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.count(ItemClass::Untested) == 0 && self.counts.values().sum::<u64>() == self.total
    }

    /// The sum as a sentence.
    #[must_use]
    pub fn equation(&self) -> String {
        let parts = ItemClass::ALL.map(|class| format!("{} {}", self.count(class), class.name()));
        let sign = if self.counts.values().sum::<u64>() == self.total { '=' } else { '≠' };
        format!("{} {sign} {}", self.total, parts.join(" + "))
    }
}
