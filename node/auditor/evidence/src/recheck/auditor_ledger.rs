//! The counters, marks and labels of an auditor's policy. The gateway never kept them, so they are
//! computed from the calls alone.

use std::collections::HashMap;
use std::rc::Rc;

use tollbook_audit::commitment::{MARK, value_hash};
use tollbook_policy::{CallEffects, CallMarks, LimitRow, MarkTest};

use super::labels::LabelLedger;
use crate::quota_counters::{AmountRange, CounterOwner, QuotaCounters, window_start};

use super::records::CheckedIntent;
use super::sets::ShortHash;

#[derive(Debug, Default)]
pub(super) struct AuditorLedger {
    counters: QuotaCounters,
    /// The holders of each mark, with its expiry.
    marks: HashMap<ShortHash, Vec<(Rc<str>, u64)>>,
    /// How many marks the last cleanup left.
    marks_left: usize,
    /// By name: until when a mark with unknown values may exist.
    unread_until: HashMap<String, u64>,
    /// Counts one for each call of a labelled tool.
    pub(super) labels: LabelLedger,
}

fn hashes(marks: &CallMarks) -> impl Iterator<Item = ShortHash> {
    marks.hashed_texts().map(|text| value_hash(&[0; 32], MARK, &text))
}

pub(super) fn lifetime_us(marks: &CallMarks) -> u64 {
    u64::from(marks.expires_seconds) * 1_000_000
}

impl AuditorLedger {
    /// Adds a call's amount, and returns the counter's total. An unknown amount leaves it open
    /// upwards.
    pub(super) fn charge(
        &mut self,
        intent: &CheckedIntent<'_>,
        holder: &str,
        limit: &LimitRow,
        amount: Option<u64>,
    ) -> AmountRange {
        let account = match limit.scope.name() {
            "owner" => holder,
            "grant" => &intent.grant,
            "server" => &intent.server,
            _ => "",
        };
        let owner = CounterOwner::Other(limit.scope.name(), account);
        let start = window_start(limit.window, intent.t);
        let counter = self.counters.find(owner, &limit.counter, limit.window.name(), start);
        let unknown = AmountRange { least: 0, most: u64::MAX };
        self.counters.add(counter, amount.map_or(unknown, AmountRange::exactly))
    }

    pub(super) fn leave_marks(&mut self, effects: &CallEffects, holder: &str, t: u64) {
        if self.marks.len() > 2 * self.marks_left {
            self.marks.retain(|_, holders| holders.iter().any(|(_, until)| t < *until));
            self.marks_left = self.marks.len();
        }
        for marks in &effects.marks {
            for hash in hashes(marks) {
                let holders = self.marks.entry(hash).or_insert_with(|| Vec::with_capacity(1));
                holders.retain(|(other, _)| **other != *holder);
                holders.push((holder.into(), t.saturating_add(lifetime_us(marks))));
            }
        }
        for marks in &effects.unread_marks {
            self.unread_until.insert(marks.name.clone(), t.saturating_add(lifetime_us(marks)));
        }
    }

    /// The holders whose earlier calls have left one of these marks.
    pub(super) fn authors(&self, marks: &CallMarks, t: u64) -> Vec<&str> {
        let all = hashes(marks).filter_map(|hash| self.marks.get(&hash)).flatten();
        all.filter(|(_, until)| t < *until).map(|(holder, _)| &**holder).collect()
    }

    /// Whether an earlier call, or another element of this one, has left a mark of the test.
    pub(super) fn is_marked(
        &self,
        test: &MarkTest,
        own: &CallEffects,
        holder: &str,
        t: u64,
    ) -> bool {
        let own = Vec::from_iter(own.marks.iter().flat_map(hashes));
        hashes(&test.marks).any(|hash| own.iter().filter(|it| **it == hash).count() > 1)
            || self.authors(&test.marks, t).iter().any(|author| !test.is_own || *author == holder)
    }

    pub(super) fn has_unread(&self, marks: &CallMarks, t: u64) -> bool {
        self.unread_until.get(&marks.name).is_some_and(|until| t < *until)
    }
}
