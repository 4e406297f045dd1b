//! The causes of outcomes, and whether a call ran. The gateway and every reader of its audit log
//! ask [`Execution::of`], so that they cannot disagree.

use alloc::borrow::Cow;
use alloc::format;

use crate::record::{HOOK_CAUSE, NOT_REPORTED_CAUSE};

/// Declares each cause with its name, so that every cause that is written can be read.
macro_rules! causes {
    ($($(#[$doc:meta])* $variant:ident = $name:expr,)*) => {
        /// The `cause` of an outcome. Records store its name, which never changes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum OutcomeCause {
            /// The server, or a proxy in front of it, responded with this error status.
            Http(u16),
            $($(#[$doc])* $variant,)*
        }

        impl OutcomeCause {
            #[must_use]
            pub fn name(self) -> Cow<'static, str> {
                match self {
                    Self::Http(status) => format!("http_{status}").into(),
                    $(Self::$variant => $name.into(),)*
                }
            }

            /// `None` for a cause that this version does not know.
            #[must_use]
            pub fn parse(name: &str) -> Option<Self> {
                let status = name.strip_prefix("http_").and_then(|digits| digits.parse().ok());
                let mut known = [$(Self::$variant),*].into_iter().chain(status.map(Self::Http));
                known.find(|cause| cause.name() == name)
            }
        }
    };
}

causes! {
    AdmitTimeout = "deadlines.admit",
    CallMaxTimeout = "deadlines.call_max",
    CallTimeout = "deadlines.call",
    ClientNotReading = "client_takes_nothing",
    ConnectionLimit = "limits.upstream_connections",
    /// The server's definition is not usable.
    Definition = "definition",
    Hook = HOOK_CAUSE,
    Locked = "locked",
    NoConnection = "no_connection",
    NoCredential = "no_credential",
    NodeStart = "node_start",
    NoReply = "no_reply",
    /// The gateway could not open a session with the server.
    NoSession = "no_session",
    NoSigningKey = "no_signing_key",
    NoStream = "no_stream",
    NoToken = "no_token",
    NotReported = NOT_REPORTED_CAUSE,
    /// A limit on stdio processes was reached.
    ProcessLimit = "process_limit",
    Redirected = "redirected",
    ReplyCompressed = "reply_compressed",
    ReplyCut = "reply_cut",
    ReplyTooLarge = "reply_too_large",
    ReplyUnreadable = "reply_unreadable",
    SessionIdTooLarge = "session_id_too_large",
    /// The server responded with 404 for the call's session.
    SessionUnknown = "session_unknown",
    /// The leader closed the call after all of its timeouts.
    Settle = "settle",
    Shutdown = "shutdown",
    /// The process or session that had served the caller was lost.
    StateLost = "state_lost",
    /// A stdio server could not be started, or took no input.
    Stdio = "program",
    Task = "task",
    WaitEnded = "wait_ended",
}

impl OutcomeCause {
    fn proves_not_run(self, status: &str) -> bool {
        match self {
            Self::AdmitTimeout
            | Self::ConnectionLimit
            | Self::Definition
            | Self::NoConnection
            | Self::NoCredential
            | Self::NoSession
            | Self::NoSigningKey
            | Self::NoStream
            | Self::NoToken
            | Self::ProcessLimit
            | Self::StateLost
            | Self::Stdio
            | Self::WaitEnded => matches!(status, "not_sent" | "upstream_down"),
            // These can also end a call that was sent.
            Self::Locked | Self::Redirected | Self::Shutdown => status == "not_sent",
            // The server refused the handshake that the call needed.
            Self::Http(_) if status == "not_sent" => true,
            // The server turned the request away. A 403 or 429 may come from a service that its
            // tool has called, after the tool has partly run.
            Self::Http(401 | 407) | Self::SessionUnknown => status == "rpc_error",
            Self::CallMaxTimeout
            | Self::CallTimeout
            | Self::ClientNotReading
            | Self::Hook
            | Self::Http(_)
            | Self::NodeStart
            | Self::NoReply
            | Self::NotReported
            | Self::ReplyCompressed
            | Self::ReplyCut
            | Self::ReplyTooLarge
            | Self::ReplyUnreadable
            | Self::SessionIdTooLarge
            | Self::Settle
            | Self::Task => false,
        }
    }
}

/// Whether an allowed call ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Execution {
    /// The server responded to the call, with a result or an error.
    Ran,
    DidNotRun,
    MayHaveRun,
}

impl Execution {
    pub const NAMES: [&str; 3] =
        [Self::Ran.name(), Self::DidNotRun.name(), Self::MayHaveRun.name()];

    /// Takes the `status` and the `cause` of an outcome as its record has them. With one that this
    /// version does not know, the answer is never [`Self::DidNotRun`].
    #[must_use]
    pub fn of(status: &str, cause: Option<&str>) -> Self {
        match (status, cause.map(OutcomeCause::parse)) {
            ("ok" | "tool_error", _) | ("rpc_error", None | Some(Some(OutcomeCause::Task))) => {
                Self::Ran
            }
            ("not_sent", None) => Self::DidNotRun,
            (_, Some(Some(cause))) if cause.proves_not_run(status) => Self::DidNotRun,
            _ => Self::MayHaveRun,
        }
    }

    /// The value in filters, JSON and CSV.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ran => "ran",
            Self::DidNotRun => "did_not_run",
            Self::MayHaveRun => "may_have_run",
        }
    }

    /// Completes "the call …".
    #[must_use]
    pub const fn words(self) -> &'static str {
        match self {
            Self::Ran => "ran",
            Self::DidNotRun => "did not run",
            Self::MayHaveRun => "may have run",
        }
    }
}

