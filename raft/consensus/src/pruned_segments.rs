//! Deletes a running node's old audit log segments once the cluster has pruned them.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Weak};

use tollbook_storage::{Engine, EngineError};

use crate::fatal::Fatal;

type Action = Arc<dyn Fn(u64) -> io::Result<()> + Send + Sync>;

/// A handle for deleting pruned segments. Deleting blocks, and fails once the node has stopped.
#[derive(Clone)]
pub struct SegmentPruner {
    settle: Action,
    forget: Action,
    engine: Weak<dyn Engine>,
}

impl fmt::Debug for SegmentPruner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OldSegments").finish_non_exhaustive()
    }
}

impl SegmentPruner {
    pub(crate) fn new<E: Engine>(engine: &Arc<E>, fatal: &Fatal) -> Self {
        let action = |act: fn(&E, u64) -> Result<(), EngineError>| -> Action {
            // Weak, so that the engine is released when the node stops, even if this handle
            // remains.
            let engine = Arc::downgrade(engine);
            let fatal = fatal.clone();
            Arc::new(move |before| {
                let engine = engine.upgrade().ok_or(ErrorKind::NotConnected)?;
                fatal.check()?;
                act(&engine, before).map_err(|error| fatal.fail(error))
            })
        };
        Self {
            // Sync the Raft log first: a durable state must not be ahead of it.
            settle: action(|engine, _| engine.sync().and_then(|()| engine.flush()).map(drop)),
            forget: action(|engine, before| engine.forget(before)),
            engine: Arc::<E>::downgrade(engine),
        }
    }

    /// The record from which this node's segments have no gap. `None` once the node has stopped.
    #[must_use]
    pub fn held_from(&self) -> Option<u64> {
        let gaps = self.engine.upgrade()?.missing();
        Some(gaps.last().map_or(0, |gap| gap.until.records))
    }

    /// Makes the current state durable, so that no replay rewrites the frames that it covers.
    pub fn settle(&self) -> io::Result<()> {
        (self.settle)(0)
    }

    /// Deletes the segments below `before`, which must be a segment boundary. Call
    /// [`SegmentPruner::settle`] first, so that no replay needs them.
    pub fn forget(&self, before: u64) -> io::Result<()> {
        (self.forget)(before)
    }
}
