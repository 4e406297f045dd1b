//! Serializes the gateway's own responses.
//!
//! They reveal little to the agent: a denial contains the policy's message or the rule's pointer, a
//! hidden tool is reported as unknown, and nothing else about the policy is disclosed.

use std::borrow::Cow;

use crate::headers::{HeaderFault, INVALID_PARAMS, MODERN_VERSIONS};
use crate::id::Id;
use crate::malformed::RefusedBody;
use crate::versions::Era;

/// The method is denied by policy.
pub const METHOD_DENIED: i32 = -31_001;
/// Nothing can be decided or recorded now.
pub const UNAVAILABLE: i32 = -31_003;
/// The grant's budget of refusals is spent.
pub const TOO_MANY_REFUSALS: i32 = -31_004;
/// The call may have run, but that is not on record.
pub const OUTCOME_UNKNOWN: i32 = -31_005;
/// The upstream's answer could not be read, or there is none.
pub const UPSTREAM: i32 = -31_006;
/// The upstream was sent the call, and has no answer that may be passed on: the message says why.
/// The call has run, or may have.
pub const UNANSWERED: i32 = -31_007;

/// What an agent must know when an outcome is not on record.
pub const OUTCOME_UNKNOWN_TEXT: &str = "outcome unknown: the call may have run; do not repeat it";

/// An answer: status and JSON body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonReply {
    /// HTTP status.
    pub status: u16,
    /// `Retry-After` in seconds, where there is one.
    pub retry_after_s: Option<u32>,
    /// `application/json`.
    pub body: Vec<u8>,
}

/// A denied `tools/call`: a tool result, so that the agent can reason about it. `reason` is the
/// rule's `on_deny`, or its pointer where it has none.
pub fn denied_call(era: Era, id: &Id, reason: &str) -> JsonReply {
    tool_error(era, id, &format!("[POLICY DENIED] {reason}"))
}

/// In the place of an answer that a rule withholds. `tool_era`: the era of a `tools/call`.
pub fn withheld(tool_era: Option<Era>, id: Option<&Id>, reason: &str) -> JsonReply {
    let text = format!("[RESULT WITHHELD] {reason} The call ran; do not repeat it.");
    match tool_era.zip(id) {
        Some((era, id)) => tool_error(era, id, &text),
        None => error(200, id, UNANSWERED, &text, None),
    }
}

/// A tool result that says what went wrong.
pub fn tool_error(era: Era, id: &Id, text: &str) -> JsonReply {
    tool_error_of(era, id, &[text])
}

/// The same in several texts.
pub fn tool_error_of(era: Era, id: &Id, texts: &[&str]) -> JsonReply {
    let result_type = match era {
        Era::Legacy => "",
        Era::Modern => r#","resultType":"complete""#,
    };
    let block = |text: &&str| format!(r#"{{"type":"text","text":{}}}"#, quoted(text));
    let (id, content) = (
        id.token(),
        Vec::from_iter(texts.iter().map(block)).join(","),
    );
    let result = format!(r#"{{"content":[{content}],"isError":true{result_type}}}"#);
    let body = format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{result}}}"#);
    JsonReply {
        status: 200,
        retry_after_s: None,
        body: body.into_bytes(),
    }
}

/// A tool that does not exist, or is hidden.
pub fn unknown_tool(id: &Id, name: &str) -> JsonReply {
    error(
        200,
        Some(id),
        INVALID_PARAMS,
        &format!("Unknown tool: {name}"),
        None,
    )
}

/// A list that the policy denies: there is nothing for this client. Clients ask for these by
/// themselves when they begin, and some take an error for a server that does not work. None: no
/// such list.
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
    Some(JsonReply {
        status: 200,
        retry_after_s: None,
        body: body.into_bytes(),
    })
}

/// A method that the policy denies; towards a server, a request that the client will not see.
pub fn method_denied(id: &Id, method: &str) -> JsonReply {
    answer_denied(Some(id), method)
}

/// The same for a client, with what it can do as the error's `data`.
pub fn method_denied_with(id: &Id, method: &str, advice: &str) -> JsonReply {
    let (text, data) = (format!("denied by policy: {method}"), quoted(advice));
    error(200, Some(id), METHOD_DENIED, &text, Some(&data))
}