/// Whether a call gets its approval back, and loses its marks.
#[must_use]
pub fn frees_approval_and_marks(status: &str, cause: Option<&str>) -> bool {
    Execution::of(status, cause) == Execution::DidNotRun
}

#[cfg(test)]
mod tests {
    use super::Execution::{DidNotRun, MayHaveRun, Ran};
    use super::*;

    #[test]
    fn only_a_known_cause_with_its_own_status_proves_that_a_call_did_not_run() {
        for (status, cause, expected) in [
            ("ok", None, Ran),
            ("tool_error", Some("hook"), Ran),
            ("rpc_error", None, Ran),
            ("rpc_error", Some("task"), Ran),
            ("not_sent", None, DidNotRun),
            ("not_sent", Some("locked"), DidNotRun),
            ("not_sent", Some("process_limit"), DidNotRun),
            ("not_sent", Some("state_lost"), DidNotRun),
            ("upstream_down", Some("no_session"), DidNotRun),
            ("not_sent", Some("http_403"), DidNotRun),
            ("rpc_error", Some("http_401"), DidNotRun),
            ("rpc_error", Some("session_unknown"), DidNotRun),
            ("rpc_error", Some("http_403"), MayHaveRun),
            ("rpc_error", Some("http_404"), MayHaveRun),
            ("rpc_error", Some("http_429"), MayHaveRun),
            ("rpc_error", Some("http_0401"), MayHaveRun),
            ("rpc_error", Some("redirected"), MayHaveRun),
            ("cancelled", Some("locked"), MayHaveRun),
            ("detached", Some("task"), MayHaveRun),
            ("upstream_down", None, MayHaveRun),
            ("upstream_down", Some("no_reply"), MayHaveRun),
            ("upstream_down", Some("newer"), MayHaveRun),
            ("not_sent", Some("newer"), MayHaveRun),
            ("newer", Some("no_connection"), MayHaveRun),
        ] {
            assert_eq!(Execution::of(status, cause), expected, "{status} {cause:?}");
            assert_eq!(frees_approval_and_marks(status, cause), expected == DidNotRun);
        }
    }
}
