//! Forwards an admitted call to the upstream server, byte for byte as it was evaluated, and relays
//! the response. The end of the response is held back until the outcome is recorded.

mod classify;
mod exchange;
mod list_changed;
mod listen;
mod listing;
mod results;
mod resume;
mod send;
mod stream;
mod tasks;

use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};

use tollbook_export::traces::TracedUpstream;
use tollbook_mcp::methods::LISTEN;
use tollbook_mcp::{Message, sse};
use tollbook_state::command::Status;
use tollbook_upstream::ReplyBody;
use tollbook_upstream::clock::Moment;
use tollbook_upstream::headers::Forms;

use self::classify::{JudgedReply, as_event, form, judge_ending, judge_whole};
use self::exchange::{Came, Exchange, ReplyHead};
pub(crate) use self::list_changed::opens_notices;
pub(crate) use self::listen::open;
pub(crate) use self::listing::list;
pub(crate) use self::send::get_credentials;
use self::stream::{Ending, Gathered};
use crate::answer::refusal::Refusal;
use crate::answer::reply::{Answer, JSON, Reply};
use crate::answer::upstream_error::Trouble;
use crate::call::Call;
use crate::gate::Gate;
use crate::grants::Grant;
use crate::inbound::SESSION_ID;
use crate::metrics;
use crate::record::ledger::{Admitted, Ended};
use crate::sessions::resumable::Debt;
use crate::sessions::session::{ID_BYTES_MAX, Session};

/// The notification that completes a session's handshake.
const BEGINS: &str = "notifications/initialized";

/// How a forwarded call ended, and what the client receives once the outcome is recorded.
#[derive(Debug)]
pub(crate) struct Forwarded {
    pub(crate) outcome: Ended,
    pub(crate) reply: Result<Reply, Refusal>,
    /// Set if the client may resume the call's stream.
    debt: Option<Arc<Debt>>,
    /// True if the response came from the server, not from the gateway.
    is_servers: bool,
}

impl Forwarded {
    /// Returns the client's response, given the result of recording the outcome.
    pub(crate) fn release(self, recorded: Result<(), Refusal>) -> Result<Reply, Refusal> {
        if let Some(debt) = &self.debt {
            debt.settle(recorded.is_ok().then_some(self.outcome.status));
        }
        recorded.and(self.reply)
    }
}

/// Counts an outcome in the metrics, and stores it in `answer` for the call's trace.
fn count_outcome(
    gate: &Gate,
    grant: &Grant,
    outcome: &Ended,
    (answer, after_us): (&mut Answer, u64),
) {
    let (status, duration_us) = (outcome.status, outcome.duration_us);
    gate.metrics
        .ended(grant.server, status, outcome.cause.as_deref(), duration_us);
    answer.upstream = Some(TracedUpstream {
        after_us,
        duration_us,
        status: metrics::word(status),
    });
}

