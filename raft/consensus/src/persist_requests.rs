//! Requests from the state machine to the persister.

use tollbook_state::TreeHead;

/// A seal, and the index of the entry that produced it.
#[derive(Clone, Debug)]
pub(crate) struct PendingSeal {
    pub(crate) index: u64,
    pub(crate) sealed: TreeHead,
}

/// Requests are counters, so that none is lost and no queue is needed.
#[derive(Clone, Debug, Default)]
pub(crate) struct PersistRequests {
    pub(crate) flushes: u64,
    pub(crate) syncs: u64,
    pub(crate) seal: Option<PendingSeal>,
}

impl PersistRequests {
    pub(crate) fn add(&mut self, flush: bool, sync: bool, seal: Option<PendingSeal>) {
        self.flushes += u64::from(flush);
        self.syncs += u64::from(sync);
        if seal.is_some() {
            self.seal = seal;
        }
    }

    pub(crate) fn seal_index(&self) -> Option<u64> {
        self.seal.as_ref().map(|seal| seal.index)
    }
}
