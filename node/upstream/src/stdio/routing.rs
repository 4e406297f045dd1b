//! Routes a stdio server's messages to clients. The server writes one stream for all callers, and
//! only responses identify their request; this module decides where the other messages go.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use tollbook_mcp::inspect::{ResponseClass, RpcResponse, ServerMessage, inspect};
use tollbook_mcp::methods::TOOLS_LIST;
use tollbook_mcp::{Era, Id, reply};

use super::ServerRequestFilter;
use super::request_ids::{IdPositions, number, reworded};

/// The most concurrent requests to one process.
pub(super) const OPEN_MAX: usize = 256;
/// The most progress tokens to remember. They outlive the response, because a task continues.
const PROGRESS_MAX: usize = 2 * OPEN_MAX;
/// The most messages to buffer while they have no recipient. The oldest is dropped first.
const KEPT_MAX: usize = 64;
/// The most queued messages of one request, and the most queued KiB of one process. Further
/// messages are dropped, so that one slow client cannot delay the others, nor a server fill the
/// node's memory. A response has a reserved slot.
const WAITING_MAX: usize = 256;
const WAITING_KIB_MAX: usize = 16 << 10;

/// A message from the server.
#[derive(Debug)]
pub(super) enum StdioMessage {
    /// A message other than the response, with its share of the queue's memory budget.
    Event(Bytes, OwnedSemaphorePermit),
    /// The response.
    Last(Bytes),
}

