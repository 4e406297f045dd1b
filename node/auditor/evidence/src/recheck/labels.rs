//! Recomputes label counters: the bytes that each user has received under each data label.

use std::collections::{HashMap, VecDeque};

const HOUR_US: u64 = 3_600_000_000;
/// A counter has the current hour and the 24 before it.
const HOURS: u64 = 25;
/// How long received bytes can count.
pub(super) const LABEL_SPAN_US: u64 = HOURS * HOUR_US;

#[derive(Debug, Default)]
struct LabelCounter {
    /// The index of the last reset.
    reset_at: u64,
    /// Hours since the Unix epoch, each with its bytes, oldest first.
    hours: VecDeque<(u64, u64)>,
}

/// By account and label. An account is a user's key, or the ID of a grant without an owner.
#[derive(Debug, Default)]
pub(super) struct LabelLedger(HashMap<String, HashMap<String, LabelCounter>>);

impl LabelLedger {
    pub(super) fn total(&self, account: &str, label: &str, t: u64) -> u64 {
        let counter = self.0.get(account).and_then(|labels| labels.get(label));
        let hours = counter.into_iter().flat_map(|counter| &counter.hours);
        let recent = hours.filter(|(hour, _)| hour + HOURS > t / HOUR_US);
        recent.fold(0, |total, (_, bytes)| total.saturating_add(*bytes))
    }

    pub(super) fn add(&mut self, account: &str, label: &str, t: u64, bytes: u64) {
        let now = t / HOUR_US;
        if self.counter(account, label).is_none() {
            let labels = self.0.entry(account.to_owned()).or_default();
            labels.insert(label.to_owned(), LabelCounter::default());
        }
        let Some(LabelCounter { hours, .. }) = self.counter(account, label) else {
            return;
        };
        if let Some((_, sum)) = hours.back_mut().filter(|(hour, _)| *hour == now) {
            *sum = sum.saturating_add(bytes);
        } else {
            hours.retain(|(hour, _)| hour + HOURS > now);
            hours.push_back((now, bytes));
        }
    }

    /// Takes back the one byte that a call counted at its admission, unless a reset has done so.
    pub(super) fn refund(&mut self, account: &str, label: &str, index: u64, t: u64) {
        let counter = self.counter(account, label).filter(|counter| counter.reset_at < index);
        let mut hours = counter.into_iter().flat_map(|counter| &mut counter.hours);
        if let Some((_, bytes)) = hours.find(|(hour, bytes)| *hour == t / HOUR_US && *bytes > 0) {
            *bytes = bytes.saturating_sub(1);
        }
    }

    pub(super) fn reset(&mut self, account: &str, label: &str, index: u64) {
        if let Some(counter) = self.counter(account, label) {
            counter.hours.clear();
            counter.reset_at = index;
        }
    }

    pub(super) fn remove(&mut self, account: &str) {
        self.0.remove(account);
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) {
        for (label, moved) in self.0.remove(from).unwrap_or_default() {
            let counter = self.0.entry(to.to_owned()).or_default().entry(label).or_default();
            counter.reset_at = moved.reset_at;
            counter.hours.extend(moved.hours);
            counter.hours.make_contiguous().sort_unstable();
        }
    }

    fn counter(&mut self, account: &str, label: &str) -> Option<&mut LabelCounter> {
        self.0.get_mut(account)?.get_mut(label)
    }
}
