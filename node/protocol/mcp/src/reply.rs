//! Serializes the gateway's own responses.
//!
//! They reveal little to the agent: a denial contains the policy's message or the rule's pointer, a
//! hidden tool is reported as unknown, and nothing else about the policy is disclosed.

use std::borrow::Cow;

use crate::decision::CallFate;
use crate::headers::{HeaderFault, INVALID_PARAMS, MODERN_VERSIONS};
use crate::id::Id;
use crate::malformed::RejectedBody;
use crate::quote::quoted;
use crate::versions::Era;

/// The method is denied by policy.
pub const METHOD_DENIED: i32 = -31_001;
/// The gateway cannot evaluate or record calls at the moment.
pub const UNAVAILABLE: i32 = -31_003;
/// The call may have run, but its outcome is not in the audit log.
pub const OUTCOME_UNKNOWN: i32 = -31_005;
/// The upstream server's response is missing or malformed.
pub const UPSTREAM: i32 = -31_006;
/// The call was sent upstream, but there is no response that may be forwarded; the message says
/// why. The call ran, or may have run.
pub const UNANSWERED: i32 = -31_007;

/// The message for the agent when a call's outcome is not in the audit log.
pub const OUTCOME_UNKNOWN_TEXT: &str = "outcome unknown: the call may have run; do not repeat it";

/// An HTTP response with a JSON body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonReply {
    /// HTTP status.
    pub status: u16,
    /// `Retry-After` in seconds, where there is one.
    pub retry_after_s: Option<u32>,
    /// `application/json`.
    pub body: Vec<u8>,
}

impl JsonReply {
    #[must_use]
    pub fn stating(self, fate: CallFate) -> Self {
        Self { body: fate.added_to(&self.body).unwrap_or(self.body), ..self }
    }
}

/// A denied `tools/call`: a tool result, so that the agent can reason about it. `reason` is the
/// rule's `on_deny`, or its pointer where it has none.
pub fn denied_call(era: Era, id: &Id, reason: &str) -> JsonReply {
    tool_error(era, id, &format!("[POLICY DENIED] {reason}"))
}

/// Replaces a response that a rule blocks. `tool_era` is set only for a `tools/call`.
pub fn withheld(tool_era: Option<Era>, id: Option<&Id>, reason: &str) -> JsonReply {
    let text = format!("[RESULT WITHHELD] {reason} The call ran; do not repeat it.");
    let reply = match tool_era.zip(id) {
        Some((era, id)) => tool_error(era, id, &text),
        None => error(200, id, UNANSWERED, &text, None),
    };
    reply.stating(CallFate::Ran)
}

/// A tool result that says what went wrong.
pub fn tool_error(era: Era, id: &Id, text: &str) -> JsonReply {
    tool_error_of(era, id, &[text])
}

/// Like [`tool_error`], with one content block for each text.
pub fn tool_error_of(era: Era, id: &Id, texts: &[&str]) -> JsonReply {
    let result_type = match era {
        Era::Legacy => "",
        Era::Modern => r#","resultType":"complete""#,
    };
    let block = |text: &&str| format!(r#"{{"type":"text","text":{}}}"#, quoted(text));
    let id = id.token();
    let content = Vec::from_iter(texts.iter().map(block)).join(",");
    let result = format!(r#"{{"content":[{content}],"isError":true{result_type}}}"#);
    let body = format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{result}}}"#);
    JsonReply { status: 200, retry_after_s: None, body: body.into_bytes() }
}

/// A tool that does not exist, or is hidden.
pub fn unknown_tool(id: &Id, name: &str) -> JsonReply {
    error(200, Some(id), INVALID_PARAMS, &format!("Unknown tool: {name}"), None)
}

/// An empty list, for a list method that the policy denies. Clients request these lists at startup,
/// and some treat an error as a broken server. Returns `None` for other methods.
pub fn denied_list(era: Era, id: &Id, method: &str) -> Option<JsonReply> {
    let key = match method {
        "prompts/list" => "prompts",
        "resources/list" => "resources",
        "resources/templates/list" => "resourceTemplates",
        _ => return None,
    };
    let more = match era {
        Era::Legacy => "",
        Era::Modern => r#","resultType":"complete","ttlMs":0,"cacheScope":"private""#,
    };
    let id = id.token();
    let body = format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{{"{key}":[]{more}}}}}"#);
    Some(JsonReply { status: 200, retry_after_s: None, body: body.into_bytes() })
}