/// The result of routing a line from the server.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LineRoute {
    /// The gateway must send this response itself, because no client will.
    Answered(Vec<u8>),
    /// The line is not a message, or is a response to no open request.
    Nothing,
    /// The message was routed to a client, or buffered for the next listener.
    Placed,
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
    kept: VecDeque<(Bytes, OwnedSemaphorePermit)>,
    room: Arc<Semaphore>,
    /// The server has returned a successful response, so it works.
    pub(super) has_answered: bool,
    ended: bool,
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
            has_answered: false,
            ended: false,
        }
    }

    /// Whether another request can be opened.
    pub(super) fn has_room(&self) -> bool {
        !self.ended && self.open.len() < OPEN_MAX
    }

    /// Whether no request is open and no client listens.
    pub(super) fn is_idle(&self) -> bool {
        self.open.is_empty() && self.listener().is_none()
    }

    /// Sets which server requests may be buffered from now on.
    pub(super) fn set_request_filter(&mut self, may_ask: ServerRequestFilter) {
        self.may_ask = may_ask;
    }

    /// Registers a request that is about to be written. `None` if there is no room.
    pub(crate) fn ask(&mut self, id: Id, method: &str, body: &[u8]) -> Option<RegisteredRequest> {
        if !self.has_room() {
            return None;
        }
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
        let (events, messages) = mpsc::channel(WAITING_MAX);
        let last = events.clone().try_reserve_owned();
        let last = last.expect("a channel that nobody has used has room");
        self.open.push(PendingRequest {
            number,
            id,
            may_ask: self.era == Era::Legacy && method != TOOLS_LIST,
            is_last_resort: method.ends_with("/list")
                || matches!(method, "ping" | "logging/setLevel"),
            events,
            last,
        });
        Some(RegisteredRequest { number, body: asked, messages })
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

    /// Forgets a request that was not written. Returns whether it was open.
    pub(super) fn take_back(&mut self, number: u64) -> bool {
        let before = self.open.len();
        self.open.retain(|open| open.number != number);
        self.open.len() < before
    }

    /// Abandons a request that was written. Returns whether it was open.
    pub(super) fn give_up(&mut self, number: u64) -> bool {
        let was_open = self.take_back(number);
        self.gave_up |= was_open;
        was_open
    }

    /// Opens the stream for messages that belong to no request, starting with the buffered ones.
    /// The previous listener's stream ends.
    pub(super) fn listen(&mut self) -> mpsc::Receiver<StdioMessage> {
        let (events, messages) = mpsc::channel(WAITING_MAX);
        for (line, room) in self.kept.drain(..) {
            // The channel has room for all buffered messages.
            drop(events.try_send(StdioMessage::Event(line, room)));
        }
        if !self.ended {
            self.listener = Some(events);
        }
        messages
    }

    /// Closes all streams, because the server has ended.
    pub(super) fn end(&mut self) {
        self.ended = true;
        self.open.clear();
        self.listener = None;
        self.kept.clear();
    }

    /// Routes a line from the server.
    pub(super) fn take(&mut self, line: Bytes) -> LineRoute {
        match inspect(&line) {
            ServerMessage::Response(answer) => self.answer(&answer, &line),
            ServerMessage::Notification { .. } => {
                self.place(line, false);
                LineRoute::Placed
            }
            // The gateway can respond to a ping itself, without delay.
            ServerMessage::Request { id, method } if method == "ping" => {
                let id = id.token();
                let alive = format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{{}}}}"#);
                LineRoute::Answered(alive.into())
            }
            ServerMessage::Request { id, method } => {
                if self.recipient(true).is_none() && !self.lets_through(&method) {
                    return LineRoute::Answered(reply::method_denied(&id, &method).body);
                }
                self.place(line, true);
                LineRoute::Placed
            }
            ServerMessage::Rubbish(_) => LineRoute::Nothing,
        }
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
        let at = match &answer.id {
            Some(id) => {
                let number = number(id.token());
                let is_it = |open: &PendingRequest| Some(open.number) == number;
                self.open.iter().position(is_it)
            }
            // A parse error has no ID. It can be attributed only if exactly one request is open.
            None => (self.open.len() == 1 && !self.gave_up).then_some(0),
        };
        let Some(at) = at else {
            return LineRoute::Nothing;
        };
        self.has_answered |= answer.class != ResponseClass::RpcError;
        let question = self.open.remove(at);
        let answer = match IdPositions::of(line).id {
            Some(part) => reworded(line, &mut [(part, question.id.token())]),
            None => line.clone(),
        };
        question.last.send(StdioMessage::Last(answer));
        LineRoute::Placed
    }

    /// Routes a message that is not a response: to the request that it names, or else to its
    /// [recipient](Self::recipient). Otherwise it is buffered.
    fn place(&mut self, line: Bytes, asks: bool) {
        let (named, line) = self.in_clients_words(line);
        let whose = match named {
            Some(number) => {
                let open = self.open.iter().find(|open| open.number == number);
                open.map(|open| &open.events).or_else(|| self.listener())
            }
            None => self.recipient(asks),
        };
        let kib = u32::try_from(line.len() >> 10).unwrap_or(u32::MAX).saturating_add(1);
        let Ok(room) = Arc::clone(&self.room).try_acquire_many_owned(kib) else {
            tracing::warn!(
                "a client is reading more slowly than its server writes; dropping messages"
            );
            return;
        };
        let Some(events) = whose else {
            return self.keep(line, room);
        };
        if let Err(TrySendError::Closed(StdioMessage::Event(line, room))) =
            events.try_send(StdioMessage::Event(line, room))
        {
            self.keep(line, room);
        }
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

    fn keep(&mut self, line: Bytes, room: OwnedSemaphorePermit) {
        if self.kept.len() >= KEPT_MAX {
            self.kept.pop_front();
        }
        self.kept.push_back((line, room));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(text: &str) -> Id {
        let ServerMessage::Request { id, .. } =
            inspect(format!(r#"{{"id":{text},"method":"x"}}"#).as_bytes())
        else {
            panic!("{text} is an id");
        };
        id
    }

    fn asked(routing: &mut Routing, method: &str, body: &str) -> RegisteredRequest {
        let asked = routing.ask(id("1"), method, body.as_bytes());
        asked.expect("room")
    }

    fn call(routing: &mut Routing, of: &str, token: &str) -> RegisteredRequest {
        let meta = format!(r#"{{"_meta":{{"progressToken":{token}}}}}"#);
        let body = format!(r#"{{"id":{of},"method":"tools/call","params":{meta}}}"#);
        let asked = routing.ask(id(of), "tools/call", body.as_bytes());
        asked.expect("room")
    }

    fn say(routing: &mut Routing, line: &str) -> LineRoute {
        routing.take(Bytes::copy_from_slice(line.as_bytes()))
    }

    fn result(number: u64) -> String {
        format!(r#"{{"id":{number},"result":{{}}}}"#)
    }

    /// The next message that is not a response.
    fn event(messages: &mut mpsc::Receiver<StdioMessage>) -> Option<Bytes> {
        match messages.try_recv() {
            Ok(StdioMessage::Event(line, _room)) => Some(line),
            Ok(StdioMessage::Last(_)) | Err(_) => None,
        }
    }

    fn last(messages: &mut mpsc::Receiver<StdioMessage>) -> Option<Bytes> {
        match messages.try_recv() {
            Ok(StdioMessage::Last(line)) => Some(line),
            Ok(StdioMessage::Event(..)) | Err(_) => None,
        }
    }

    /// Two clients of one grant use the same IDs, and share a process.
    #[test]
    fn a_response_reaches_its_request_with_the_clients_own_id() {
        let mut routing = Routing::new(Era::Legacy);
        let mut one = call(&mut routing, "1", "1");
        let mut two = call(&mut routing, "1", "1");
        let mut text = call(&mut routing, r#""é""#, "1");
        assert!(one.body != two.body);
        assert_eq!(say(&mut routing, &result(text.number)), LineRoute::Placed);
        assert_eq!(last(&mut text.messages).expect("its answer"), r#"{"id":"é","result":{}}"#);
        assert_eq!(say(&mut routing, &result(text.number)), LineRoute::Nothing);
        assert_eq!(say(&mut routing, &result(99)), LineRoute::Nothing);
        assert_eq!(say(&mut routing, "Server running on stdio"), LineRoute::Nothing);
        // Some servers turn all IDs into strings.
        let answer = format!(r#"{{"result":{{}},"id":"{}"}}"#, two.number);
        assert_eq!(say(&mut routing, &answer), LineRoute::Placed);
        assert_eq!(last(&mut two.messages).expect("its answer"), r#"{"result":{},"id":1}"#);
        // An error without an ID can only be for the one open request.
        assert!(one.messages.try_recv().is_err());
        let error = r#"{"id":null,"error":{"code":-32700}}"#;
        assert_eq!(say(&mut routing, error), LineRoute::Placed);
        assert!(last(&mut one.messages).is_some());
        assert!(routing.is_idle());
    }

    #[test]
    fn progress_is_routed_by_its_token_even_after_the_response() {
        let mut routing = Routing::new(Era::Legacy);
        let mut one = call(&mut routing, "1", r#""a""#);
        let mut two = call(&mut routing, "2", r#""a""#);
        let told = |token: &str| {
            format!(r#"{{"method":"notifications/progress","params":{{"progressToken":{token}}}}}"#)
        };
        let of_one = told(&one.number.to_string());
        say(&mut routing, &of_one);
        assert_eq!(event(&mut one.messages).expect("told"), told(r#""a""#));
        say(&mut routing, &result(one.number));
        assert!(last(&mut one.messages).is_some());
        // The call started a task, whose progress goes to the listener.
        let mut listener = routing.listen();
        say(&mut routing, &of_one);
        assert_eq!(event(&mut listener).expect("told"), told(r#""a""#));
        assert!(two.messages.try_recv().is_err());
    }

    #[test]
    fn a_notification_has_the_clients_own_subscription_id() {
        let mut routing = Routing::new(Era::Legacy);
        let mut one = call(&mut routing, "7", "1");
        let note = |word: &str| {
            let meta = format!(r#"{{"io.modelcontextprotocol/subscriptionId":{word}}}"#);
            format!(r#"{{"method":"notifications/x","params":{{"_meta":{meta}}}}}"#)
        };
        for (word, theirs) in
            [(format!("{}", one.number), "7"), (format!("\"{}\"", one.number), "\"7\"")]
        {
            say(&mut routing, &note(&word));
            assert_eq!(event(&mut one.messages).expect("told"), note(theirs));
        }
    }

    #[test]
    fn a_server_request_is_routed_to_a_client_that_can_respond() {
        let mut routing = Routing::new(Era::Legacy);
        routing.set_request_filter(ServerRequestFilter::by(|method| method == "roots/list"));
        let ask = r#"{"id":7,"method":"roots/list"}"#;
        assert_eq!(say(&mut routing, ask), LineRoute::Placed);
        let mut listener = routing.listen();
        assert_eq!(event(&mut listener).expect("kept until now"), ask);
        let mut one = call(&mut routing, "1", "1");
        let mut list = asked(&mut routing, TOOLS_LIST, r#"{"id":2,"method":"tools/list"}"#);
        assert_eq!(say(&mut routing, ask), LineRoute::Placed);
        assert_eq!(event(&mut one.messages).expect("the call's"), ask);
        assert!(list.messages.try_recv().is_err());
        assert!(listener.try_recv().is_err());
    }

    #[test]
    fn a_list_or_a_ping_takes_no_notification_from_a_call_or_the_listener() {
        let changed = r#"{"method":"notifications/resources/list_changed"}"#;
        for method in [TOOLS_LIST, "resources/templates/list", "ping", "logging/setLevel"] {
            let mut routing = Routing::new(Era::Legacy);
            let mut listener = routing.listen();
            let mut older = call(&mut routing, "1", "1");
            let mut newer = asked(&mut routing, method, r#"{"id":1}"#);
            say(&mut routing, changed);
            assert_eq!(event(&mut older.messages).expect(method), changed);
            say(&mut routing, &result(older.number));
            say(&mut routing, changed);
            assert_eq!(event(&mut listener).expect(method), changed);
            assert!(newer.messages.try_recv().is_err());
            drop(listener);
            say(&mut routing, changed);
            assert_eq!(event(&mut newer.messages).expect(method), changed);
        }
    }

    #[test]
    fn pings_and_undeliverable_requests_get_an_immediate_response() {
        let mut routing = Routing::new(Era::Legacy);
        let alive = br#"{"jsonrpc":"2.0","id":"p","result":{}}"#.to_vec();
        let ping = r#"{"id":"p","method":"ping"}"#;
        assert_eq!(say(&mut routing, ping), LineRoute::Answered(alive.clone()));
        let ask = r#"{"id":7,"method":"roots/list"}"#;
        let denied = |taken| match taken {
            LineRoute::Answered(answer) => String::from_utf8_lossy(&answer).contains("-31001"),
            LineRoute::Nothing | LineRoute::Placed => false,
        };
        assert!(denied(say(&mut routing, ask)), "nothing is let through");
        // While a list is being read, its client cannot respond to requests.
        let list = r#"{"id":2,"method":"tools/list"}"#;
        let mut list = asked(&mut routing, TOOLS_LIST, list);
        assert!(denied(say(&mut routing, ask)));
        // With a listener, the policy is checked on the listener's stream.
        drop(routing.listen());
        assert!(denied(say(&mut routing, ask)), "who listened has gone");
        let mut listener = routing.listen();
        assert_eq!(say(&mut routing, ask), LineRoute::Placed);
        assert_eq!(event(&mut listener).expect("heard"), ask);
        assert_eq!(say(&mut routing, ping), LineRoute::Answered(alive));
        assert!(list.messages.try_recv().is_err());
    }

    /// No client could respond, because the modern protocol has no server requests.
    #[test]
    fn a_request_from_a_modern_server_is_denied_immediately() {
        let mut routing = Routing::new(Era::Modern);
        routing.set_request_filter(ServerRequestFilter::by(|method| method == "roots/list"));
        let mut one = call(&mut routing, "1", "1");
        let taken = say(&mut routing, r#"{"id":7,"method":"roots/list"}"#);
        assert!(matches!(taken, LineRoute::Answered(_)), "{taken:?}");
        assert!(one.messages.try_recv().is_err());
    }

    #[test]
    fn an_abandoned_request_frees_its_slot_and_its_response_is_dropped() {
        let mut routing = Routing::new(Era::Legacy);
        for _ in 0..2 * OPEN_MAX {
            let gone = call(&mut routing, "1", "1");
            assert!(routing.give_up(gone.number));
            assert!(!routing.give_up(gone.number));
        }
        let mut next = call(&mut routing, "1", "1");
        assert_eq!(say(&mut routing, &result(1)), LineRoute::Nothing);
        let error = r#"{"id":null,"error":{"code":-32700}}"#;
        assert_eq!(say(&mut routing, error), LineRoute::Nothing, "whose is it?");
        assert!(next.messages.try_recv().is_err());
        for _ in 1..OPEN_MAX {
            call(&mut routing, "1", "1");
        }
        assert!(!routing.has_room());
        assert!(routing.ask(id("1"), "ping", b"{}").is_none());
        assert!(routing.take_back(next.number));
        assert!(routing.has_room());
        routing.end();
        assert!(!routing.has_room());
    }

    #[test]
    fn a_client_cancels_its_own_request_and_no_other() {
        let mut routing = Routing::new(Era::Legacy);
        let notice = |id: &str| {
            format!(r#"{{"method":"notifications/cancelled","params":{{"requestId":{id}}}}}"#)
        };
        let first = call(&mut routing, "\"a\"", "1");
        let cancelled = routing.notice(notice("\"a\"").as_bytes());
        assert_eq!(cancelled.expect("open"), notice(&first.number.to_string()));
        let number = notice(&first.number.to_string());
        assert_eq!(routing.notice(number.as_bytes()), None);
        let other = br#"{"method":"notifications/initialized"}"#;
        assert_eq!(routing.notice(other).expect("passes"), &other[..]);
    }

    #[test]
    fn a_stalled_client_still_gets_its_response_and_blocks_no_other() {
        let mut routing = Routing::new(Era::Legacy);
        let mut slow = call(&mut routing, "1", "1");
        let note = r#"{"method":"notifications/message"}"#;
        for _ in 0..2 * WAITING_MAX {
            assert_eq!(say(&mut routing, note), LineRoute::Placed);
        }
        assert_eq!(say(&mut routing, &result(slow.number)), LineRoute::Placed);
        let mut all = Vec::new();
        while let Ok(message) = slow.messages.try_recv() {
            all.push(message);
        }
        assert_eq!(all.len(), WAITING_MAX);
        assert_eq!(routing.room.available_permits(), WAITING_KIB_MAX - all.len() + 1);
        assert!(matches!(all.last(), Some(StdioMessage::Last(_))));
    }
}
