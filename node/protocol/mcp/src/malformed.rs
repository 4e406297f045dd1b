//! Errors for a body that is not exactly one unambiguous MCP message.

use thiserror::Error;

use tollbook_policy::json::{Kind, ParseErrorKind, ProfileErrorKind};

use crate::id::Id;
use crate::peek_id::RequestIdScanner;

/// JSON-RPC: the body is not JSON.
pub const PARSE_ERROR: i32 = -32_700;
/// JSON-RPC: the body is JSON, but not a request that can be read in exactly one way.
pub const INVALID_REQUEST: i32 = -32_600;

/// A rejected body, with the id for the error response if there is one.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{malformed}")]
pub struct RejectedBody {
    pub malformed: Malformed,
    /// The request's own id, if that much could be read.
    pub id: Option<Id>,
    /// Whether the sender waits for a response. False for notifications and responses.
    pub waits: bool,
}

impl RejectedBody {
    /// Builds the rejection, recovering the id from `body` if possible.
    pub(crate) fn of(body: &[u8], malformed: Malformed) -> Self {
        let glimpse = RequestIdScanner::of(body);
        Self { malformed, id: glimpse.id(), waits: glimpse.waits() }
    }
}

impl From<Malformed> for RejectedBody {
    fn from(malformed: Malformed) -> Self {
        Self { malformed, id: None, waits: true }
    }
}

/// What is wrong with a body, and where.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{kind} (at byte {at})")]
pub struct Malformed {
    /// Byte offset in the body.
    pub at: usize,
    pub kind: MalformedKind,
}

impl Malformed {
    /// The HTTP status of the error response.
    pub fn status(&self) -> u16 {
        if self.kind.exceeds_size() { 413 } else { 400 }
    }

    /// The JSON-RPC code of the error response.
    pub fn code(&self) -> i32 {
        match self.kind {
            MalformedKind::NotUtf8 | MalformedKind::Syntax(_) => PARSE_ERROR,
            MalformedKind::ArgumentsKind(_)
            | MalformedKind::Batch
            | MalformedKind::BodyTooLarge { .. }
            | MalformedKind::Disagreement
            | MalformedKind::IdKind
            | MalformedKind::IdTooLong { .. }
            | MalformedKind::JsonRpcVersion
            | MalformedKind::MessageKind(_)
            | MalformedKind::MetaKind(_)
            | MalformedKind::MethodKind
            | MalformedKind::MethodTooLong { .. }
            | MalformedKind::MistakableKey(_)
            | MalformedKind::MixedMessage
            | MalformedKind::NameTooLong { .. }
            | MalformedKind::NotificationWithId
            | MalformedKind::ParamsKind(_)
            | MalformedKind::Profile(_)
            | MalformedKind::RequestWithoutId
            | MalformedKind::ResponseShape
            | MalformedKind::ToolName => INVALID_REQUEST,
        }
    }
}

