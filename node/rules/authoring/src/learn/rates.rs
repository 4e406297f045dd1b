//! Finds the most calls that one grant made to each tool in a minute and in a day.

use std::collections::HashMap;

const MINUTE_US: u64 = 60_000_000;
const DAY_US: u64 = 24 * 60 * MINUTE_US;

/// The counts of the current window. Windows are aligned to UTC, like those of rate limits.
#[derive(Debug, Default)]
struct CurrentWindow {
    number: u64,
    /// Call counts, keyed by tool number and grant number.
    counts: HashMap<(u32, u32), u32>,
}

#[derive(Debug, Default)]
pub(super) struct PeakRates {
    /// Maps each grant ID seen in the current day to a small number.
    grants: HashMap<Box<str>, u32>,
    windows: [CurrentWindow; 2],
    /// Peak calls per minute and per day, keyed by tool number.
    peaks: HashMap<usize, [u64; 2]>,
    /// The times of the first and the last call of any tool.
    period: Option<(u64, u64)>,
}

impl PeakRates {
    pub(super) fn count(&mut self, tool: usize, grant: &str, time: u64) {
        self.period.get_or_insert((time, time)).1 = time;
        for (window, length) in self.windows.iter_mut().zip([MINUTE_US, DAY_US]) {
            if time / length > window.number {
                *window = CurrentWindow { number: time / length, counts: HashMap::new() };
                if length == DAY_US {
                    self.grants.clear();
                }
            }
        }
        let small = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let next = small(self.grants.len());
        let known = self.grants.get(grant).copied();
        let grant = known.unwrap_or_else(|| *self.grants.entry(grant.into()).or_insert(next));
        for (window, peak) in self.windows.iter_mut().zip(self.peaks.entry(tool).or_default()) {
            let count = window.counts.entry((small(tool), grant)).or_default();
            *count = count.saturating_add(1);
            *peak = u64::from(*count).max(*peak);
        }
    }

    /// Calls from a part of a window say nothing about a whole one, so that has no peak.
    pub(super) fn peaks(&self, tool: usize) -> Option<[Option<u64>; 2]> {
        let (first, last) = self.period?;
        let [minute, day] = *self.peaks.get(&tool)?;
        let spans = |length| last.saturating_sub(first) >= length;
        Some([spans(MINUTE_US).then_some(minute), spans(DAY_US).then_some(day)])
    }
}
