//! Checks responses and classifies failed calls.

use std::borrow::Cow;
use std::fmt;

use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use tollbook_base::text::shown;
use tollbook_mcp::CallFate;
use tollbook_mcp::inspect::{ResponseClass, ServerMessage, inspect};

/// The most characters shown of a server's error message.
const WORDS_MAX: usize = 200;
/// The largest response that is cached as known to be good.
const KNOWN_BYTES_MAX: usize = 64 << 10;

/// Why a call got no successful response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CallFault {
    /// The gateway wants an approval first.
    Asked,
    /// A result that requires more input from the user.
    AsksBack,
    /// The connection broke before the response was complete.
    Broken,
    /// The temporary file of the calls cannot be read.
    CallsUnreadable,
    /// A rule, a limit or a lock of the gateway denied the call.
    Denied,
    /// A JSON-RPC error.
    Error,
    /// No response before the timeout.
    Late,
    /// No connection was made, so nothing was sent.
    NoConnection,
    /// A response with another request's ID.
    OtherId,
    /// The gateway did not evaluate the call, or could not record it.
    Rejected,
    /// An HTTP error status without a JSON-RPC error, or any 401 or 403.
    Status(StatusCode),
    /// A result with `isError`.
    ToolError,
    /// A response over the size limit.
    TooLarge,
    /// The gateway allowed the call, and has no response of the server to pass on.
    Unanswered,
    /// The body is not a JSON-RPC response.
    Unreadable,
    /// The call came too late to be sent: all connections were busy.
    Unsent,
}

/// The category of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FaultKind {
    /// The call got a response, but not a successful one.
    Wrong,
    /// The call was sent, or a connection was attempted, but no response came.
    Lost,
    /// It was never sent.
    Unsent,
}

impl CallFault {
    pub(crate) fn kind(self) -> FaultKind {
        match self {
            Self::Asked
            | Self::AsksBack
            | Self::Denied
            | Self::Rejected
            | Self::Unanswered
            | Self::Error
            | Self::OtherId
            | Self::Status(_)
            | Self::ToolError
            | Self::TooLarge
            | Self::Unreadable => FaultKind::Wrong,
            Self::Broken | Self::Late | Self::NoConnection => FaultKind::Lost,
            Self::CallsUnreadable | Self::Unsent => FaultKind::Unsent,
        }
    }

    /// Whether the endpoint turned the call away without evaluating it.
    pub(crate) fn is_rejection(self) -> bool {
        let is_refusal = |status: StatusCode| matches!(status.as_u16(), 401 | 403 | 429 | 503);
        self == Self::Rejected || matches!(self, Self::Status(status) if is_refusal(status))
    }

    /// Whether it is a decision of the gateway's policy.
    pub(crate) const fn is_decision(self) -> bool {
        matches!(self, Self::Asked | Self::Denied)
    }

    /// Whether the time waited is a lower bound on the call's latency.
    pub(crate) fn is_slow(self) -> bool {
        matches!(self, Self::Late | Self::Unsent)
    }
}

impl fmt::Display for CallFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::Asked => "needs approval",
            Self::CallsUnreadable => "never sent: the temporary file of the calls cannot be read",
            Self::Denied => "denied",
            Self::Rejected => "rejected without being evaluated",
            Self::Unanswered => "allowed, but the gateway has no response of the server",
            Self::AsksBack => "the tool asked for more input",
            Self::Broken => "the connection broke before the answer",
            Self::Error => "answered with an error",
            Self::Late => "no answer in time",
            Self::NoConnection => "could not connect",
            Self::OtherId => "answered another request",
            Self::Status(status) => return write!(f, "answered with HTTP status {status}"),
            Self::ToolError => "the tool answered with an error",
            Self::TooLarge => "the answer was too large",
            Self::Unreadable => "the response is not an MCP message",
            Self::Unsent => "never sent: all connections were busy for too long",
        };
        f.write_str(text)
    }
}

/// The faults that a test takes for right responses.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ExpectedFaults {
    None,
    /// Denials, and requests for approval.
    Decisions,
    /// Also the server's own errors.
    DecisionsAndErrors,
}

