//! One request to a stdio process or HTTP+SSE stream, and its response in the form of HTTP.
//!
//! A line is written before the admit timeout or not at all, and completely or not at all, even if
//! callers cancel. Once its first byte is written, the message may have run.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use serde_json::json;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};

use tollbook_base::clock::{Clock, Moment};
use tollbook_commands::command::Handle;
use tollbook_mcp::methods::{LISTEN, TASKS_UPDATE};
use tollbook_mcp::{sse, with_meta};

use super::StdioFailure;
use super::lifecycle::{HandleReport, RequestEnd, RequestPurpose};
use super::routing::{ClientRequest, RegisteredRequest, ServerAnswer, StdioMessage};
use super::table::{RequestTicket, SessionGuard};
use crate::headers::{EVENTS, JSON, SESSION_ID};
use crate::{NotSent, ReplyBody, ResponseReadError, pool};

/// After this much silence the response becomes an event stream, so that keep-alive comments can be
/// sent to the client.
const EVENTS_BEGIN_AFTER: Duration = Duration::from_secs(15);
/// The key in a result's `_meta` that tells of a restart.
const RESTART_KEY: &str = "tollbook/restart";

/// A request whose first byte was sent. Dropping it before the response sends the server a
/// cancellation. The request may still have run.
#[derive(Debug)]
pub struct SentMessage {
    ticket: RequestTicket,
    /// The request's ID as the server sees it.
    number: u64,
    messages: mpsc::Receiver<StdioMessage>,
    /// The task ID or request state that a result ends, unless it names it again.
    concludes: Option<Handle>,
    /// Set for `subscriptions/listen`.
    listening: Option<Box<SessionGuard>>,
    /// Ends the wait for an HTTP+SSE server's acknowledgment.
    _is_awaited: DropGuard,
}

/// The body of a response: a buffered message, or events as they arrive.
#[derive(Debug)]
struct StdioReply {
    first: Option<Bytes>,
    rest: Rest,
}

#[derive(Debug)]
enum Rest {
    Answer(SentMessage),
    Listener { messages: mpsc::Receiver<StdioMessage>, _guard: SessionGuard },
    Nothing,
}

impl SentMessage {
    /// Writes a request. Nothing is sent if its first byte cannot go out before `by`.
    pub(super) async fn send(
        ticket: RequestTicket,
        request: &ClientRequest<'_>,
        by: Moment,
    ) -> Result<Self, NotSent> {
        let child = Arc::clone(&ticket.child);
        let registered = child.routing.lock().ask(request);
        let RegisteredRequest { number, body, messages } = registered.ok_or(StdioFailure::Ended)?;
        let settled = CancellationToken::new();
        // From here on, dropping this future withdraws the request.
        let is_awaited = settled.clone().drop_guard();
        let concludes = if request.method == TASKS_UPDATE { None } else { request.handle };
        let mut sent =
            Self { ticket, number, messages, concludes, listening: None, _is_awaited: is_awaited };
        if let Err(unsent) = child.input.send(&body, by, settled, child.clock).await {
            child.routing.lock().take_back(number);
            // A server that has stopped reading is hung too.
            if matches!(unsent, NotSent::DeadlinePassed) {
                sent.ticket.finish(RequestEnd::Abandoned);
            }
            return Err(unsent);
        }
        if request.method == LISTEN {
            sent.listening = Some(Box::new(sent.ticket.begin_listening()));
        }
        Ok(sent)
    }

    /// Waits for the start of the response until `deadline`.
    pub(crate) async fn response(
        mut self,
        deadline: Moment,
    ) -> Result<Response<ReplyBody>, ResponseReadError> {
        let child = Arc::clone(&self.ticket.child);
        let purpose = self.ticket.purpose;
        let clock = child.clock;
        let silent = clock.moment().after(EVENTS_BEGIN_AFTER);
        let mut response = match clock.within(silent.min(deadline), self.messages.recv()).await {
            Err(_late) if silent < deadline => events(None, Rest::Answer(self), clock),
            Err(_late) => return Err(ResponseReadError::TimedOut),
            Ok(None) => return Err(ResponseReadError::Ended),
            Ok(Some(StdioMessage::Event(first, _room))) => {
                events(Some(sse::frame(&first).into()), Rest::Answer(self), clock)
            }
            Ok(Some(StdioMessage::Last(answer))) => {
                let answer = answer?;
                let status = if child.tenant.session.is_modern() && !answer.is_result {
                    status_of_error(&answer.message, purpose)
                } else {
                    StatusCode::OK
                };
                plain(status, self.conclude(answer), clock)
            }
        };
        if matches!(purpose, RequestPurpose::Open | RequestPurpose::Reopen)
            && let Some(Ok(session)) = child.tenant.session.id().map(HeaderValue::try_from)
        {
            response.headers_mut().insert(SESSION_ID, session);
        }
        Ok(response)
    }

