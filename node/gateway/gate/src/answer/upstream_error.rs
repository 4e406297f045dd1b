//! Upstream failures after a request was sent, when the response cannot be forwarded. Each has a
//! message for the client and the process log, and a `cause` for the audit log.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use tollbook_audit::execution::{Execution, OutcomeCause};
use tollbook_base::units::{write_duration, write_size};
use tollbook_state::command::Status;

/// HTTP 429, Too Many Requests.
const TOO_MANY: u16 = 429;
/// The most characters of a server-supplied value that are shown.
const WORD_CHARS_MAX: usize = 40;

/// An upstream failure. `Display` describes it in one sentence that begins with "the server".
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum UpstreamFailure {
    /// The connection broke before the response was complete.
    Cut,
    /// The response is compressed, although the gateway asks only for uncompressed ones.
    Encoded {
        /// `Content-Encoding`.
        encoding: String,
    },
    /// The server, or its stream, ended without a response.
    Ended,
    /// An error status without a JSON-RPC message, such as a proxy's error page.
    Failed {
        status: u16,
        /// `Retry-After` in seconds, if present.
        retry_after_s: Option<u32>,
    },
    /// A 403 for a call, which may come from a tool that has partly run. A client would take that
    /// status for a fault of its own token, so it is not passed on.
    Forbidden,
    /// No response arrived in time.
    Late {
        /// The timeout that expired.
        after: Duration,
        /// Which timeout that is.
        cause: OutcomeCause,
    },
    /// A redirect. It is not followed, because the policy allowed the call for this server only.
    Moved {
        status: u16,
        /// The new address, safe to show.
        to: Option<String>,
        /// The server's name in the gateway.
        name: String,
    },
    /// The session ID is too long to pass to clients.
    SessionId {
        /// The limit in bytes.
        limit: usize,
    },
    /// The response is too large to buffer.
    TooLarge {
        /// The limit in bytes.
        limit: usize,
        /// The bytes that were announced or received.
        bytes: u64,
        /// The name of the setting for the limit.
        setting: &'static str,
    },
    /// The response is not a message, or has more than one interpretation.
    Unreadable {
        /// A description of what was received.
        what: Cow<'static, str>,
    },
}

impl UpstreamFailure {
    /// The `call` timeout expired.
    pub(crate) fn late(after: Duration) -> Self {
        Self::Late { after, cause: OutcomeCause::CallTimeout }
    }

    /// The response exceeds `limits.reply_bytes`.
    pub(crate) fn too_large(limit: usize, bytes: u64) -> Self {
        Self::TooLarge { limit, bytes, setting: "limits.reply_bytes" }
    }

    /// The response is not the expected message. `what` describes it.
    pub(crate) fn unreadable(what: impl Into<Cow<'static, str>>) -> Self {
        Self::Unreadable { what: what.into() }
    }

    /// Whether the server ran the request.
    pub(crate) fn execution(&self) -> Execution {
        Execution::of(self.status().name(), Some(&self.cause().name()))
    }

    /// The outcome's status in the audit log.
    pub(crate) fn status(&self) -> Status {
        match self {
            Self::Cut | Self::Ended => Status::UpstreamDown,
            Self::Late { .. } => Status::Timeout,
            // RFC 9110, 15.4.8 and 15.4.9: the same request is to be sent elsewhere.
            Self::Moved { status: 307 | 308, .. } => Status::NotSent,
            Self::Encoded { .. }
            | Self::Failed { .. }
            | Self::Forbidden
            | Self::Moved { .. }
            | Self::SessionId { .. }
            | Self::TooLarge { .. }
            | Self::Unreadable { .. } => Status::RpcError,
        }
    }

    /// The outcome's `cause` in the audit log.
    pub(crate) fn cause(&self) -> OutcomeCause {
        match self {
            Self::Cut => OutcomeCause::ReplyCut,
            Self::Encoded { .. } => OutcomeCause::ReplyCompressed,
            Self::Ended => OutcomeCause::NoReply,
            Self::Failed { status, .. } => OutcomeCause::Http(*status),
            Self::Forbidden => OutcomeCause::Http(403),
            Self::Late { cause, .. } => *cause,
            Self::Moved { .. } => OutcomeCause::Redirected,
            Self::SessionId { .. } => OutcomeCause::SessionIdTooLarge,
            Self::TooLarge { .. } => OutcomeCause::ReplyTooLarge,
            Self::Unreadable { .. } => OutcomeCause::ReplyUnreadable,
        }
    }

