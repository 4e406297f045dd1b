//! Routes a stdio server's messages to clients. The server writes one stream for all callers, and
//! only responses identify their request; this module decides where the other messages go.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use tollbook_commands::command::{CallId, Handle};
use tollbook_mcp::inspect::{ResponseClass, RpcResponse, ServerMessage, TaskState, inspect};
use tollbook_mcp::methods::{LISTEN, TOOLS_CALL, TOOLS_LIST};
use tollbook_mcp::{Era, Id, Version, edit, reply};

use super::ServerRequestFilter;
use super::envelope::EnvelopeScanner;
use super::lifecycle::{HandleReport, RequestPurpose};
use super::request_ids::{IdPositions, number, reworded};
use crate::ResponseReadError;

/// The most progress tokens to remember. They outlive the response, because a task continues.
const PROGRESS_MAX: usize = 512;
/// The most messages to buffer while they have no recipient.
const KEPT_MAX: usize = 64;
/// The most queued messages of one request, and the most queued KiB of one process. Further
/// messages are dropped, so that one slow client cannot delay the others, nor a server fill the
/// node's memory. A response has a reserved slot.
const WAITING_MAX: usize = 384;
const WAITING_KIB_MAX: usize = 24 << 10;
/// How much of both is reserved for each higher [`MessageRank`].
const RESERVED_MESSAGES: usize = 64;
const RESERVED_KIB: usize = 4 << 10;
/// The most unanswered calls that an exit names.
const UNANSWERED_MAX: usize = 8;

const PROGRESS: &str = "notifications/progress";
const ACKNOWLEDGED: &str = "notifications/subscriptions/acknowledged";

/// A message from the server.
#[derive(Debug)]
pub(super) enum StdioMessage {
    /// A message other than the response, with its share of the queue's memory budget.
    Event(Bytes, OwnedSemaphorePermit),
    /// The response, or why it cannot be forwarded.
    Last(Result<ServerAnswer, ResponseReadError>),
}

#[derive(Debug)]
pub(super) struct ServerAnswer {
    pub(super) message: Bytes,
    /// False for a JSON-RPC error.
    pub(super) is_result: bool,
    pub(super) handles: Vec<HandleReport>,
}

/// The result of routing a line from the server.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LineRoute {
    /// It has ended an open request.
    Response { is_result: bool },
    /// It is a late response or a report of progress, so the server is not hung.
    Alive,
    /// The gateway must send this response itself, because no client will.
    Answered(Vec<u8>),
    /// Another message, for a client or the next listener.
    Placed,
    /// The line is not a message.
    Skipped,
}

/// In a burst, the messages of a lower rank are dropped first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum MessageRank {
    /// Progress and log messages.
    Report,
    Notification,
    Request,
}

/// A message that waits for a listener.
#[derive(Debug)]
struct KeptMessage {
    rank: MessageRank,
    event: StdioMessage,
}

/// A client's request.
#[derive(Debug)]
pub(super) struct ClientRequest<'b> {
    pub(super) id: Id,
    pub(super) method: String,
    pub(super) purpose: RequestPurpose,
    /// Its ID in the audit log.
    pub(super) call: Option<CallId>,
    /// The task ID or request state that it presents.
    pub(super) handle: Option<Handle>,
    body: &'b [u8],
}

/// What a process was asked, for the report of its exit.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestHistory {
    pub(super) was_only_probed: bool,
    pub(super) has_seen_arguments: bool,
    /// The calls that were abandoned since its last response, or were open at its end.
    pub(super) unanswered: Vec<CallId>,
}

/// The streams of a session that outlive its process.
#[derive(Debug, Default)]
pub(super) struct SessionStreams {
    /// The GET stream of the legacy era.
    stream: Option<mpsc::Sender<StdioMessage>>,
    /// The modern era's subscriptions to changes of lists.
    subscriptions: Vec<PendingRequest>,
}

