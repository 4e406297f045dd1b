//! Streams of server-initiated messages. A stream is authorized and recorded when it opens, and
//! stays open as long as its client, its server and its grant last.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use http_body_util::BodyExt as _;

use tollbook_mcp::inspect::{RpcResponse, ServerMessage, inspect};
use tollbook_mcp::methods::{LISTEN, is_task_news};
use tollbook_mcp::sse::{Event, Splitter, frame, one_reading, without_comments};
use tollbook_mcp::{Id, reply};
use tollbook_state::command::Status;
use tollbook_upstream::ReplyBody;
use tollbook_upstream::clock::Moment;

use super::classify::{JudgedReply, as_event, judge_ending, judge_whole};
use super::exchange::{Came, Exchange, ReplyHead};
use super::list_changed::{Subscriptions, own_notice};
use super::stream::{Ending, EventAction};
use super::{results, tasks};
use crate::answer::refusal::Refusal;
use crate::answer::reply::{Answer, Reply};
use crate::call::Call;
use crate::commitments::ReplyEvidence;
use crate::gate::Gate;
use crate::grants::Grant;
use crate::record::ledger::{Ended, Handed};
use crate::sessions::resumable::{Debt, LateAnswerUse};

/// How often a quiet stream is looked at: whether its grant and policy are as they were.
const CHECKED_EVERY: Duration = Duration::from_secs(1);
/// What a call's own stream tells beside its answer. On one that was asked for only to get that
/// answer, nothing else passes unless the policy lets the client listen.
const OF_A_CALL: [&str; 2] = ["notifications/message", "notifications/progress"];

/// The first event of a subscription in the modern era.
const ACKNOWLEDGED: &str = "notifications/subscriptions/acknowledged";

/// A stream that has opened, or what came in its place.
pub(crate) struct OpenedStream<'a> {
    /// For the book.
    pub(crate) outcome: Ended,
    /// What its client wants to be told of a change of policy.
    wanted: Subscriptions,
    came: StreamOrReply<'a>,
}

enum StreamOrReply<'a> {
    Not(Result<Reply, Refusal>),
    Stream(Box<Exchange<'a>>, ReplyHead, ReplyBody),
}

/// Asks for the stream, and waits until the server has opened it.
pub(crate) async fn open<'a>(
    gate: &'a Arc<Gate>,
    grant: &'a Grant,
    send_by: Moment,
    call: Call,
    answer: &Answer,
) -> OpenedStream<'a> {
    let began = gate.clock.moment();
    let wanted = Subscriptions::by(gate, grant, &call);
    let mut exchange = Exchange::new(gate, grant, &call).await;
    if let Some(debt) = call.rest_of() {
        exchange.go_on(debt).await;
    }
    let sent = exchange.send(call, send_by, answer).await;
    let credentials = exchange.sent.credentials.lock().clone();
    let (status, never_reached, cause, came) = match sent {
        Err(judged) => (
            judged.status,
            judged.never_reached,
            judged.cause,
            StreamOrReply::Not(judged.reply),
        ),
        Ok(Came::Whole { head, body }) => {
            let judged = judge_whole(&exchange, head.reply, &body);
            (
                judged.status,
                false,
                judged.cause,
                StreamOrReply::Not(judged.reply),
            )
        }
        Ok(Came::Stream { head, body }) => {
            let stream = StreamOrReply::Stream(Box::new(exchange), head, body);
            (Status::Ok, false, None, stream)
        }
    };
    let outcome = Ended {
        status,
        never_reached,
        cause,
        bytes: 0,
        duration_us: gate.clock.moment().micros_since(began),
        handed: Handed::default(),
        evidence: ReplyEvidence::default(),
        credentials,
    };
    OpenedStream {
        outcome,
        wanted,
        came,
    }
}

impl OpenedStream<'_> {
    /// Passes on what the server says until one of the three is gone, or the node stops.
    pub(crate) async fn follow(self, answer: &mut Answer) -> Result<Reply, Refusal> {
        match self.came {
            StreamOrReply::Not(reply) => reply,
            StreamOrReply::Stream(exchange, head, body) => {
                answer.begin(head.reply);
                // On the heap, as the exchange: a call waits for less.
                Box::pin(follow(&exchange, body, answer, &self.wanted)).await;
                Ok(Reply::empty(StatusCode::OK))
            }
        }
    }
}