    /// The size of the response, as far as it is known.
    pub(crate) fn bytes(&self) -> u64 {
        let Self::TooLarge { bytes, .. } = self else {
            return 0;
        };
        *bytes
    }

    /// The status to pass to a 2026-07-28 client, which detects an older server by a 4xx status.
    /// Never a 5xx status, which invites a retry, because the call may have run.
    pub(crate) fn shown_status(&self) -> Option<u16> {
        let Self::Failed { status, .. } = self else {
            return None;
        };
        Some(*status).filter(|status| *status < 500)
    }

    /// `Retry-After` in seconds, if the server names a time.
    pub(crate) fn retry_after_s(&self) -> Option<u32> {
        let Self::Failed { retry_after_s, .. } = self else {
            return None;
        };
        *retry_after_s
    }

    /// The message for the client of a recorded call: what happened, and whether the call ran.
    pub(crate) fn of_call(&self) -> String {
        let execution = self.execution();
        let advice = if execution == Execution::DidNotRun {
            ""
        } else if matches!(self, Self::Failed { status: TOO_MANY, .. }) {
            "; check its effect before you repeat it"
        } else {
            "; do not repeat it"
        };
        format!("{self}; the call {}{advice}", execution.words())
    }
}

/// Sanitizes a server-supplied value, such as a content type, so that it is safe to show anywhere.
pub(crate) fn word(text: &str) -> String {
    let plain = |c: &char| c.is_ascii_alphanumeric() || "/+-._".contains(*c);
    text.chars().filter(plain).take(WORD_CHARS_MAX).collect()
}

impl fmt::Display for UpstreamFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the server ")?;
        match self {
            Self::Cut => f.write_str("closed the connection before its response was complete"),
            Self::Encoded { encoding } => write!(
                f,
                "responded with an encoding that the gateway did not request (`{encoding}`)"
            ),
            Self::Ended => f.write_str("ended without sending a response"),
            Self::Failed { status: status @ TOO_MANY, retry_after_s } => {
                write!(f, "is rate limiting requests (status {status})")?;
                match retry_after_s {
                    Some(seconds) => write!(f, " and asks to wait {seconds} s"),
                    None => Ok(()),
                }
            }
            Self::Failed { status: status @ (404 | 405), .. } => {
                write!(f, "has no MCP endpoint at its URL (status {status}); check the URL")
            }
            Self::Failed { status, .. } => write!(
                f,
                "or a proxy in front of it responded with status {status} and no MCP message"
            ),
            Self::Forbidden => f.write_str(
                "rejected the gateway's request (status 403); contact the gateway's operator",
            ),
            Self::Late { after, cause: OutcomeCause::CallMaxTimeout } => {
                let after = write_duration(*after);
                write!(f, "timed out: no response within {after} (`timeouts.call_max`)")
            }
            Self::Late { after, .. } => {
                let after = write_duration(*after);
                write!(
                    f,
                    "timed out: no response or progress notification within {after} \
                     (the server's `--timeout`, or else `timeouts.call`)"
                )
            }
            Self::Moved { status, to, name } => match to {
                Some(to) => write!(
                    f,
                    "redirects to `{to}` (status {status}); update its URL: `tollbook server set \
                     {name} --url {to}`"
                ),
                None => write!(f, "redirects without a valid location (status {status})"),
            },
            Self::SessionId { limit } => {
                write!(f, "started a session with an ID longer than {limit} bytes")
            }
            Self::TooLarge { limit, setting, .. } => {
                let limit = write_size(u64::try_from(*limit).unwrap_or(u64::MAX));
                let unit = limit.find(|c: char| !c.is_ascii_digit());
                let (number, unit) = limit.split_at(unit.unwrap_or(limit.len()));
                write!(f, "responded with more than {number} {unit} (`{setting}`)")
            }
            Self::Unreadable { what } => write!(f, "responded with {what}"),
        }
    }
}
