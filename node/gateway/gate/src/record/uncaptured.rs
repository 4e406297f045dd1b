//! Counts the payloads that should have been captured, and whose records say why they were not.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use tollbook_export::metrics::{Scrape, table};
use tollbook_state::command::{Captured, Micros, NotCaptured};

/// For each reason, the number since the node started and the time of the last one.
#[derive(Debug)]
pub(crate) struct UncapturedPayloads(Mutex<BTreeMap<&'static str, (u64, Option<Micros>)>>);

/// Why a payload is not stored; none if it is.
pub(super) const fn why_missing(payload: &Captured) -> Option<NotCaptured> {
    match payload {
        Captured::Missing(why) => Some(*why),
        Captured::Stored(_) => None,
    }
}

impl UncapturedPayloads {
    /// The series exist from the start, so that the first payload is an increase.
    pub(super) fn new() -> Self {
        let reasons = [NotCaptured::NoKey, NotCaptured::OverBudget, NotCaptured::TooLarge];
        Self(Mutex::new(reasons.map(|it| (it.name(), (0, None))).into()))
    }

    pub(super) fn add(&self, why: NotCaptured, now: Micros) {
        let mut all = self.0.lock();
        let (count, last) = all.entry(why.name()).or_default();
        (*count, *last) = (count.saturating_add(1), Some(now));
    }

    pub(crate) fn last_times(&self) -> BTreeMap<String, u64> {
        let all = self.0.lock().clone().into_iter();
        all.filter_map(|(reason, (_, last))| Some((reason.to_owned(), last?.0))).collect()
    }

    pub(crate) fn scrape(&self, scrape: &mut Scrape) {
        for (reason, (count, last)) in &*self.0.lock() {
            scrape.count(&table::UNCAPTURED, &[reason], *count);
            scrape.time(&table::LAST_UNCAPTURED, &[reason], *last);
        }
    }
}