impl ExpectedFaults {
    pub(crate) const fn contains(self, fault: CallFault) -> bool {
        match self {
            Self::None => false,
            Self::Decisions => fault.is_decision(),
            Self::DecisionsAndErrors => {
                fault.is_decision() || matches!(fault, CallFault::Error | CallFault::ToolError)
            }
        }
    }
}

/// A cached successful response. Most servers repeat the same response except for its ID, and
/// comparing bytes is ten times faster than parsing them.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownGoodResponse {
    answer: Vec<u8>,
    id_at: usize,
}

impl KnownGoodResponse {
    /// Like [`check_response`], and caches a successful response.
    pub(crate) fn check_response(
        &mut self,
        status: StatusCode,
        message: &[u8],
        id: &str,
    ) -> Result<(), CallFault> {
        if status == StatusCode::OK && self.is_like(message, id) {
            return Ok(());
        }
        check_response(status, message, id)?;
        self.answer.clear();
        // Cache only if the ID occurs once; otherwise the wrong occurrence could be compared.
        let mut places = memchr::memmem::find_iter(message, id);
        if message.len() <= KNOWN_BYTES_MAX
            && let (Some(id_at), None) = (places.next(), places.next())
        {
            self.answer.extend_from_slice(message);
            self.id_at = id_at;
        }
        Ok(())
    }

    /// Whether the message equals the cached response, except that it has this ID.
    fn is_like(&self, message: &[u8], id: &str) -> bool {
        let id_end = self.id_at + id.len();
        !message.is_empty()
            && message.len() == self.answer.len()
            && message.get(..self.id_at) == self.answer.get(..self.id_at)
            && message.get(self.id_at..id_end) == Some(id.as_bytes())
            && message.get(id_end..) == self.answer.get(id_end..)
    }
}

/// Checks a response's status and message.
pub(crate) fn check_response(
    status: StatusCode,
    message: &[u8],
    id: &str,
) -> Result<(), CallFault> {
    match evaluate(message, id) {
        // A 401 or 403 means a token problem, whatever the body says.
        _ if is_about_token(status) => Err(CallFault::Status(status)),
        Ok(()) | Err(CallFault::Unreadable) if !status.is_success() => {
            Err(CallFault::Status(status))
        }
        check_response => check_response,
    }
}

fn is_about_token(status: StatusCode) -> bool {
    [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status)
}

/// Checks that the message is a successful response to the request with this ID.
fn evaluate(message: &[u8], id: &str) -> Result<(), CallFault> {
    let ServerMessage::Response(answer) = inspect(message) else {
        return Err(CallFault::Unreadable);
    };
    let class = match answer.class {
        ResponseClass::Ok => Ok(()),
        ResponseClass::InputRequired => Err(CallFault::AsksBack),
        ResponseClass::RpcError => Err(stated_by_gateway(message).unwrap_or(CallFault::Error)),
        ResponseClass::ToolError => Err(stated_by_gateway(message).unwrap_or(CallFault::ToolError)),
    };
    match answer.id {
        Some(given) if given.token() == id => class,
        // A server that could not parse a request cannot return its ID.
        None => class,
        Some(_) => Err(CallFault::OtherId),
    }
}

/// What a gateway states about a call in a response of its own.
fn stated_by_gateway(message: &[u8]) -> Option<CallFault> {
    let value: Value = serde_json::from_slice(message).ok()?;
    let stated =
        CallFate::stated_in(value.get("result").or_else(|| value.pointer("/error/data"))?)?;
    Some(match stated {
        CallFate::Denied => CallFault::Denied,
        CallFate::Pending => CallFault::Asked,
        CallFate::Undecided => CallFault::Rejected,
        CallFate::NotSent | CallFate::MayHaveRun | CallFate::Ran => CallFault::Unanswered,
    })
}

