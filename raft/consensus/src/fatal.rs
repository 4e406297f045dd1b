//! Fatal errors. After a failed write or sync the disk's content is unknown, so nothing is retried:
//! the first failure is reported to the node, which stops, and all later writes are rejected.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use tollbook_storage::EngineError;

use crate::codec::StoredBytesError;
use crate::types::NodeId;

/// Why this node has stopped writing.
#[derive(Debug, thiserror::Error)]
pub enum FatalFailure {
    /// A bug occurred while applying an entry, so the in-memory state cannot be trusted.
    #[error("cannot apply Raft entry {index}")]
    Apply { index: u64 },
    #[error("the consensus core stopped unexpectedly")]
    Core,
    /// Storage failed, or its content conflicts with a write.
    #[error("storage failed")]
    Engine(#[from] EngineError),
    #[error(
        "this node lacks Raft entry {index}, which it has acknowledged to node {leader}: its disk \
         was rolled back"
    )]
    LostEntries { leader: NodeId, index: u64 },
    /// An entry comes from a newer version of Tollbook. Other nodes have applied what this node
    /// would skip.
    #[error("Raft entry {index} needs a newer version of Tollbook")]
    Newer { index: u64 },
    /// A peer has seen a later start of this data directory.
    #[error(
        "node {by} has seen a later start of this data directory: the disk was rolled back, or is \
         a copy"
    )]
    RolledBack {
        /// The peer.
        by: NodeId,
    },
    /// This node's audit log or signatures differ from what the cluster has committed.
    #[error("this node's history has diverged from the cluster's: {reason}")]
    Rewound { reason: String },
    /// Stored data is damaged or cannot be decoded.
    #[error("cannot read stored data: {reason}")]
    Stored { reason: &'static str },
    /// A thread exited because of a bug.
    #[error("thread `{name}` exited unexpectedly")]
    Thread { name: &'static str },
}

impl FatalFailure {
    /// Whether the data directory is an earlier copy of itself, and must not be started again.
    #[must_use]
    pub const fn is_rollback(&self) -> bool {
        matches!(self, Self::LostEntries { .. } | Self::RolledBack { .. })
    }
}

impl From<StoredBytesError> for FatalFailure {
    fn from(error: StoredBytesError) -> Self {
        let reason = match error {
            StoredBytesError::Damaged => "the checksum is wrong",
            StoredBytesError::Malformed => "the format is invalid",
            StoredBytesError::Version { .. } => "it was written by a newer version",
            StoredBytesError::WrongPlace { .. } => "an entry is stored at the wrong index",
        };
        Self::Stored { reason }
    }
}

/// Called once, with the first failure. It should terminate the process.
pub(crate) type FailureHook = Arc<dyn Fn(&FatalFailure) + Send + Sync>;

/// Records the first fatal failure. Shared by all components that write.
#[derive(Clone)]
pub(crate) struct Fatal {
    state: Arc<Mutex<FatalState>>,
    hook: FailureHook,
}

#[derive(Debug)]
enum FatalState {
    /// Not serving yet: a failure is returned from startup instead of calling the hook.
    Starting(Option<FatalFailure>),
    Serving,
    Failed,
}

impl std::fmt::Debug for Fatal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Fatal").field("state", &self.state).finish_non_exhaustive()
    }
}

impl Fatal {
    pub(crate) fn new(hook: FailureHook) -> Self {
        Self { state: Arc::new(Mutex::new(FatalState::Starting(None))), hook }
    }

    /// Records the failure, and returns an error that makes openraft stop.
    pub(crate) fn fail(&self, failure: impl Into<FatalFailure>) -> io::Error {
        let failure = failure.into();
        tracing::error!(
            error = &failure as &dyn std::error::Error,
            "this node has failed and has stopped writing"
        );
        let mut state = self.state.lock();
        match &mut *state {
            FatalState::Starting(first) => {
                first.get_or_insert(failure);
            }
            FatalState::Serving => {
                *state = FatalState::Failed;
                drop(state);
                (self.hook)(&failure);
            }
            FatalState::Failed => {}
        }
        io::Error::other("storage failed")
    }

    /// Fails if a failure has been recorded.
    pub(crate) fn check(&self) -> io::Result<()> {
        let state = self.state.lock();
        match &*state {
            FatalState::Starting(None) | FatalState::Serving => Ok(()),
            FatalState::Starting(Some(_)) | FatalState::Failed => {
                Err(io::Error::other("storage failed earlier"))
            }
        }
    }

    /// Aborts startup and rejects further writes. Returns the recorded failure, if any.
    pub(crate) fn refuse(&self) -> Option<FatalFailure> {
        let mut state = self.state.lock();
        match std::mem::replace(&mut *state, FatalState::Failed) {
            FatalState::Starting(first) => first,
            FatalState::Serving | FatalState::Failed => None,
        }
    }

    /// Ends startup: later failures go to the hook. Fails if a failure was already recorded.
    pub(crate) fn serve(&self) -> Result<(), FatalFailure> {
        let mut state = self.state.lock();
        if let FatalState::Starting(Some(_)) = &*state
            && let FatalState::Starting(Some(failure)) =
                std::mem::replace(&mut *state, FatalState::Failed)
        {
            return Err(failure);
        }
        *state = FatalState::Serving;
        Ok(())
    }
}