async fn follow(
    exchange: &Exchange<'_>,
    mut body: ReplyBody,
    answer: &Answer,
    wanted: &Subscriptions,
) {
    let gate = exchange.gate;
    let mut splitter = Splitter::new(gate.limits.answer_event_bytes());
    let mut looks = tokio::time::interval(CHECKED_EVERY);
    loop {
        let next = tokio::select! {
            next = body.frame() => next,
            () = answer.gone() => return,
            () = gate.health.stopping.cancelled() => return,
            () = exchange.moved() => return,
            _ = looks.tick() => {
                // Under another policy it would be another stream: the client may ask for that.
                if let Some(notices) = wanted.since(exchange).await {
                    pass(exchange, answer, notices).await;
                    return;
                }
                // What is owed comes while the call may run, or not at all.
                let left = exchange.deadline_max.left(gate.clock.moment());
                if exchange.follows.is_some() && left.is_zero() {
                    return;
                }
                continue;
            }
        };
        let Some(Ok(data)) = next else {
            return;
        };
        let Ok(data) = data.into_data() else {
            continue;
        };
        let Ok(mut events) = splitter.push(&data) else {
            return;
        };
        if !exchange.opens(LISTEN) {
            let passes = |event| without_listening(exchange, event);
            events = events.into_iter().filter_map(passes).collect();
        }
        for event in exchange.inspected(events, true).await {
            let id = event.id.clone().filter(|id| !id.is_empty());
            let (raw, is_last) = match judge(exchange, event) {
                ServerEvent::Pass(raw) => (raw, false),
                ServerEvent::Drop => continue,
                ServerEvent::Task(event) => match tasks::judge(exchange, event).await {
                    EventAction::Pass(raw) | EventAction::Report(raw) => (raw, false),
                    EventAction::Drop
                    | EventAction::End(..)
                    | EventAction::Odd(_)
                    | EventAction::Task(_) => continue,
                },
                ServerEvent::Owed(event, answer, debt) => {
                    let Some(raw) = owed(exchange, event, answer, &debt).await else {
                        continue;
                    };
                    let follows = exchange.follows.as_ref();
                    (raw, follows.is_some_and(|f| f.debt.call == debt.call))
                }
            };
            if let Some(id) = id.filter(|_| !is_last) {
                exchange.may_resume_after(id);
            }
            if !pass(exchange, answer, raw).await || is_last {
                return;
            }
        }
    }
}

/// What may go on of an event although the policy does not allow `subscriptions/listen`.
fn without_listening(exchange: &Exchange<'_>, mut event: Event) -> Option<Event> {
    event.raw = without_comments(&event.raw);
    let Some(ServerMessage::Notification { method }) = event.data.as_deref().map(inspect) else {
        return Some(event);
    };
    if let Some(notice) = own_notice(exchange, &method) {
        return Some(results::holding(event, notice.into_bytes()));
    }
    let is_of_call = exchange.follows.is_some() && OF_A_CALL.contains(&&*method);
    (is_of_call || is_task_news(&method) || method == ACKNOWLEDGED).then_some(event)
}

/// A client that takes nothing would hold its place for good. False: it is gone, or does so.
async fn pass(exchange: &Exchange<'_>, answer: &Answer, raw: Vec<u8>) -> bool {
    if raw.is_empty() {
        return true;
    }
    let passed = answer.chunk(raw.into());
    tokio::time::timeout(exchange.gate.deadlines().body, passed).await == Ok(true)
}

/// What an event on a stream of a server's own is.
enum ServerEvent {
    Pass(Vec<u8>),
    Drop,
    /// The answer to a call that a client may come back for.
    Owed(Event, RpcResponse, Arc<Debt>),
    /// Holds a task.
    Task(Event),
}