    /// Closes the request, and returns the message for its client.
    fn conclude(&mut self, answer: ServerAnswer) -> Bytes {
        if answer.is_result {
            // While the request is open, nothing can evict its process.
            let concluded = self.concludes.map(HandleReport::Done);
            for report in concluded.into_iter().chain(answer.handles) {
                self.ticket.note_handle(report);
            }
        }
        let end = if answer.is_result { RequestEnd::Succeeded } else { RequestEnd::Failed };
        let noted = self.ticket.finish(end).and_then(|note| {
            let note = json!({"reason": note.reason.name(), "stateLost": note.is_state_lost});
            with_meta(&answer.message, RESTART_KEY, &note.to_string())
        });
        noted.map_or(answer.message, Bytes::from)
    }
}

impl Drop for SentMessage {
    fn drop(&mut self) {
        let was_open = self.ticket.child.routing.lock().give_up(self.number);
        if was_open {
            self.ticket.child.cancel(self.number);
            self.ticket.finish(RequestEnd::Abandoned);
        }
    }
}

/// The HTTP status for a stdio server's error in the modern era, where protocol errors have their
/// own statuses. Any other error to `server/discover` means an older server. Over HTTP the status
/// signals that, and clients fall back to `initialize`.
fn status_of_error(answer: &[u8], purpose: RequestPurpose) -> StatusCode {
    let answer: serde_json::Value = serde_json::from_slice(answer).unwrap_or_default();
    match answer.pointer("/error/code").and_then(serde_json::Value::as_i64) {
        Some(-32_022..=-32_020) => StatusCode::BAD_REQUEST,
        _ if purpose == RequestPurpose::Probe => StatusCode::BAD_REQUEST,
        Some(-32_601) => StatusCode::NOT_FOUND,
        Some(_) | None => StatusCode::OK,
    }
}

/// A session's stream of the messages that belong to no request.
pub(super) fn stream(
    messages: mpsc::Receiver<StdioMessage>,
    guard: SessionGuard,
    clock: Clock,
) -> Response<ReplyBody> {
    events(None, Rest::Listener { messages, _guard: guard }, clock)
}

fn events(first: Option<Bytes>, rest: Rest, clock: Clock) -> Response<ReplyBody> {
    let mut response = Response::new(ReplyBody::of_stdio(StdioReply { first, rest }, clock));
    response.headers_mut().insert(CONTENT_TYPE, EVENTS);
    response
}

/// A complete, non-streamed response.
pub(super) fn plain(status: StatusCode, body: Bytes, clock: Clock) -> Response<ReplyBody> {
    let has_body = !body.is_empty();
    let messages = StdioReply { first: has_body.then_some(body), rest: Rest::Nothing };
    let mut response = Response::new(ReplyBody::of_stdio(messages, clock));
    *response.status_mut() = status;
    if has_body {
        response.headers_mut().insert(CONTENT_TYPE, JSON);
    }
    response
}

impl pool::Messages for StdioReply {
    fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<Bytes>, ResponseReadError>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Ok(Some(first)));
        }
        let next = match &mut self.rest {
            Rest::Answer(sent) => ready!(sent.messages.poll_recv(context)),
            Rest::Listener { messages, .. } => ready!(messages.poll_recv(context)),
            Rest::Nothing => None,
        };
        let message = match next {
            None => None,
            Some(StdioMessage::Event(message, _room)) => Some(message),
            Some(StdioMessage::Last(answer)) => {
                match std::mem::replace(&mut self.rest, Rest::Nothing) {
                    Rest::Answer(mut sent) => Some(sent.conclude(answer?)),
                    Rest::Listener { .. } | Rest::Nothing => None,
                }
            }
        };
        Poll::Ready(Ok(message.map(|message| sse::frame(&message).into())))
    }

    fn is_done(&self) -> bool {
        self.first.is_none() && matches!(self.rest, Rest::Nothing)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;

    use super::super::lifecycle::samples::{LIMITS, demand, tenant};
    use super::super::table::ChildTable;
    use super::*;

    /// Proxies close connections that are idle for a minute.
    #[tokio::test(start_paused = true)]
    async fn a_long_call_becomes_a_stream_that_ends_with_its_answer() {
        let clock = Clock::default();
        let demand = demand(RequestPurpose::Call, clock.moment());
        let assigned = ChildTable::new(LIMITS, clock).assign(&tenant(1, None), demand, "files");
        let assigned = assigned.unwrap().unwrap();
        let slot = assigned.slot.unwrap();
        let call = br#"{"jsonrpc":"2.0","id":"a","method":"tools/call"}"#;
        let request = ClientRequest::parse(call).unwrap();
        let sent = tokio::select! {
            sent = SentMessage::send(assigned.ticket, &request, demand.deadline) => sent.unwrap(),
            () = slot.child.input.write_to(tokio::io::sink(), clock) => panic!("it stays open"),
        };
        let response = sent.response(demand.deadline).await.expect("it has begun");
        assert_eq!(response.headers()[CONTENT_TYPE], "text/event-stream");
        slot.hear(Bytes::from_static(br#"{"jsonrpc":"2.0","id":1,"result":{}}"#));
        let body = response.into_body().collect().await.expect("whole");
        let answer = r#"{"jsonrpc":"2.0","id":"a","result":{}}"#;
        assert_eq!(body.to_bytes(), sse::frame(answer.as_bytes()));
    }
}
