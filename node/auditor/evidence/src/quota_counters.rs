//! The quota counters of recorded calls. Rechecks, tests against an auditor's policy, and replays
//! of a draft all count here. It shares no code with the state machine, whose work it checks.

use std::collections::HashMap;

use jiff::tz::Offset;
use jiff::{Timestamp, civil};

use tollbook_policy::Window;

use crate::history::user_key;

/// An amount that may not be known exactly, because some calls cannot be evaluated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AmountRange {
    pub least: u64,
    pub most: u64,
}

impl AmountRange {
    #[must_use]
    pub const fn exactly(amount: u64) -> Self {
        Self { least: amount, most: amount }
    }
}

/// Who shares a counter.
#[derive(Clone, Copy, Debug)]
pub enum CounterOwner<'a> {
    /// The user of this name, whose counters follow a rename.
    User(&'a str),
    /// A scope of limits, and the ID or name of its grant, server or policy.
    Other(&'a str, &'a str),
}

/// One counter in one of its windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CounterWindow {
    pub(crate) counter: usize,
    pub(crate) start: u64,
}

#[derive(Debug, Default)]
pub struct QuotaCounters {
    /// An index into `used` for each owner, window and counter name.
    ids: HashMap<String, usize>,
    /// For each user, the prefixes of their keys in `ids`.
    of_user: HashMap<String, Vec<String>>,
    /// Counters that a rename has merged into another counter. Holds may still refer to them.
    merged: HashMap<usize, usize>,
    /// The start of each counter's newest window, and the amount used in it.
    used: Vec<(u64, AmountRange)>,
    /// A buffer for keys.
    key: String,
}

impl QuotaCounters {
    /// The counter of this name, in the window that begins at `start`. `window` names its length.
    pub fn find(
        &mut self,
        owner: CounterOwner<'_>,
        name: &str,
        window: &str,
        start: u64,
    ) -> CounterWindow {
        let user;
        let (tag, account) = match owner {
            CounterOwner::User(name) => {
                user = user_key(name);
                ("user", user.as_str())
            }
            CounterOwner::Other(scope, account) => (scope, account),
        };
        self.key.clear();
        self.key.extend([tag, "\0", window, "\0", name, "\0", account]);
        if let Some(counter) = self.ids.get(&self.key) {
            return CounterWindow { counter: *counter, start };
        }
        let counter = self.used.len();
        self.ids.insert(self.key.clone(), counter);
        self.used.push((0, AmountRange::default()));
        if matches!(owner, CounterOwner::User(_)) {
            let prefixes = self.of_user.entry(account.to_owned()).or_default();
            prefixes.extend(self.key.strip_suffix(account).map(String::from));
        }
        CounterWindow { counter, start }
    }

    #[must_use]
    pub fn used(&self, window: CounterWindow) -> AmountRange {
        match self.used.get(self.after_renames(window).counter) {
            Some((start, used)) if *start == window.start => *used,
            Some(_) | None => AmountRange::default(),
        }
    }

    /// Returns the counter's new total. The log's time never goes back, so a window never returns.
    pub fn add(&mut self, window: CounterWindow, amount: AmountRange) -> AmountRange {
        let used = self.used(window);
        let total = AmountRange {
            least: used.least.saturating_add(amount.least),
            most: used.most.saturating_add(amount.most),
        };
        let counter = self.after_renames(window).counter;
        if let Some(counter) = self.used.get_mut(counter) {
            *counter = (window.start, total);
        }
        total
    }

    /// Gives an amount back, unless its window has ended.
    pub fn refund(&mut self, window: CounterWindow, amount: AmountRange) {
        let counter = self.after_renames(window).counter;
        if let Some((start, used)) = self.used.get_mut(counter)
            && *start == window.start
        {
            used.least = used.least.saturating_sub(amount.least);
            used.most = used.most.saturating_sub(amount.most);
        }
    }

    /// The counter that has this one's amounts now.
    pub(crate) fn after_renames(&self, mut window: CounterWindow) -> CounterWindow {
        while let Some(next) = self.merged.get(&window.counter) {
            window.counter = *next;
        }
        window
    }

    /// Adds a user's counters to those of their new name.
    pub(crate) fn rename(&mut self, from: &str, to: &str) {
        let from = user_key(from);
        let to = user_key(to);
        for prefix in self.of_user.remove(&from).unwrap_or_default() {
            let Some(counter) = self.ids.remove(&format!("{prefix}{from}")) else {
                continue;
            };
            let Some(other) = self.ids.insert(format!("{prefix}{to}"), counter) else {
                self.of_user.entry(to.clone()).or_default().push(prefix);
                continue;
            };
            self.merged.insert(other, counter);
            let (start, amount) = self.used.get(other).copied().unwrap_or_default();
            if self.used.get(counter).is_some_and(|(own_start, _)| *own_start <= start) {
                self.add(CounterWindow { counter, start }, amount);
            }
        }
    }
}

/// The first microsecond of the calendar window, in UTC, that holds this time.
#[must_use]
pub fn window_start(window: Window, t: u64) -> u64 {
    const MINUTE_US: u64 = 60_000_000;
    const DAY_US: u64 = 24 * 60 * MINUTE_US;
    match window {
        Window::Minute => t - t % MINUTE_US,
        Window::Hour => t - t % (60 * MINUTE_US),
        Window::Day => t - t % DAY_US,
        Window::Month => {
            let time = i64::try_from(t).ok().and_then(|t| Timestamp::from_microsecond(t).ok());
            let day =
                time.map(|time| Offset::UTC.to_datetime(time)).map_or(1, civil::DateTime::day);
            (t - t % DAY_US).saturating_sub(u64::from(day.unsigned_abs() - 1) * DAY_US)
        }
    }
}
