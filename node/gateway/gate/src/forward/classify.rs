//! Classifies an upstream response: the outcome to record, and what to send to the client.

use bytes::Bytes;
use http::StatusCode;
use http::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use serde::Deserialize;
use serde_json::value::RawValue;

use tollbook_audit::execution::{Execution, OutcomeCause};
use tollbook_mcp::inspect::{InvalidServerMessage, RpcResponse, ServerMessage, inspect};
use tollbook_mcp::{Era, Id, ParsedMessage, sse};
use tollbook_state::command::Status;
use tollbook_upstream::headers::{AcceptedFormats, EVENTS};
use tollbook_upstream::http_time::retry_after;

use super::exchange::Exchange;
use super::stream::Ending;
use crate::answer::refusal::Refusal;
use crate::answer::reply::{JSON, Reply};
use crate::answer::upstream_error::UpstreamFailure;
use crate::commitments::ReplyEvidence;
use crate::record::ledger::IssuedHandles;
use crate::record::ledger::status_of;

/// The description of a response whose ID is not the request's.
pub(super) const MISMATCHED_RESPONSE: &str = "a response to a different request";

/// The end of a call: the outcome for the audit log, and the response for the client.
pub(super) struct ClassifiedResponse {
    pub(super) status: Status,
    /// A cause for the audit log that is more specific than the status.
    pub(super) cause: Option<OutcomeCause>,
    /// The size of the response, as far as it is known.
    pub(super) bytes: u64,
    /// The handles that the server issued, which the client may present later.
    pub(super) handed: IssuedHandles,
    pub(super) evidence: ReplyEvidence,
    pub(super) reply: Result<Reply, Refusal>,
    /// True if the response came from the server, not from the gateway.
    pub(super) is_servers: bool,
    /// That response as it was parsed.
    pub(super) message: Option<Box<ParsedMessage>>,
}

impl ClassifiedResponse {
    pub(super) fn new(status: Status, reply: Result<Reply, Refusal>) -> Self {
        Self {
            status,
            cause: None,
            bytes: 0,
            handed: IssuedHandles::default(),
            evidence: ReplyEvidence::default(),
            is_servers: false,
            message: None,
            reply,
        }
    }

    /// The client cancelled the call.
    pub(super) fn cancelled() -> Self {
        Self::new(Status::Cancelled, Err(Refusal::Cancelled))
    }

    /// A lock interrupted the call.
    pub(super) fn locked() -> Self {
        Self {
            cause: Some(OutcomeCause::Locked),
            ..Self::new(Status::Cancelled, Err(Refusal::LockedInFlight))
        }
    }

    /// The node's shutdown interrupted the call.
    pub(super) fn cut() -> Self {
        Self {
            cause: Some(OutcomeCause::Shutdown),
            ..Self::new(Status::Unknown, Err(Refusal::Unsettled))
        }
    }

    /// Nothing was sent.
    pub(super) fn unsent(status: Status, cause: OutcomeCause, refusal: Refusal) -> Self {
        Self { cause: Some(cause), ..Self::new(status, Err(refusal)) }
    }

    /// Whether the request did not run for another reason than the server's rejection.
    pub(super) fn is_unsent(&self) -> bool {
        let cause = self.cause.map(OutcomeCause::name);
        self.status != Status::RpcError
            && Execution::of(self.status.name(), cause.as_deref()) == Execution::DidNotRun
    }

    /// The error to return for an unrecorded request.
    pub(super) fn refusal(self) -> Refusal {
        self.reply.err().unwrap_or(Refusal::Draining)
    }
}

impl From<UpstreamFailure> for ClassifiedResponse {
    fn from(trouble: UpstreamFailure) -> Self {
        Self {
            cause: Some(trouble.cause()),
            ..Self::new(trouble.status(), Err(Refusal::Unanswered(trouble)))
        }
    }
}

/// Classifies a buffered response.
pub(super) fn classify_buffered(
    exchange: &Exchange<'_>,
    head: Reply,
    body: &Bytes,
) -> ClassifiedResponse {
    let Some(id) = exchange.id() else {
        return ClassifiedResponse::new(Status::RpcError, Ok(no_stream(exchange, head.status)));
    };
    if !head.status.is_success() {
        return classify_rejected(exchange, id, head, body);
    }
    let parsed = ParsedMessage::new(body.clone());
    let what = match parsed.classify() {
        ServerMessage::Response(response) if exchange.answers(&response) => {
            let told = exchange.position.as_ref().and_then(|at| at.add_to_result(body));
            let body = told.map_or_else(|| body.clone(), Bytes::from);
            let evidence = exchange.commit(&body);
            let classified =
                classify_ending(exchange.end(response, body, evidence, Some(Box::new(parsed))));
            return ClassifiedResponse {
                reply: classified.reply.map(|reply| form(exchange, head, reply.body.into_bytes())),
                ..classified
            };
        }
        ServerMessage::Response(_) => MISMATCHED_RESPONSE,
        ServerMessage::Notification { .. } | ServerMessage::Request { .. } => {
            "a message that is not a response"
        }
        ServerMessage::Invalid(_) if body.is_empty() => "an empty body",
        ServerMessage::Invalid(_) if body.trim_ascii_start().starts_with(b"<") => "an HTML page",
        ServerMessage::Invalid(invalid) => describe_invalid(invalid),
    };
    exchange.note(UpstreamFailure::unreadable(what)).into()
}