/// See [`Malformed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum MalformedKind {
    /// A tool call's `arguments` is present but is not an object.
    #[error("`arguments` must be an object, not {}", .0.name())]
    ArgumentsKind(Kind),
    /// An array where a single message is required.
    #[error("a batch is not accepted here; send each message separately")]
    Batch,
    /// The body exceeds the limit on bytes.
    #[error("the body is larger than {limit} bytes")]
    BodyTooLarge { limit: usize },
    /// Two parsers read the text differently.
    #[error("the JSON is ambiguous: parsers read it differently")]
    Disagreement,
    /// The id is neither a string nor an integer.
    #[error("`id` must be a string or a whole number without fraction or exponent")]
    IdKind,
    /// The id exceeds its limit.
    #[error("`id` is longer than {limit} bytes")]
    IdTooLong { limit: usize },
    /// `jsonrpc` is absent or is not the string `2.0`.
    #[error("`jsonrpc` must be the string \"2.0\"")]
    JsonRpcVersion,
    /// The document is not an object.
    #[error("a message must be an object, not {}", .0.name())]
    MessageKind(Kind),
    /// `_meta` is present but is not an object.
    #[error("`_meta` must be an object, not {}", .0.name())]
    MetaKind(Kind),
    /// `method` is empty or is not a string.
    #[error("`method` must be a non-empty string")]
    MethodKind,
    /// The method's name exceeds its limit.
    #[error("`method` is longer than {limit} bytes")]
    MethodTooLong { limit: usize },
    /// A key that some parsers would mistake for a protocol key.
    #[error("a key could be mistaken for `{0}` by some servers; spell it exactly or remove it")]
    MistakableKey(&'static str),
    /// A request and a response at once, or neither.
    #[error(
        "a message must have either `method`, or `id` with exactly one of `result` and `error`"
    )]
    MixedMessage,
    /// A name exceeds its limit.
    #[error("`name` is longer than {limit} bytes")]
    NameTooLong { limit: usize },
    #[error("a notification must not have an `id`")]
    NotificationWithId,
    /// The body is not UTF-8.
    #[error("the body is not UTF-8")]
    NotUtf8,
    /// `params` is present but is not an object.
    #[error("`params` must be an object, not {}", .0.name())]
    ParamsKind(Kind),
    /// Valid JSON that violates the strict profile.
    #[error("{0}")]
    Profile(ProfileErrorKind),
    #[error("a request must have an `id`")]
    RequestWithoutId,
    /// A response's `error` is not an object.
    #[error("`error` must be an object")]
    ResponseShape,
    /// Not JSON.
    #[error("{0}")]
    Syntax(ParseErrorKind),
    /// A tool call whose `name` is absent, empty or not a string.
    #[error("`params.name` of `tools/call` must be a non-empty string")]
    ToolName,
}

impl MalformedKind {
    /// Attaches a byte offset in the body.
    pub fn at(self, at: usize) -> Malformed {
        Malformed { at, kind: self }
    }

    pub(crate) fn of_parse_error(kind: ParseErrorKind) -> Self {
        match kind {
            ParseErrorKind::Profile(ProfileErrorKind::DocumentBytes { limit }) => {
                Self::BodyTooLarge { limit }
            }
            ParseErrorKind::Profile(kind) => Self::Profile(kind),
            ParseErrorKind::ByteOrderMark
            | ParseErrorKind::ControlInString
            | ParseErrorKind::End
            | ParseErrorKind::Escape
            | ParseErrorKind::Expected(_)
            | ParseErrorKind::Number
            | ParseErrorKind::Trailing => Self::Syntax(kind),
        }
    }

    fn exceeds_size(self) -> bool {
        matches!(
            self,
            Self::BodyTooLarge { .. } | Self::Profile(ProfileErrorKind::DocumentBytes { .. })
        )
    }

    /// A stable label for metrics and for the audit log's count of rejected requests.
    pub fn label(self) -> &'static str {
        match self {
            Self::ArgumentsKind(_) => "arguments_kind",
            Self::Batch => "batch",
            Self::BodyTooLarge { .. } => "body_too_large",
            Self::Disagreement => "disagreement",
            Self::IdKind => "id_kind",
            Self::IdTooLong { .. } => "id_too_long",
            Self::JsonRpcVersion => "jsonrpc_version",
            Self::MessageKind(_) => "message_kind",
            Self::MetaKind(_) => "meta_kind",
            Self::MethodKind => "method_kind",
            Self::MethodTooLong { .. } => "method_too_long",
            Self::MistakableKey(_) => "mistakable_key",
            Self::MixedMessage => "mixed_message",
            Self::NameTooLong { .. } => "name_too_long",
            Self::NotUtf8 => "not_utf8",
            Self::NotificationWithId => "notification_with_id",
            Self::ParamsKind(_) => "params_kind",
            Self::Profile(ProfileErrorKind::DuplicateKey) => "duplicate_key",
            Self::Profile(_) => "profile",
            Self::RequestWithoutId => "request_without_id",
            Self::ResponseShape => "response_shape",
            Self::Syntax(_) => "syntax",
            Self::ToolName => "tool_name",
        }
    }
}
