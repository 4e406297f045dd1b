//! The audit log's size and Merkle root at each recent `seal` record. Only these can be signed.

use std::collections::VecDeque;

use tollbook_audit::note::Checkpoint;

use super::Root;
use crate::limits::SEALS_REMEMBERED_LIMIT;

/// How a tree size relates to the remembered seals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SealPosition {
    /// The audit log has not reached this size, or its seal may not be signed yet.
    Ahead,
    /// Sealed here, with this root.
    Sealed(Root),
    /// Below the newest and not remembered.
    Gone,
}

/// The most recent seals, in order of size.
#[derive(Debug, Default)]
pub(super) struct Seals(VecDeque<Checkpoint>);

impl Seals {
    /// Remembers a size above the newest. Older sizes, which a replay publishes again, are not
    /// added. Fails with the earlier root if this size had a different one, which means that the
    /// audit log has changed.
    pub(super) fn add(&mut self, checkpoint: Checkpoint) -> Result<(), Root> {
        match self.place(checkpoint.size) {
            SealPosition::Ahead => {}
            SealPosition::Sealed(root) if root != checkpoint.root => return Err(root),
            SealPosition::Sealed(_) | SealPosition::Gone => return Ok(()),
        }
        if self.0.len() == SEALS_REMEMBERED_LIMIT {
            self.0.pop_front();
        }
        self.0.push_back(checkpoint);
        Ok(())
    }

    pub(super) fn newest(&self) -> Option<&Checkpoint> {
        self.0.back()
    }

    pub(super) fn place(&self, size: u64) -> SealPosition {
        if self.newest().is_none_or(|newest| newest.size < size) {
            return SealPosition::Ahead;
        }
        let found = self.0.iter().find(|checkpoint| checkpoint.size == size);
        found.map_or(SealPosition::Gone, |checkpoint| SealPosition::Sealed(checkpoint.root))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checkpoint(size: u64, root: u8) -> Checkpoint {
        Checkpoint { origin: "o".to_owned(), size, root: [root; 32] }
    }

    #[test]
    fn sizes_are_ahead_sealed_or_gone() {
        let mut seals = Seals::default();
        assert_eq!(seals.place(0), SealPosition::Ahead);
        assert_eq!(seals.add(checkpoint(5, 1)), Ok(()));
        assert_eq!(seals.add(checkpoint(9, 2)), Ok(()));
        assert_eq!(seals.place(4), SealPosition::Gone);
        assert_eq!(seals.place(5), SealPosition::Sealed([1; 32]));
        assert_eq!(seals.place(6), SealPosition::Gone);
        assert_eq!(seals.place(10), SealPosition::Ahead);
        // A replay.
        assert_eq!(seals.add(checkpoint(5, 1)), Ok(()));
        assert_eq!(seals.add(checkpoint(7, 1)), Ok(()));
        assert_eq!(seals.newest(), Some(&checkpoint(9, 2)));
        assert_eq!(seals.add(checkpoint(5, 3)), Err([1; 32]));
    }

    #[test]
    fn the_number_of_remembered_seals_is_limited() {
        let mut seals = Seals::default();
        let limit = u64::try_from(SEALS_REMEMBERED_LIMIT).unwrap();
        for size in 1..=limit + 1 {
            assert_eq!(seals.add(checkpoint(size, 1)), Ok(()));
        }
        assert_eq!(seals.place(1), SealPosition::Gone);
        assert_eq!(seals.place(2), SealPosition::Sealed([1; 32]));
        assert_eq!(seals.0.len(), SEALS_REMEMBERED_LIMIT);
    }
}