/// Classifies a response with an error status. If the body has a JSON-RPC error, it counts as the
/// response to the request, whatever its ID.
fn classify_rejected(
    exchange: &Exchange<'_>,
    id: &Id,
    head: Reply,
    body: &[u8],
) -> ClassifiedResponse {
    let status = head.status.as_u16();
    // Clients before 2026-07-28 end their session on any error status, which is right only if the
    // server has forgotten the session. Newer clients need the status to detect an older server.
    let is_forgotten = head.status == StatusCode::NOT_FOUND && exchange.session().is_some();
    let shown = if exchange.era() == Era::Modern || is_forgotten || exchange.sent.keeps_status {
        head.status
    } else {
        StatusCode::OK
    };
    let cause =
        if is_forgotten { OutcomeCause::SessionUnknown } else { OutcomeCause::Http(status) };
    let Some((answer, body)) = refusing(id, body) else {
        let pause = retry_after(&head.headers, exchange.gateway.clock.wall());
        let retry_after_s = pause.and_then(|pause| pause.as_secs().try_into().ok());
        let trouble = exchange.note(UpstreamFailure::Failed { status, retry_after_s });
        let classified = ClassifiedResponse::from(trouble);
        return if is_forgotten {
            ClassifiedResponse {
                cause: Some(cause),
                reply: Err(Refusal::SessionUnknown),
                ..classified
            }
        } else {
            classified
        };
    };
    let evidence = exchange.commit(&body);
    let classified = classify_ending(exchange.end(answer, body.into(), evidence, None));
    let head = Reply { status: shown, ..head };
    let head = head.with(CONTENT_TYPE, JSON);
    ClassifiedResponse {
        cause: Some(cause),
        reply: classified.reply.map(|reply| head.body(reply.body)),
        ..classified
    }
}

/// Extracts the JSON-RPC error from `body`, and gives it the request's ID. `None` if there is none.
fn refusing(ours: &Id, body: &[u8]) -> Option<(RpcResponse, Vec<u8>)> {
    #[derive(Deserialize)]
    struct Envelope<'e> {
        #[serde(borrow)]
        error: &'e RawValue,
    }
    let ServerMessage::Response(answer) = inspect(body) else {
        return None;
    };
    let envelope: Envelope<'_> = serde_json::from_slice(body).ok()?;
    if answer.is_for(ours) {
        return Some((answer, body.to_vec()));
    }
    let id = ours.token();
    let error = envelope.error.get();
    let body = format!(r#"{{"jsonrpc":"2.0","id":{id},"error":{error}}}"#);
    let answer = RpcResponse { id: Some(ours.clone()), ..answer };
    Some((answer, body.into_bytes()))
}

/// The response to a GET that did not open a stream. Clients continue without a stream after 405.
/// Some end their session on any other status, although only 404 tells them to.
fn no_stream(exchange: &Exchange<'_>, status: StatusCode) -> Reply {
    let is_forgotten = status == StatusCode::NOT_FOUND && exchange.session().is_some();
    if is_forgotten || status.is_server_error() {
        return Reply::empty(status);
    }
    let allowed = HeaderValue::from_static("POST, DELETE");
    Reply::empty(StatusCode::METHOD_NOT_ALLOWED).with(ALLOW, allowed)
}

/// Wraps a message as JSON or as an event, whichever the client accepts.
pub(super) fn form(exchange: &Exchange<'_>, head: Reply, message: Bytes) -> Reply {
    let head = Reply { status: StatusCode::OK, ..head };
    match exchange.forms() {
        AcceptedFormats::Events => head.with(CONTENT_TYPE, EVENTS).body(sse::frame(&message)),
        AcceptedFormats::Both | AcceptedFormats::Json => {
            head.with(CONTENT_TYPE, JSON).body(message)
        }
    }
}

/// Wraps the error for a blocked response in an event, to end an event stream.
pub(super) fn as_event(ending: Ending) -> Ending {
    let Ending::Withheld { reply } = ending else {
        return ending;
    };
    let event = sse::frame(&reply.body);
    Ending::Withheld { reply: reply.body(event) }
}

/// Classifies the end of a stream or of a message.
pub(super) fn classify_ending(ending: Ending) -> ClassifiedResponse {
    match ending {
        Ending::Final { answer, raw, evidence, message } => {
            let status = status_of(answer.class);
            ClassifiedResponse {
                handed: IssuedHandles::of(&answer),
                evidence,
                is_servers: true,
                message,
                ..ClassifiedResponse::new(status, Ok(Reply::empty(StatusCode::OK).body(raw)))
            }
        }
        Ending::Withheld { reply } => ClassifiedResponse::new(Status::Ok, Ok(reply)),
        Ending::Cancelled => ClassifiedResponse::cancelled(),
        Ending::Cut => ClassifiedResponse::cut(),
        Ending::Locked => ClassifiedResponse::locked(),
        // Without a session, the stream cannot be resumed.
        Ending::Resumable => ClassifiedResponse::new(Status::Detached, Err(Refusal::Unsettled)),
        Ending::Trouble(trouble) => trouble.into(),
        Ending::Untaken => ClassifiedResponse {
            cause: Some(OutcomeCause::ClientNotReading),
            ..ClassifiedResponse::new(Status::Timeout, Err(Refusal::Unsettled))
        },
    }
}

/// Describes why a message cannot be forwarded.
pub(super) fn describe_invalid(invalid: InvalidServerMessage) -> &'static str {
    match invalid {
        InvalidServerMessage::Crowded => "a message with too many fields",
        InvalidServerMessage::DuplicateKey => "a message with a duplicate key",
        InvalidServerMessage::MistakableKey(_) => {
            "a message with a key that can be mistaken for another"
        }
        InvalidServerMessage::NotAMessage => "JSON that is not a JSON-RPC message",
        InvalidServerMessage::NotAnObject => "something other than a JSON-RPC message",
    }
}