/// A request that the server has not responded to.
#[derive(Debug)]
struct PendingRequest {
    /// The ID that the server sees.
    number: u64,
    /// The ID that the client chose.
    id: Id,
    /// Whether a server request may be routed to this request's stream. Not for a list, which is
    /// buffered in full, so that its client cannot respond meanwhile.
    may_ask: bool,
    /// The gateway also sends this method itself in a client's session, and then reads only the
    /// response. Other messages go to such a request only if nothing else can take them.
    is_last_resort: bool,
    call: Option<CallId>,
    /// The text of a subscription that another process can continue.
    repeatable: Option<Bytes>,
    is_acknowledged: bool,
    events: mpsc::Sender<StdioMessage>,
    last: mpsc::OwnedPermit<StdioMessage>,
}

/// A registered request that is ready to be written.
#[derive(Debug)]
pub(super) struct RegisteredRequest {
    pub(super) number: u64,
    /// The request, with the number in place of the client's ID and progress token.
    pub(super) body: Bytes,
    pub(super) messages: mpsc::Receiver<StdioMessage>,
}

/// The routing state of one process.
#[derive(Debug)]
pub(super) struct Routing {
    /// Servers may send requests only in the legacy era.
    era: Era,
    /// The open requests, oldest first.
    open: Vec<PendingRequest>,
    /// The number of requests so far, which is also the last request's number.
    count: u64,
    /// The clients' progress tokens, by request number.
    progress: VecDeque<(u64, String)>,
    /// A request was abandoned, so an error without an ID could be for that one.
    gave_up: bool,
    /// Decides which server requests may be buffered until a client listens.
    may_ask: ServerRequestFilter,
    /// Receives the messages that belong to no request.
    listener: Option<mpsc::Sender<StdioMessage>>,
    kept: VecDeque<KeptMessage>,
    room: Arc<Semaphore>,
    pub(super) history: RequestHistory,
    ended: bool,
}

impl<'b> ClientRequest<'b> {
    /// `None` for a notification or a response.
    pub(super) fn parse(body: &'b [u8]) -> Option<Self> {
        let ServerMessage::Request { id, method } = inspect(body) else {
            return None;
        };
        let names_any = |key| {
            let list = edit::field(str::from_utf8(body).ok()?, &["params", "notifications", key])?;
            edit::elements(list).filter(|names| !names.is_empty())
        };
        let purpose = match &*method {
            "initialize" => RequestPurpose::Open,
            "server/discover" => RequestPurpose::Probe,
            TOOLS_CALL => RequestPurpose::Call,
            LISTEN
                if names_any("resourceSubscriptions")
                    .or_else(|| names_any("taskIds"))
                    .is_none() =>
            {
                RequestPurpose::Listen
            }
            LISTEN | "resources/subscribe" => RequestPurpose::Subscribe,
            "ping" | "logging/setLevel" => RequestPurpose::Routine,
            list if list.ends_with("/list") => RequestPurpose::Routine,
            _ => RequestPurpose::Work,
        };
        Some(Self { id, method, purpose, call: None, handle: None, body })
    }
}

impl RequestHistory {
    fn note_unanswered(&mut self, request: &PendingRequest) {
        if self.unanswered.len() < UNANSWERED_MAX {
            self.unanswered.extend(request.call);
        }
    }
}

impl SessionStreams {
    /// Opens the stream for messages that belong to no request. The previous one ends.
    pub(super) fn open_stream(&mut self) -> mpsc::Receiver<StdioMessage> {
        let (events, messages) = mpsc::channel(WAITING_MAX);
        self.stream = Some(events);
        messages
    }

    /// Forgets the streams whose client has gone, and returns whether any is left.
    pub(super) fn any_left(&mut self) -> bool {
        self.stream.take_if(|stream| stream.is_closed());
        self.subscriptions.retain(|request| !request.events.is_closed());
        self.stream.is_some() || !self.subscriptions.is_empty()
    }
}

