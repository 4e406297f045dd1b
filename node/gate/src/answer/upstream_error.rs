//! Upstream failures after a request was sent, when the response cannot be forwarded. Each has a
//! message for the client and the process log, and a `cause` for the audit log.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use tollbook_state::command::Status;

use crate::units::{write_duration, write_size};

/// The status by which a server says that it takes no more for now.
const TOO_MANY: u16 = 429;
/// The key of the bound on all that progress can buy.
pub(crate) const CALL_MAX: &str = "deadlines.call_max";
/// Characters of a server's word that are shown.
const WORD_CHARS_MAX: usize = 40;

/// What happened. `Display` says it in one sentence, which begins with the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// The connection broke before the answer was whole.
    Cut,
    /// The answer is compressed, though only plain ones are asked for.
    Encoded {
        /// `Content-Encoding`.
        encoding: String,
    },
    /// The server, or its stream, ended without an answer.
    Ended,
    /// A status that says no, and no message that says why: a proxy's page, perhaps.
    Failed {
        /// HTTP status.
        status: u16,
        /// `Retry-After` in seconds, where there is one.
        retry_after_s: Option<u32>,
    },
    /// No answer in time.
    Late {
        /// What the deadline was.
        after: Duration,
        /// The key that sets it.
        setting: &'static str,
    },
    /// The server is elsewhere. Redirects are not followed: what was decided is one server.
    Moved {
        /// HTTP status.
        status: u16,
        /// The new address, safe to show.
        to: Option<String>,
        /// What people call the server here.
        name: String,
    },
    /// The session's id is longer than clients can carry.
    SessionId {
        /// The limit in bytes.
        limit: usize,
    },
    /// The answer is larger than may be held.
    TooLarge {
        /// The limit in bytes.
        limit: usize,
        /// How many were announced, or came.
        bytes: u64,
        /// The key that sets the limit.
        setting: &'static str,
    },
    /// An answer came that is no message, or none that can be read in one way.
    Unreadable {
        /// What it is.
        what: Cow<'static, str>,
    },
}

/// Whether the server has carried out what it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ran {
    /// It says that it has not.
    No,
    /// Nobody can say.
    Perhaps,
    /// It answered, so it has.
    Yes,
}

impl Trouble {
    /// Past the `call` deadline.
    pub(crate) fn late(after: Duration) -> Self {
        let setting = "deadlines.call";
        Self::Late { after, setting }
    }

    /// More than `limits.reply_bytes`.
    pub(crate) fn too_large(limit: usize, bytes: u64) -> Self {
        Self::TooLarge {
            limit,
            bytes,
            setting: "limits.reply_bytes",
        }
    }

    /// An answer that is something else.
    pub(crate) fn unreadable(what: impl Into<Cow<'static, str>>) -> Self {
        Self::Unreadable { what: what.into() }
    }

    /// Whether the request was carried out.
    pub(crate) fn ran(&self) -> Ran {
        match self {
            // RFC 9110, 15.4.8 and 15.4.9: the same request is to be sent elsewhere. With 303 it
            // was carried out, and the answer is elsewhere.
            Self::Moved {
                status: 307 | 308, ..
            } => Ran::No,
            // As the server says; it is no reason to give a quota back.
            Self::Failed {
                status: TOO_MANY, ..
            } => Ran::No,
            Self::Moved { status: 303, .. } | Self::SessionId { .. } | Self::TooLarge { .. } => {
                Ran::Yes
            }
            Self::Cut
            | Self::Encoded { .. }
            | Self::Ended
            | Self::Failed { .. }
            | Self::Late { .. }
            | Self::Moved { .. }
            | Self::Unreadable { .. } => Ran::Perhaps,
        }
    }

    /// How the call ended, for the book.
    pub(crate) fn status(&self) -> Status {
        match self {
            Self::Cut | Self::Ended => Status::UpstreamDown,
            Self::Late { .. } => Status::Timeout,
            Self::Moved { .. } if self.ran() == Ran::No => Status::NotSent,
            Self::Encoded { .. }
            | Self::Failed { .. }
            | Self::Moved { .. }
            | Self::SessionId { .. }
            | Self::TooLarge { .. }
            | Self::Unreadable { .. } => Status::RpcError,
        }
    }

    /// The word for the book.
    pub(crate) fn cause(&self) -> Cow<'static, str> {
        Cow::Borrowed(match self {
            Self::Cut => "reply_cut",
            Self::Encoded { .. } => "reply_compressed",
            Self::Ended => "no_reply",
            Self::Failed { status, .. } => return http(*status),
            Self::Late { setting, .. } => *setting,
            Self::Moved { .. } => "redirected",
            Self::SessionId { .. } => "session_id_too_large",
            Self::TooLarge { .. } => "reply_too_large",
            Self::Unreadable { .. } => "reply_unreadable",
        })
    }

    /// Bytes of the answer, as far as is known.
    pub(crate) fn bytes(&self) -> u64 {
        let Self::TooLarge { bytes, .. } = self else {
            return 0;
        };
        *bytes
    }

    /// The status that a client of 2026-07-28 is told: by one that says no it finds out that a
    /// server is older. Not one that invites to send the same again: the call may have run.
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

    /// The sentence for the client of a recorded call: what happened, and whether it ran.
    pub(crate) fn of_call(&self) -> String {
        let ran = match self.ran() {
            Ran::No => "the call did not run",
            Ran::Perhaps => "the call may have run; do not repeat it",
            Ran::Yes => "the call has run",
        };
        format!("{self}; {ran}")
    }
}

/// A server's word for something, such as a content type, as it can be shown anywhere.
pub(crate) fn word(text: &str) -> String {
    let plain = |c: &char| c.is_ascii_alphanumeric() || "/+-._".contains(*c);
    text.chars().filter(plain).take(WORD_CHARS_MAX).collect()
}

/// The word for a status that says no.
pub(crate) fn http(status: u16) -> Cow<'static, str> {
    Cow::Owned(format!("http_{status}"))
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the server ")?;
        match self {
            Self::Cut => f.write_str("closed the connection before its response was complete"),
            Self::Encoded { encoding } => write!(
                f,
                "responded with an encoding that the gateway did not request (`{encoding}`)"
            ),
            Self::Ended => f.write_str("ended without sending a response"),
            Self::Failed {
                status: status @ TOO_MANY,
                retry_after_s,
            } => {
                write!(f, "is rate limiting requests (status {status})")?;
                match retry_after_s {
                    Some(seconds) => write!(f, "; retry in {seconds} s"),
                    None => Ok(()),
                }
            }
            Self::Failed {
                status: status @ (404 | 405),
                ..
            } => write!(
                f,
                "has no MCP endpoint at its URL (status {status}); check the URL"
            ),
            Self::Failed { status, .. } => write!(
                f,
                "or a proxy in front of it responded with status {status} and no MCP message"
            ),
            Self::Late {
                after,
                setting: CALL_MAX,
            } => {
                let after = write_duration(*after);
                write!(
                    f,
                    "timed out: no response within {after} (`timeouts.call_max`)"
                )
            }
            Self::Late { after, .. } => {
                let after = write_duration(*after);
                write!(
                    f,
                    "timed out: no response or progress notification within {after} \
                     (`timeouts.call`)"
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