/// The server's own error message, made safe for a terminal and with the token removed.
pub(crate) fn words(message: &[u8], secret: Option<&str>) -> Option<String> {
    let value: Value = serde_json::from_slice(message).unwrap_or_default();
    let places = ["/error/message", "/result/content/0/text"];
    let said = places.iter().find_map(|place| value.pointer(place)?.as_str());
    // Fall back to a plain-text body, but not to HTML or JSON.
    let sentence = std::str::from_utf8(message).ok();
    let sentence = sentence.filter(|text| !text.trim_start().starts_with(['<', '{', '[']));
    let said = said.or(sentence).map(str::trim);
    let said = said.filter(|text| !text.is_empty())?;
    let said = match secret.filter(|secret| !secret.is_empty()) {
        Some(secret) => Cow::Owned(said.replace(secret, "…")),
        None => Cow::Borrowed(said),
    };
    Some(shown(&said, WORDS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_response_with_the_right_id_succeeds() {
        for (message, check_response) in [
            (r#"{"jsonrpc":"2.0","id":7,"result":{"content":[]}}"#, Ok(())),
            (r#"{"result":{"isError":false},"id":7,"jsonrpc":"2.0"}"#, Ok(())),
            (r#"{"jsonrpc":"2.0","id":8,"result":{}}"#, Err(CallFault::OtherId)),
            (r#"{"jsonrpc":"2.0","id":"7","result":{}}"#, Err(CallFault::OtherId)),
            (r#"{"jsonrpc":"2.0","id":7,"result":{"isError":true}}"#, Err(CallFault::ToolError)),
            (
                r#"{"jsonrpc":"2.0","id":7,"error":{"code":1,"message":"no"}}"#,
                Err(CallFault::Error),
            ),
            (
                r#"{"jsonrpc":"2.0","id":null,"error":{"code":1,"message":"no"}}"#,
                Err(CallFault::Error),
            ),
            (
                r#"{"jsonrpc":"2.0","id":7,"result":{"resultType":"input_required"}}"#,
                Err(CallFault::AsksBack),
            ),
            ("<html>", Err(CallFault::Unreadable)),
            (r#"{"jsonrpc":"2.0","id":7,"result":{"#, Err(CallFault::Unreadable)),
            ("", Err(CallFault::Unreadable)),
        ] {
            assert_eq!(evaluate(message.as_bytes(), "7"), check_response, "{message}");
        }
    }

    #[test]
    fn the_response_cache_accepts_no_wrong_response() {
        let answer = |id: &str, text: &str| {
            format!(r#"{{"id":{id},"result":{{"text":"{text}"}}}}"#).into_bytes()
        };
        let mut known = KnownGoodResponse::default();
        let mut check_response =
            |message: &[u8], id: &str| known.check_response(StatusCode::OK, message, id);
        assert_eq!(check_response(&answer("1007", "a"), "1007"), Ok(()));
        assert_eq!(check_response(&answer("1008", "a"), "1008"), Ok(()));
        assert_eq!(check_response(&answer("1008", "a"), "1009"), Err(CallFault::OtherId));
        assert_eq!(check_response(&answer("1009", "b"), "1009"), Ok(()));
        // A response that contains its ID twice is not cached.
        assert_eq!(check_response(&answer("1010", "1010"), "1010"), Ok(()));
        assert_eq!(check_response(&answer("1010", "1011"), "1011"), Err(CallFault::OtherId));
        let wrong = check_response(br#"{"id":1012,"result":{"isError":true}}"#, "1012");
        assert_eq!(wrong, Err(CallFault::ToolError));
        let status = StatusCode::SERVICE_UNAVAILABLE;
        assert!(known.check_response(status, &answer("1013", "b"), "1013").is_err());
    }

    #[test]
    fn server_error_messages_are_sanitized_and_omit_the_token() {
        let said = |text: &str| {
            let message = serde_json::json!({ "error": { "message": text } });
            words(message.to_string().as_bytes(), Some("tbg_secret"))
        };
        assert_eq!(said("no tbg_secret here").as_deref(), Some("no … here"));
        assert_eq!(said("\u{1b}[31m").as_deref(), Some("\u{fffd}[31m"));
        assert_eq!(said(" "), None);
        assert_eq!(words(b"no such server\n", None).as_deref(), Some("no such server"));
        assert_eq!(words(b"<html>", None), None);
        let long = said(&"x".repeat(999)).unwrap();
        assert_eq!(long.chars().count(), WORDS_MAX + 1);
    }
}