/// In the place of an answer that asks the client for what the policy denies.
pub fn answer_denied(id: Option<&Id>, method: &str) -> JsonReply {
    error(
        200,
        id,
        METHOD_DENIED,
        &format!("denied by policy: {method}"),
        None,
    )
}

/// Nothing was forwarded, and trying again later may help. `why` is for people: no quorum, full
/// disk, draining, stale.
pub fn unavailable(id: Option<&Id>, why: &str, retry_after_s: u32) -> JsonReply {
    let reply = error(503, id, UNAVAILABLE, &format!("not forwarded: {why}"), None);
    JsonReply {
        retry_after_s: Some(retry_after_s),
        ..reply
    }
}

/// The grant's budget of refusals is spent; the request was not evaluated.
pub fn too_many_refusals(id: Option<&Id>, retry_after_s: u32) -> JsonReply {
    let text = "too many rejected requests; not evaluated";
    let reply = error(429, id, TOO_MANY_REFUSALS, text, None);
    JsonReply {
        retry_after_s: Some(retry_after_s),
        ..reply
    }
}

/// The call may have run, and its outcome is not on record.
pub fn outcome_unknown(id: &Id) -> JsonReply {
    error(200, Some(id), OUTCOME_UNKNOWN, OUTCOME_UNKNOWN_TEXT, None)
}

/// The upstream did not answer, or not in a way that may be passed on. `why` is for people.
pub fn upstream_failed(status: u16, id: &Id, why: &str) -> JsonReply {
    error(status, Some(id), UPSTREAM, why, None)
}

/// A body that is not one readable message.
pub fn malformed(refused: &RefusedBody) -> JsonReply {
    let malformed = &refused.malformed;
    let text = malformed.to_string();
    error(
        malformed.status(),
        refused.id.as_ref(),
        malformed.code(),
        &text,
        None,
    )
}

/// Headers that do not fit.
pub fn header_fault(id: Option<&Id>, fault: &HeaderFault) -> JsonReply {
    let data = match fault {
        HeaderFault::UnsupportedVersion { requested } => {
            let supported = MODERN_VERSIONS
                .map(|version| quoted(version.name()))
                .join(",");
            let requested = quoted(requested);
            Some(format!(
                r#"{{"supported":[{supported}],"requested":{requested}}}"#
            ))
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
    error(
        fault.status(),
        id,
        fault.code(),
        &fault.to_string(),
        data.as_deref(),
    )
}

/// A JSON-RPC error. The id is the request's own, token by token; `data` is JSON text.
pub fn error(
    status: u16,
    id: Option<&Id>,
    code: i32,
    message: &str,
    data: Option<&str>,
) -> JsonReply {
    let id = id.map_or("null", Id::token);
    let data = data.map_or(Cow::Borrowed(""), |data| {
        Cow::Owned(format!(r#","data":{data}"#))
    });
    let body = format!(
        r#"{{"jsonrpc":"2.0","id":{id},"error":{{"code":{code},"message":{}{data}}}}}"#,
        quoted(message),
    );
    JsonReply {
        status,
        retry_after_s: None,
        body: body.into_bytes(),
    }
}

/// A JSON string. U+2028 and U+2029 are escaped too, and so is what could end a line of an event.
pub fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{2028}' => out.push_str("\\u2028"),
            '\u{2029}' => out.push_str("\\u2029"),
            c if c.is_control() => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

/// A result with these members. In the modern era it also has its type, and `ttl_ms` says how long
/// the client alone may cache it.
pub fn result(era: Era, id: &Id, members: &str, ttl_ms: Option<u32>) -> JsonReply {
    let mut all = Vec::from_iter((!members.is_empty()).then(|| members.to_owned()));
    if era == Era::Modern {
        all.push(r#""resultType":"complete""#.to_owned());
        all.extend(ttl_ms.map(|ttl| format!(r#""ttlMs":{ttl},"cacheScope":"private""#)));
    }
    let (id, all) = (id.token(), all.join(","));
    JsonReply {
        status: 200,
        retry_after_s: None,
        body: format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{{{all}}}}}"#).into_bytes(),
    }
}
