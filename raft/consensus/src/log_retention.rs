//! Tracks how much of the Raft log must be retained for peers that are catching up from it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;

/// The Raft log positions from which peers will request entries. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetainedEntries(Arc<Mutex<RetentionTable>>);

#[derive(Debug, Default)]
struct RetentionTable {
    tickets: u64,
    /// By ticket: the index of the last entry that may be purged, and whether the hold is released.
    places: BTreeMap<u64, (u64, bool)>,
}

/// Retains the entries after an index. The hold ends one flush after the drop; by then the peer has
/// reported its position to the leader.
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

    /// The last entry that no hold needs. Also removes released holds, so call it once per flush.
    pub(crate) fn lowest(&self) -> Option<u64> {
        let places = &mut self.0.lock().places;
        let lowest = places.values().map(|(index, _)| *index).min();
        places.retain(|_, (_, released)| !*released);
        lowest
    }
}

impl Drop for Retention {
    /// If this never ran, the Raft log would still grow only up to its retention limit.
    fn drop(&mut self) {
        if let Some((_, released)) = self.held.0.lock().places.get_mut(&self.ticket) {
            *released = true;
        }
    }
}

/// Decides after each flush how far the Raft log may be purged.
#[derive(Debug)]
pub(crate) struct PurgePlanner {
    /// Entries below the flushed one that are always retained.
    keep: u64,
    /// For how many flushes the entries that a peer needs are retained.
    flushes: usize,
    /// The indexes of the most recent flushes, oldest first.
    flushed: VecDeque<u64>,
}

impl PurgePlanner {
    /// `begin` is the first index of the existing Raft log.
    pub(crate) fn new(keep: u64, flushes: usize, begin: u64) -> Self {
        Self { keep, flushes, flushed: VecDeque::from([begin]) }
    }

    /// Returns the last entry that may be purged after a flush up to `index`. No peer needs the
    /// entries up to `needless`; `None` means that no peer needs any.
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
    fn entries_that_a_peer_needs_are_retained_for_a_limited_number_of_flushes() {
        let mut line = PurgePlanner::new(10, 2, 0);
        assert_eq!(line.after(5, None), None);
        assert_eq!(line.after(100, None), Some(90));
        assert_eq!(line.after(200, Some(150)), Some(150));
        assert_eq!(line.after(300, Some(150)), Some(150));
        // The flush before the last two was at 200.
        assert_eq!(line.after(400, Some(150)), Some(200));
        assert_eq!(line.after(500, Some(495)), Some(490));
        let mut line = PurgePlanner::new(10, 0, 0);
        assert_eq!(line.after(100, Some(1)), Some(90));
    }

    #[test]
    fn a_place_is_held_until_the_flush_after_its_release() {
        let held = RetainedEntries::default();
        assert_eq!(held.lowest(), None);
        let seven = held.behind(7);
        let five = held.behind(5);
        assert_eq!(held.lowest(), Some(5));
        drop(five);
        assert_eq!(held.lowest(), Some(5));
        assert_eq!(held.lowest(), Some(7));
        drop(seven);
        assert_eq!(held.lowest(), Some(7));
        assert_eq!(held.lowest(), None);
    }
}
