//! What a client is told when its server's process cannot take a request.

use tollbook_audit::execution::OutcomeCause;
use tollbook_upstream::stdio::{ProcessLimit, StdioFailure};

/// Nothing was sent. The node's paths and the server's stderr are only for administrators.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StdioRefusal {
    #[error("it has no room, and nothing was sent to it: {0}")]
    Full(ProcessLimit),
    #[error(
        "it was restarted and has lost its state; nothing was sent to it; repeat the calls that \
         selected a database, page or directory, and then this one"
    )]
    StateLost,
    #[error("its process has just ended; nothing was sent to it, so try again")]
    Ended,
    #[error(
        "it exits when it is started; nothing was sent to it; try again in {seconds} s; an \
         administrator can see the reason in the server's last exit"
    )]
    Paused { seconds: u64 },
    #[error("it cannot be reached; nothing was sent to it")]
    NotStarted,
}

impl StdioRefusal {
    pub(crate) const fn cause(self) -> OutcomeCause {
        match self {
            Self::Full(_) => OutcomeCause::ProcessLimit,
            Self::StateLost => OutcomeCause::StateLost,
            Self::Ended => OutcomeCause::NoSession,
            Self::Paused { .. } | Self::NotStarted => OutcomeCause::Stdio,
        }
    }
}

impl From<&StdioFailure> for StdioRefusal {
    fn from(failure: &StdioFailure) -> Self {
        match failure {
            StdioFailure::Full(limit) => Self::Full(*limit),
            StdioFailure::StateLost => Self::StateLost,
            StdioFailure::Ended => Self::Ended,
            StdioFailure::Fails { left, .. } => Self::Paused { seconds: left.as_secs() + 1 },
            StdioFailure::Credential(_)
            | StdioFailure::Off
            | StdioFailure::Start(_)
            | StdioFailure::Strict { .. }
            | StdioFailure::Unconfined => Self::NotStarted,
        }
    }
}