/// Sends an admitted call once, and follows it to its end.
pub(crate) async fn forward(
    gate: &Arc<Gate>,
    grant: &Grant,
    admitted: &Admitted,
    call: Call,
    answer: &mut Answer,
) -> Forwarded {
    let began = gate.clock.moment();
    let after_us = began.micros_since(call.received());
    gate.metrics.admitted(grant.server, after_us);
    let mut exchange = Exchange::new(gate, grant, &call).await;
    exchange.is_of_call = true;
    // A response is inspected as received, and gets its position and commitment afterwards.
    match &admitted.inspector {
        Some(inspector) => exchange.inspector = Some(Arc::clone(inspector)),
        None => {
            exchange.position = admitted.position().map(Box::new);
            exchange.committer = admitted.committer();
        }
    }
    let came = exchange.send(call, admitted.send_by(), answer).await;
    let (mut judged, bytes) = match came {
        Err(judged) => {
            let bytes = judged.bytes;
            (judged, bytes)
        }
        Ok(Came::Whole { head, body }) => {
            let bytes = counted(body.len());
            let _turn = gate.places.to_read(body.len()).await;
            (judge_whole(&exchange, head.reply, &body), bytes)
        }
        Ok(Came::Stream { head, body }) => {
            // A client that does not accept events cannot resume a stream.
            if exchange.forms() != Forms::Json {
                exchange.owe(admitted, began);
            }
            let (ending, bytes) = follow(&exchange, head, body, answer).await;
            let is_resumable = matches!(ending, Ending::Resumable);
            // The client resumes on another stream, as the protocol specifies.
            let judged = if is_resumable && exchange.follows.is_some() {
                JudgedReply::new(Status::Detached, Ok(Reply::empty(StatusCode::OK)))
            } else {
                judge_ending(shaped(answer, ending))
            };
            (judged, counted(bytes))
        }
    };
    if judged.handed.asks && judged.handed.handles.is_empty() {
        judged.handed.again = exchange.sent.again(&gate.readers);
    }
    let outcome = Ended {
        status: judged.status,
        never_reached: judged.never_reached,
        cause: judged.cause,
        bytes,
        duration_us: gate.clock.moment().micros_since(began),
        handed: judged.handed,
        evidence: judged.evidence,
        credentials: exchange.sent.credentials.lock().clone(),
    };
    count_outcome(gate, grant, &outcome, (answer, after_us));
    let reply = judged.reply.map(|reply| typed(answer, reply));
    Forwarded {
        outcome,
        reply,
        is_servers: judged.is_servers,
        debt: exchange.follows.map(|follows| follows.debt),
    }
}

/// Relays a stream's events. A client that does not accept events gets only the final response, as
/// JSON. Returns how the stream ended, and its size in bytes.
async fn follow(
    exchange: &Exchange<'_>,
    head: ReplyHead,
    body: ReplyBody,
    answer: &mut Answer,
) -> (Ending, usize) {
    if exchange.forms() != Forms::Json {
        answer.begin(head.reply);
    }
    // Boxed, because the future is large and most responses are not streams.
    Box::pin(stream::follow(exchange, body, answer)).await
}

/// Formats the ending as an event if the client is receiving a stream.
fn shaped(answer: &Answer, ending: Ending) -> Ending {
    if answer.begun() {
        as_event(ending)
    } else {
        ending
    }
}

/// Adds the JSON content type to a non-streamed response that has a body but no type.
fn typed(answer: &Answer, reply: Reply) -> Reply {
    if answer.begun() || reply.body.is_empty() || reply.headers.contains_key(CONTENT_TYPE) {
        reply
    } else {
        reply.with(CONTENT_TYPE, JSON)
    }
}