fn judge(exchange: &Exchange<'_>, mut event: Event) -> ServerEvent {
    event.raw = one_reading(event.raw);
    // A comment, or a priming event.
    let Some(data) = event.data.as_deref().filter(|data| !data.is_empty()) else {
        return ServerEvent::Pass(event.raw);
    };
    match inspect(data) {
        ServerMessage::Notification { method } if is_task_news(&method) => ServerEvent::Task(event),
        ServerMessage::Notification { .. } => ServerEvent::Pass(event.raw),
        ServerMessage::Request { id, method } => {
            if exchange.lets_through(&method) && exchange.remember(&id) {
                return ServerEvent::Pass(event.raw);
            }
            exchange.answer_server(&id, &method);
            ServerEvent::Drop
        }
        ServerMessage::Response(answer) => match &answer.id {
            // The end of `subscriptions/listen` itself.
            Some(id) if exchange.id() == Some(id) => ServerEvent::Pass(event_of(exchange.end(
                answer,
                event.raw,
                ReplyEvidence::default(),
            ))),
            // Of all others only those to calls that are on record: a list would be unfiltered.
            Some(id) => match debt_of(exchange, id) {
                Some(debt) => ServerEvent::Owed(event, answer, debt),
                None => ServerEvent::Drop,
            },
            None => ServerEvent::Drop,
        },
        ServerMessage::Rubbish(_) => ServerEvent::Drop,
    }
}

/// What the client gets of an answer that no record waits for.
fn event_of(ending: Ending) -> Vec<u8> {
    let reply = judge_ending(as_event(ending)).reply;
    reply.map(|reply| reply.body.into()).unwrap_or_default()
}

fn debt_of(exchange: &Exchange<'_>, id: &Id) -> Option<Arc<Debt>> {
    let owed = &exchange.gate.sessions.owed;
    owed.of(exchange.grant.id, exchange.session()?, id)
}

/// An answer on another stream than its call's: recorded before it passes, as any, or on record.
async fn owed(
    exchange: &Exchange<'_>,
    mut event: Event,
    answer: RpcResponse,
    debt: &Debt,
) -> Option<Vec<u8>> {
    let due = debt.due(event.data.as_deref().unwrap_or_default())?;
    let id = answer.id.clone()?;
    let (key, position) = (debt.committer.as_ref(), debt.position.as_ref());
    let evidence = if let Some(inspector) = &debt.inspector {
        let came = event.data.clone().unwrap_or_default().into();
        let delivered = results::deliver(exchange.gate, inspector, came, key, position).await;
        event = results::holding(event, delivered.message.into());
        delivered.evidence
    } else {
        if let Some(position) = position {
            event = position.tell_in(event);
        }
        ReplyEvidence::of(key, event.data.as_deref().unwrap_or_default())
    };
    let bytes = u64::try_from(event.raw.len()).unwrap_or(u64::MAX);
    let ending = exchange.end(answer, event.raw, evidence);
    Some(match due {
        LateAnswerUse::Again => event_of(ending),
        LateAnswerUse::First => late(exchange, &id, debt, (ending, bytes)).await,
    })
}

/// An answer that comes after its own stream broke off.
async fn late(
    exchange: &Exchange<'_>,
    id: &Id,
    debt: &Debt,
    (ending, bytes): (Ending, u64),
) -> Vec<u8> {
    let gate = exchange.gate;
    let JudgedReply {
        status,
        cause,
        handed,
        evidence,
        reply,
        ..
    } = judge_ending(as_event(ending));
    let mut ended = Ended {
        status,
        never_reached: false,
        cause,
        bytes,
        duration_us: gate.clock.moment().micros_since(debt.began),
        handed,
        evidence,
        credentials: exchange.sent.credentials.lock().clone(),
    };
    let recorded = gate
        .ledger
        .record_late(
            exchange.grant,
            debt.call,
            &mut ended,
            debt.inspector.as_deref(),
        )
        .await;
    debt.settle(recorded.is_ok().then_some(status));
    match recorded.and(reply) {
        Ok(reply) => reply.body.into(),
        Err(_withheld) => frame(&reply::outcome_unknown(id).body),
    }
}