/// The error for a method that the policy denies. Also sent to a server whose request is denied.
pub fn method_denied(id: &Id, method: &str) -> JsonReply {
    answer_denied(Some(id), method)
}

/// Like [`method_denied`], with advice for the client in the error's `data`.
pub fn method_denied_with(id: &Id, method: &str, advice: &str) -> JsonReply {
    let text = format!("denied by policy: {method}");
    let data = quoted(advice);
    error(200, Some(id), METHOD_DENIED, &text, Some(&data))
}

/// Replaces a response that asks the client for a method that the policy denies.
pub fn answer_denied(id: Option<&Id>, method: &str) -> JsonReply {
    error(200, id, METHOD_DENIED, &format!("denied by policy: {method}"), None)
}

/// Nothing was forwarded, and a later retry may succeed. `why` is a human-readable reason: no
/// quorum, full disk, draining, stale.
pub fn unavailable(id: Option<&Id>, why: &str, retry_after_s: u32) -> JsonReply {
    let reply = error(503, id, UNAVAILABLE, &format!("not forwarded: {why}"), None);
    JsonReply { retry_after_s: Some(retry_after_s), ..reply }
}

/// The call may have run, but its outcome is not in the audit log.
pub fn outcome_unknown(id: &Id) -> JsonReply {
    error(200, Some(id), OUTCOME_UNKNOWN, OUTCOME_UNKNOWN_TEXT, None)
}

/// The upstream server sent no response that may be forwarded. `why` is a human-readable reason.
pub fn upstream_failed(status: u16, id: &Id, why: &str) -> JsonReply {
    error(status, Some(id), UPSTREAM, why, None)
}

/// The error for a body that is not exactly one valid message.
pub fn malformed(refused: &RejectedBody) -> JsonReply {
    let malformed = &refused.malformed;
    let text = malformed.to_string();
    error(malformed.status(), refused.id.as_ref(), malformed.code(), &text, None)
}

/// The error for invalid headers.
pub fn header_fault(id: Option<&Id>, fault: &HeaderFault) -> JsonReply {
    let data = match fault {
        HeaderFault::UnsupportedVersion { requested } => {
            let supported = MODERN_VERSIONS.map(|version| quoted(version.name())).join(",");
            let requested = quoted(requested);
            Some(format!(r#"{{"supported":[{supported}],"requested":{requested}}}"#))
        }
        HeaderFault::Absent { .. }
        | HeaderFault::ContentEncoding
        | HeaderFault::ContentType
        | HeaderFault::Meta { .. }
        | HeaderFault::MethodUnknown
        | HeaderFault::Mismatch { .. }
        | HeaderFault::Param { .. }
        | HeaderFault::Repeated { .. }
        | HeaderFault::Response
        | HeaderFault::Unreadable { .. }
        | HeaderFault::VersionUnknown => None,
    };
    error(fault.status(), id, fault.code(), &fault.to_string(), data.as_deref())
}

/// A JSON-RPC error. The id is echoed exactly as the client wrote it; `data` is JSON text.
pub fn error(
    status: u16,
    id: Option<&Id>,
    code: i32,
    message: &str,
    data: Option<&str>,
) -> JsonReply {
    let id = id.map_or("null", Id::token);
    let data = data.map_or(Cow::Borrowed(""), |data| Cow::Owned(format!(r#","data":{data}"#)));
    let body = format!(
        r#"{{"jsonrpc":"2.0","id":{id},"error":{{"code":{code},"message":{}{data}}}}}"#,
        quoted(message),
    );
    JsonReply { status, retry_after_s: None, body: body.into_bytes() }
}

/// A result with the given fields. In the modern era it also has a `resultType`, and `ttl_ms` says
/// how long the client may cache it privately.
pub fn result(era: Era, id: &Id, members: &str, ttl_ms: Option<u32>) -> JsonReply {
    let mut of_era = String::new();
    if era == Era::Modern {
        of_era.extend((!members.is_empty()).then_some(','));
        of_era.push_str(r#""resultType":"complete""#);
        of_era.extend(ttl_ms.map(|ttl| format!(r#","ttlMs":{ttl},"cacheScope":"private""#)));
    }
    let pieces =
        [r#"{"jsonrpc":"2.0","id":"#, id.token(), r#","result":{"#, members, &of_era, "}}"];
    JsonReply { status: 200, retry_after_s: None, body: pieces.concat().into_bytes() }
}