fn counted(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

/// Forwards an unrecorded message, and relays its response.
pub(crate) async fn pass(
    gate: &Arc<Gate>,
    grant: &Grant,
    call: Call,
    answer: &mut Answer,
) -> Result<Reply, Refusal> {
    get_credentials(gate, grant).await?;
    let send_by = gate.clock.moment().after(gate.deadlines().admit);
    if call.method() == LISTEN {
        let opened = open(gate, grant, send_by, call, answer).await;
        return opened.follow(answer).await.map_err(unrecorded);
    }
    if call.asker().id.is_none() {
        return Box::pin(tell(gate, grant, call, send_by, answer)).await;
    }
    let exchange = Exchange::new(gate, grant, &call).await;
    let opens_session = call.method() == "initialize";
    match exchange.send(call, send_by, answer).await {
        Err(judged) => Err(unrecorded(judged.refusal())),
        Ok(Came::Whole { head, body }) => {
            let (reply, body) = if opens_session {
                let told = list_changed::announced(&exchange, &body).map_or(body, Bytes::from);
                (seal(&exchange, head, &told)?, told)
            } else {
                (head.reply, body)
            };
            judge_whole(&exchange, reply, &body)
                .reply
                .map_err(unrecorded)
        }
        Ok(Came::Stream { head, body }) if opens_session => {
            let gathered = stream::gather(&exchange, body).await;
            let Gathered { before, last } = gathered.map_err(Refusal::UpstreamBroken)?;
            let data = last.data.as_deref().unwrap_or_default();
            let reply = seal(&exchange, head, data)?;
            let told = list_changed::announced(&exchange, data);
            if exchange.forms() == Forms::Json {
                let message = told.unwrap_or_else(|| data.to_vec());
                return Ok(form(&exchange, reply, message.into()));
            }
            let told = told.map(|told| sse::one_reading(sse::with_data(&last, &told)));
            Ok(reply.body([before, told.unwrap_or(last.raw)].concat()))
        }
        Ok(Came::Stream { head, body }) => {
            let (mut ending, _bytes) = follow(&exchange, head, body, answer).await;
            // A request that can simply be repeated is never resumed.
            if matches!(ending, Ending::Resumable) {
                ending = Ending::Trouble(Trouble::Ended);
            }
            let reply = judge_ending(shaped(answer, ending)).reply;
            let reply = reply.map_err(unrecorded)?;
            Ok(typed(answer, reply))
        }
    }
}

/// Forwards a message that gets no response: a notification, a response to a server's request, or
/// the end of a session. Clients treat anything but an empty 202 for a message as the end of their
/// connection, so they get that, whatever the server said.
async fn tell(
    gate: &Arc<Gate>,
    grant: &Grant,
    call: Call,
    send_by: Moment,
    answer: &Answer,
) -> Result<Reply, Refusal> {
    let cancelled = call.message().and_then(Message::cancelled);
    let (is_message, begins) = (call.message().is_some(), call.method() == BEGINS);
    let exchange = Exchange::new(gate, grant, &call).await;
    let told = exchange.send(call, send_by, answer).await;
    if let Some(id) = cancelled {
        exchange::call_off(gate, grant, exchange.session(), &id);
    }
    match told {
        Ok(Came::Whole { head, .. } | Came::Stream { head, .. }) if !is_message => {
            Ok(Reply::empty(head.reply.status))
        }
        Ok(Came::Whole { head, .. } | Came::Stream { head, .. }) => {
            let status = head.reply.status;
            if !status.is_success() {
                let server = exchange.server();
                tracing::warn!(%status, server, "a server rejected a notification or response");
            }
            Ok(Reply::empty(StatusCode::ACCEPTED))
        }
        // Report a lost handshake, which breaks the session, and a session that no longer exists.
        Err(judged) if !is_message || judged.never_reached && begins => {
            Err(unrecorded(judged.refusal()))
        }
        Err(judged) => {
            let refusal = judged.refusal();
            if refusal == Refusal::SessionUnknown {
                return Err(refusal);
            }
            Ok(Reply::empty(StatusCode::ACCEPTED))
        }
    }
}

/// Adapts an error for an unrecorded request, which ran nothing and so has no unknown outcome.
fn unrecorded(refusal: Refusal) -> Refusal {
    if let Refusal::Unanswered(trouble) = refusal {
        return Refusal::UpstreamBroken(trouble);
    }
    // The node is stopping, or the client stopped reading.
    if refusal == Refusal::Unsettled {
        Refusal::Draining
    } else {
        refusal
    }
}

/// Encrypts the server's session ID, bound to the grant and server, so the client never sees it.
fn seal(exchange: &Exchange<'_>, head: ReplyHead, answer: &[u8]) -> Result<Reply, Refusal> {
    let Some(upstream_id) = head.session else {
        return Ok(head.reply);
    };
    let (gate, grant) = (exchange.gate, exchange.grant);
    let protocol = exchange::negotiated(answer).unwrap_or_default();
    let session = Session {
        upstream_id,
        protocol,
        owner: grant.is_served_here().then_some(gate.sessions.node),
    };
    let sealed = gate.sessions.key.seal(&session, grant.id, grant.server);
    let value = sealed.and_then(|text| HeaderValue::try_from(text).ok());
    let value = value.ok_or_else(|| {
        let limit = ID_BYTES_MAX;
        Refusal::UpstreamBroken(exchange.note(Trouble::SessionId { limit }))
    })?;
    Ok(head.reply.with(SESSION_ID, value))
}
