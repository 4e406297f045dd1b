//! Tracks how much of the Raft log must be retained for peers that are catching up from it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;

/// Places from which on somebody will ask for entries. Clones are the same.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetainedEntries(Arc<Mutex<RetentionTable>>);

#[derive(Debug, Default)]
struct RetentionTable {
    tickets: u64,
    /// Index of the last entry that need not stay, and whether it is held no more.
    places: BTreeMap<u64, (u64, bool)>,
}

/// Keeps the entries behind one. It lets go a flush after its drop: who they were kept for has told
/// the leader by then how far it is.
#[derive(Debug)]
pub(crate) struct Retention {
    held: RetainedEntries,
    ticket: u64,
}

impl RetainedEntries {
    pub(crate) fn behind(&self, index: u64) -> Retention {
        let mut holds = self.0.lock();
        holds.tickets += 1;
        let ticket = holds.tickets;
        holds.places.insert(ticket, (index, false));
        drop(holds);
        let held = self.clone();
        Retention { held, ticket }
    }

    /// Index of the last entry that nobody is held for. Once a flush.
    pub(crate) fn lowest(&self) -> Option<u64> {
        let places = &mut self.0.lock().places;
        let lowest = places.values().map(|(index, _)| *index).min();
        places.retain(|_, (_, released)| !*released);
        lowest
    }
}

impl Drop for Retention {
    /// Were it left out, the log would grow to its bound and no further.
    fn drop(&mut self) {
        if let Some((_, released)) = self.held.0.lock().places.get_mut(&self.ticket) {
            *released = true;
        }
    }
}

/// Decides after each flush how far the log may go.
#[derive(Debug)]
pub(crate) struct PurgeLine {
    /// Entries below the flushed one that always stay.
    keep: u64,
    /// For so many flushes entries stay that somebody needs.
    flushes: usize,
    /// Where the newest flushes were, oldest first.
    flushed: VecDeque<u64>,
}

impl PurgeLine {
    /// `begin`: where the log begins that is there already.
    pub(crate) fn new(keep: u64, flushes: usize, begin: u64) -> Self {
        Self {
            keep,
            flushes,
            flushed: VecDeque::from([begin]),
        }
    }

    /// All up to `index` is flushed, and nobody needs what is up to `needless`; with none, nobody
    /// needs anything. The last entry that may go.
    pub(crate) fn after(&mut self, index: u64, needless: Option<u64>) -> Option<u64> {
        self.flushed.push_back(index);
        while self.flushed.len() > self.flushes.saturating_add(1) {
            self.flushed.pop_front();
        }
        let bound = self.flushed.front().copied().unwrap_or(index);
        let usual = index.checked_sub(self.keep)?;
        Some(needless.map_or(usual, |needless| usual.min(needless.max(bound))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_stays_for_who_needs_it_and_not_for_ever() {
        let mut line = PurgeLine::new(10, 2, 0);
        assert_eq!(line.after(5, None), None);
        assert_eq!(line.after(100, None), Some(90));
        assert_eq!(line.after(200, Some(150)), Some(150));
        assert_eq!(line.after(300, Some(150)), Some(150));
        // Two flushes ago it was at 200.
        assert_eq!(line.after(400, Some(150)), Some(200));
        assert_eq!(line.after(500, Some(495)), Some(490));
        let mut line = PurgeLine::new(10, 0, 0);
        assert_eq!(line.after(100, Some(1)), Some(90));
    }

    #[test]
    fn a_place_is_held_until_the_flush_after_its_release() {
        let held = RetainedEntries::default();
        assert_eq!(held.lowest(), None);
        let (seven, five) = (held.behind(7), held.behind(5));
        assert_eq!(held.lowest(), Some(5));
        drop(five);
        assert_eq!(held.lowest(), Some(5));
        assert_eq!(held.lowest(), Some(7));
        drop(seven);
        assert_eq!(held.lowest(), Some(7));
        assert_eq!(held.lowest(), None);
    }
}
