//! Fatal errors. After a failed write or sync the disk's content is unknown, so nothing is retried:
//! the first failure is reported to the node, which stops, and all later writes are rejected.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use tollbook_storage::EngineError;

use crate::codec::StoredBytesError;
use crate::types::NodeId;

/// Why this node can write no more.
#[derive(Debug, thiserror::Error)]
pub enum FatalFailure {
    /// A bug of ours struck while an entry was applied: the state in memory is not to be trusted.
    #[error("cannot apply Raft entry {index}")]
    Apply {
        /// Its index.
        index: u64,
    },
    /// The consensus core ended unasked.
    #[error("the consensus core stopped unexpectedly")]
    Core,
    /// The storage failed, or contradicts what is written to it.
    #[error("storage failed")]
    Engine(#[from] EngineError),
    /// An entry was made by a newer version of the program: others have applied what this one
    /// would skip.
    #[error("Raft entry {index} needs a newer version of Tollbook")]
    Newer {
        /// Its index.
        index: u64,
    },
    /// A peer has seen a later start of this directory.
    #[error(
        "node {by} has seen a later start of this data directory: the disk was rolled back, or is \
         a copy"
    )]
    RolledBack {
        /// The peer.
        by: NodeId,
    },
    /// What the cluster has committed is not what this node has in its book, or has signed.
    #[error("this node's history has diverged from the cluster's: {reason}")]
    Rewound {
        /// What differs.
        reason: String,
    },
    /// Stored bytes are not what was written.
    #[error("cannot read stored data: {reason}")]
    Stored {
        /// What is wrong with them.
        reason: &'static str,
    },
    /// A bug of ours ended a thread.
    #[error("thread `{name}` exited unexpectedly")]
    Thread {
        /// Its name.
        name: &'static str,
    },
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

/// Told of the failure, once. It is meant to end the process.
pub(crate) type FailureHook = Arc<dyn Fn(&FatalFailure) + Send + Sync>;

/// Shared by all that write.
#[derive(Clone)]
pub(crate) struct Fatal {
    state: Arc<Mutex<FatalState>>,
    hook: FailureHook,
}

#[derive(Debug)]
enum FatalState {
    /// Not serving yet: who starts the node learns of it instead.
    Starting(Option<FatalFailure>),
    Serving,
    Failed,
}

impl std::fmt::Debug for Fatal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Fatal")
            .field("state", &self.state)
            .finish_non_exhaustive()
    }
}

impl Fatal {
    pub(crate) fn new(hook: FailureHook) -> Self {
        Self {
            state: Arc::new(Mutex::new(FatalState::Starting(None))),
            hook,
        }
    }

    /// Notes the failure, and makes of it what openraft stops for.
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

    /// Refuses when something failed before.
    pub(crate) fn check(&self) -> io::Result<()> {
        let state = self.state.lock();
        match &*state {
            FatalState::Starting(None) | FatalState::Serving => Ok(()),
            FatalState::Starting(Some(_)) | FatalState::Failed => {
                Err(io::Error::other("storage failed earlier"))
            }
        }
    }

    /// The node does not start, and writes no more. Gives the failure that caused it, if one did.
    pub(crate) fn refuse(&self) -> Option<FatalFailure> {
        let mut state = self.state.lock();
        match std::mem::replace(&mut *state, FatalState::Failed) {
            FatalState::Starting(first) => first,
            FatalState::Serving | FatalState::Failed => None,
        }
    }

    /// From here on a failure goes to the hook. Refused when one came before.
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