/// The response to a ping.
pub(super) fn pong(id: &Id) -> Vec<u8> {
    format!(r#"{{"jsonrpc":"2.0","id":{},"result":{{}}}}"#, id.token()).into()
}

impl Routing {
    pub(super) fn new(era: Era) -> Self {
        Self {
            era,
            open: Vec::new(),
            count: 0,
            progress: VecDeque::new(),
            gave_up: false,
            may_ask: ServerRequestFilter::nothing(),
            listener: None,
            kept: VecDeque::new(),
            room: Arc::new(Semaphore::new(WAITING_KIB_MAX)),
            history: RequestHistory::default(),
            ended: false,
        }
    }

    /// Sets which server requests may be buffered from now on.
    pub(super) fn set_request_filter(&mut self, may_ask: ServerRequestFilter) {
        self.may_ask = may_ask;
    }

    /// Registers a request that is about to be written. `None` if the server has ended.
    pub(super) fn ask(&mut self, request: &ClientRequest<'_>) -> Option<RegisteredRequest> {
        if self.ended {
            return None;
        }
        let purpose = request.purpose;
        let history = &mut self.history;
        history.has_seen_arguments |= purpose.is_work();
        history.was_only_probed =
            purpose == RequestPurpose::Probe && (history.was_only_probed || self.count == 0);
        let (number, body) = self.numbered(request.body);
        let (events, messages) = mpsc::channel(WAITING_MAX);
        let last = events.clone().try_reserve_owned().ok()?;
        let is_repeatable = purpose == RequestPurpose::Listen && self.era == Era::Modern;
        self.open.push(PendingRequest {
            number,
            id: request.id.clone(),
            may_ask: self.era == Era::Legacy && request.method != TOOLS_LIST,
            is_last_resort: purpose == RequestPurpose::Routine,
            call: request.call,
            repeatable: is_repeatable.then(|| Bytes::copy_from_slice(request.body)),
            is_acknowledged: false,
            events,
            last,
        });
        Some(RegisteredRequest { number, body, messages })
    }

    /// Puts the next number in place of a request's ID and progress token.
    fn numbered(&mut self, body: &[u8]) -> (u64, Bytes) {
        self.count += 1;
        let number = self.count;
        let word = number.to_string();
        let names = IdPositions::of(body);
        let parts = names.id.into_iter().chain(names.token);
        let mut parts: Vec<_> = parts.map(|part| (part, &*word)).collect();
        let asked = reworded(body, &mut parts);
        if let Some(token) = names.token {
            if self.progress.len() >= PROGRESS_MAX {
                self.progress.pop_front();
            }
            self.progress.push_back((number, token.get().to_owned()));
        }
        (number, asked)
    }

    /// A request without effects, whose response goes to no client. The modern era has no `ping`.
    pub(super) fn ping(&mut self) -> String {
        self.count += 1;
        let meta = json!({
            "io.modelcontextprotocol/protocolVersion": Version::V2026_07_28.name(),
            "io.modelcontextprotocol/clientCapabilities": {},
        });
        let (method, params) = match self.era {
            Era::Legacy => ("ping", json!({})),
            Era::Modern => ("server/discover", json!({"_meta": meta})),
        };
        json!({"jsonrpc": "2.0", "id": self.count, "method": method, "params": params}).to_string()
    }

    /// Translates the request ID in a client's notification. `None` if the notification cancels a
    /// request that is not open.
    pub(super) fn notice(&self, body: &[u8]) -> Option<Bytes> {
        let Some(part) = IdPositions::of(body).cancelled else {
            return Some(Bytes::copy_from_slice(body));
        };
        let mut open = self.open.iter().rev();
        let question = open.find(|open| open.id.token() == part.get())?;
        let word = question.number.to_string();
        Some(reworded(body, &mut [(part, &word)]))
    }

    fn close(&mut self, number: u64) -> Option<PendingRequest> {
        let at = self.open.iter().position(|open| open.number == number)?;
        Some(self.open.remove(at))
    }

    /// Forgets a request that was not written.
    pub(super) fn take_back(&mut self, number: u64) {
        self.close(number);
    }

    /// Abandons a request that was written. Returns whether it was open.
    pub(super) fn give_up(&mut self, number: u64) -> bool {
        let Some(request) = self.close(number) else {
            return false;
        };
        self.gave_up = true;
        self.history.note_unanswered(&request);
        true
    }

    /// Moves out the streams that another process can continue.
    pub(super) fn hand_over(&mut self, listeners: &mut SessionStreams) {
        if let Some(stream) = self.listener.take() {
            listeners.stream = Some(stream);
        }
        let goes_on = |open: &mut PendingRequest| open.repeatable.is_some() && open.is_acknowledged;
        listeners.subscriptions.extend(self.open.extract_if(.., goes_on));
    }

    /// Continues these streams. Returns the requests that the server must get again.
    pub(super) fn adopt(&mut self, listeners: SessionStreams) -> Vec<Bytes> {
        if let Some(stream) = listeners.stream {
            for kept in self.kept.drain(..) {
                // A new stream has room for all buffered messages.
                drop(stream.try_send(kept.event));
            }
            self.listener = Some(stream);
        }
        let mut requests = Vec::new();
        for request in listeners.subscriptions {
            let (number, body) = self.numbered(request.repeatable.as_deref().unwrap_or_default());
            self.open.push(PendingRequest { number, ..request });
            requests.push(body);
        }
        requests
    }

    /// Returns the numbers to cancel. The client of an adopted subscription knows only the old one.
    pub(super) fn drop_deserted_subscriptions(&mut self) -> Vec<u64> {
        self.open.extract_if(.., |open| open.events.is_closed()).map(|open| open.number).collect()
    }

    /// Closes all streams, because the server has ended.
    pub(super) fn end(&mut self) {
        self.ended = true;
        for request in self.open.drain(..) {
            self.history.note_unanswered(&request);
        }
        self.listener = None;
        self.kept.clear();
    }

    /// Routes a line from the server.
    pub(super) fn take(&mut self, line: Bytes) -> LineRoute {
        let envelope = EnvelopeScanner::of(&line);
        if !envelope.is_message() {
            return LineRoute::Skipped;
        }
        match inspect(&line) {
            ServerMessage::Response(answer) => self.answer(&answer, &line),
            ServerMessage::Notification { method } => self.notify(&method, line),
            // The gateway can respond to a ping itself, without delay.
            ServerMessage::Request { id, method } if method == "ping" => {
                LineRoute::Answered(pong(&id))
            }
            ServerMessage::Request { id, method } => {
                if self.recipient(true).is_none() && !self.lets_through(&method) {
                    return LineRoute::Answered(reply::method_denied(&id, &method).body);
                }
                if self.place(line, MessageRank::Request) {
                    return LineRoute::Placed;
                }
                let text = "the client has too many unread requests; try again later";
                LineRoute::Answered(
                    reply::error(200, Some(&id), reply::UNAVAILABLE, text, None).body,
                )
            }
            ServerMessage::Invalid(fault) => {
                self.fail(&envelope, ResponseReadError::Unreadable(fault))
            }
        }
    }

    /// Ends the request whose response cannot be forwarded.
    pub(super) fn fail(&mut self, line: &EnvelopeScanner, error: ResponseReadError) -> LineRoute {
        let Some(request) = line.responds_to().and_then(|number| self.close(number)) else {
            return LineRoute::Skipped;
        };
        request.last.send(StdioMessage::Last(Err(error)));
        LineRoute::Response { is_result: false }
    }

    fn notify(&mut self, method: &str, line: Bytes) -> LineRoute {
        if method == ACKNOWLEDGED
            && let Some(named) = IdPositions::of(&line).subscription.and_then(|id| number(id.get()))
            && let Some(request) = self.open.iter_mut().find(|open| open.number == named)
            && std::mem::replace(&mut request.is_acknowledged, true)
        {
            // The client has had the acknowledgment of an earlier process.
            return LineRoute::Alive;
        }
        let is_report = matches!(method, PROGRESS | "notifications/message");
        self.place(line, if is_report { MessageRank::Report } else { MessageRank::Notification });
        if method == PROGRESS { LineRoute::Alive } else { LineRoute::Placed }
    }

    fn lets_through(&self, method: &str) -> bool {
        self.era == Era::Legacy && self.may_ask.allows(method)
    }

    fn listener(&self) -> Option<&mpsc::Sender<StdioMessage>> {
        self.listener.as_ref().filter(|to| !to.is_closed())
    }

    /// The stream for a server-initiated message that names no request: that of the newest eligible
    /// request, or else the listener's, or else that of a last resort.
    fn recipient(&self, asks: bool) -> Option<&mpsc::Sender<StdioMessage>> {
        let newest = |is_last_resort: bool| {
            let mut eligible = self.open.iter().filter(|open| open.may_ask || !asks);
            eligible.rfind(|open| open.is_last_resort == is_last_resort).map(|open| &open.events)
        };
        newest(false).or_else(|| self.listener()).or_else(|| newest(true))
    }

    fn answer(&mut self, answer: &RpcResponse, line: &Bytes) -> LineRoute {
        self.history.unanswered.clear();
        let named = match (&answer.id, &*self.open) {
            (Some(id), _) => number(id.token()),
            // A parse error has no ID. It can be attributed only if exactly one request is open.
            (None, [only]) if !self.gave_up => Some(only.number),
            (None, _) => None,
        };
        let Some(request) = named.and_then(|number| self.close(number)) else {
            return LineRoute::Alive;
        };
        let is_result = answer.class != ResponseClass::RpcError;
        let message = match IdPositions::of(line).id {
            Some(part) => reworded(line, &mut [(part, request.id.token())]),
            None => line.clone(),
        };
        let is_over = matches!(answer.task, Some(TaskState::Cancelled | TaskState::Ended(_)));
        let report = if is_over { HandleReport::Done } else { HandleReport::Open };
        let handles = answer.handed.iter().map(|text| report(Handle::of(text))).collect();
        request.last.send(StdioMessage::Last(Ok(ServerAnswer { message, is_result, handles })));
        LineRoute::Response { is_result }
    }

    /// Routes a message that is not a response: to the request that it names, or else to its
    /// [recipient](Self::recipient). Otherwise it is buffered. Returns whether there was room.
    fn place(&mut self, line: Bytes, rank: MessageRank) -> bool {
        let (named, line) = self.in_clients_words(line);
        let whose = match named {
            Some(number) => {
                let open = self.open.iter().find(|open| open.number == number);
                open.map(|open| &open.events).or_else(|| self.listener())
            }
            None => self.recipient(rank == MessageRank::Request),
        };
        let higher_ranks = match rank {
            MessageRank::Report => 2,
            MessageRank::Notification => 1,
            MessageRank::Request => 0,
        };
        let kib = u32::try_from(line.len() >> 10).unwrap_or(u32::MAX).saturating_add(1);
        let room = Arc::clone(&self.room).try_acquire_many_owned(kib).ok();
        let leaves_reserve = self.room.available_permits() >= higher_ranks * RESERVED_KIB
            && whose.is_none_or(|events| events.capacity() > higher_ranks * RESERVED_MESSAGES);
        let room = if leaves_reserve { room } else { None };
        let Some(room) = room else {
            tracing::debug!(
                "a client reads more slowly than its server writes; dropping a message"
            );
            return false;
        };
        let event = StdioMessage::Event(line, room);
        let unsent = match whose {
            Some(events) => events.try_send(event).err().map(|closed| closed.into_inner()),
            None => Some(event),
        };
        unsent.is_none_or(|event| self.keep(KeptMessage { rank, event }))
    }

    /// The request that a message names, and the message with that client's own ID or token.
    fn in_clients_words(&self, line: Bytes) -> (Option<u64>, Bytes) {
        let names = IdPositions::of(&line);
        let told = names.progress.and_then(|part| {
            let number = number(part.get())?;
            let (_, token) = self.progress.iter().find(|(known, _)| *known == number)?;
            Some((number, part, token.clone()))
        });
        let told = told.or_else(|| {
            let part = names.subscription?;
            let number = number(part.get())?;
            let open = self.open.iter().find(|open| open.number == number)?;
            let token = open.id.token();
            // Keep the server's JSON type, because some servers turn a number into a string.
            let is_made_text = part.get().starts_with('"') && !token.starts_with('"');
            let token = if is_made_text { format!("\"{token}\"") } else { token.to_owned() };
            Some((number, part, token))
        });
        match told {
            Some((number, part, token)) => (Some(number), reworded(&line, &mut [(part, &token)])),
            None => (None, line),
        }
    }

    /// A full buffer drops its oldest message of the lowest rank, but never a request.
    fn keep(&mut self, message: KeptMessage) -> bool {
        if self.kept.len() >= KEPT_MAX {
            let lowest = self.kept.iter().enumerate().min_by_key(|(_, kept)| kept.rank);
            let droppable = message.rank.min(MessageRank::Notification);
            let Some((at, _)) = lowest.filter(|(_, kept)| kept.rank <= droppable) else {
                return false;
            };
            self.kept.remove(at);
        }
        self.kept.push_back(message);
        true
    }
}

#[cfg(test)]
mod tests;
