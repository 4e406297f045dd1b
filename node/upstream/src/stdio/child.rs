//! The lifecycle of one stdio server process.
//!
//! A line is written before the admit timeout or not at all, and completely or not at all, even if
//! callers cancel. Once its first byte is written, the message may have run.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use parking_lot::{Mutex, MutexGuard};
use tokio::process::ChildStdout;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use tollbook_base::clock::{Clock, Moment};
use tollbook_mcp::{Era, Id, sse};

use super::faults::StdioFaults;
use super::launch::Supervisor;
use super::process::{join_lines, retain_last_lines, split, terminate};
use super::routing::{LineRoute, OPEN_MAX, RegisteredRequest, Routing, StdioMessage};
use super::transport::InputChannel;
use super::{ProcessOwner, ServerRequestFilter};
use crate::headers::{JSON, SESSION_ID};
use crate::mask::SecretMask;
use crate::secret::SentCredentials;
use crate::{NotSent, ReplyBody, ResponseReadError, pool};

/// How long a process gets to exit after its stdin is closed, before it is sent `SIGTERM`.
const ENDS_WITHIN: Duration = Duration::from_secs(1);
/// The timeout for writing the gateway's own messages: a cancellation, or a response.
const MENTION_WITHIN: Duration = Duration::from_secs(5);
/// After this much silence the response becomes an event stream, so that keep-alive comments can be
/// sent to the client.
const EVENTS_BEGIN_AFTER: Duration = Duration::from_secs(15);
/// How long to keep reading stderr after the process has exited.
const LAST_WORDS_WAIT: Duration = Duration::from_millis(100);

/// A handle to a running per-session server: a process, or an HTTP+SSE stream.
#[derive(Debug)]
pub(super) struct Child {
    /// The legacy session ID. A modern process has no session.
    pub(super) session: String,
    pub(super) holder: ProcessOwner,
    pub(super) era: Era,
    /// Cancelled to stop the server, and once it has ended.
    pub(super) end: CancellationToken,
    clock: Clock,
    way: InputChannel,
    /// Removes the server's credentials from its messages.
    mask: Option<Arc<SecretMask>>,
    routing: Mutex<Routing>,
    used: Mutex<Moment>,
    failed: AtomicBool,
    /// The stored credentials that the server was started with.
    carried: OnceLock<SentCredentials>,
    /// A credential has changed since the start, so the server gets no new calls.
    outdated: AtomicBool,
    /// The process ID of a stdio server's supervisor.
    pub(super) supervisor: OnceLock<Option<u32>>,
}

/// The parameters for starting a process.
pub(super) struct ChildStart<'a> {
    pub(super) supervisor: Supervisor,
    pub(super) session: String,
    pub(super) holder: ProcessOwner,
    pub(super) era: Era,
    pub(super) clock: Clock,
    pub(super) line_bytes: usize,
    /// Values to hide in the server's stderr.
    pub(super) secrets: Vec<String>,
    pub(super) mask: Option<Arc<SecretMask>>,
    pub(super) tasks: &'a TaskTracker,
    pub(super) faults: Arc<StdioFaults>,
}

/// A message whose first byte was sent. Dropping it before the response sends the server a
/// cancellation. The request may still have run.
#[derive(Debug)]
pub struct SentMessage {
    awaited: Option<Awaited>,
    /// Whether the request is `server/discover`, which detects the server's era.
    discovers: bool,
    opens: bool,
    clock: Clock,
}

/// Receives a request's messages until its response.
#[derive(Debug)]
struct Awaited {
    child: Arc<Child>,
    /// The request's ID as the server sees it.
    number: u64,
    messages: mpsc::Receiver<StdioMessage>,
    is_done: bool,
}

/// The body of a process's response: a buffered message, or events as they arrive.
#[derive(Debug)]
struct StdioReply {
    first: Option<Bytes>,
    rest: Rest,
}

#[derive(Debug)]
enum Rest {
    Answer(Awaited),
    Listener(mpsc::Receiver<StdioMessage>),
    Nothing,
}

impl Child {
    /// Creates a handle that writes to `way` until `end` is cancelled.
    pub(super) fn new(
        session: String,
        holder: ProcessOwner,
        era: Era,
        end: CancellationToken,
        (way, mask): (InputChannel, Option<Arc<SecretMask>>),
        clock: Clock,
    ) -> Arc<Self> {
        Arc::new(Self {
            session,
            holder,
            era,
            end,
            clock,
            way,
            mask,
            routing: Mutex::new(Routing::new(era)),
            used: Mutex::new(clock.moment()),
            failed: AtomicBool::new(false),
            carried: OnceLock::new(),
            outdated: AtomicBool::new(false),
            supervisor: OnceLock::new(),
        })
    }

    /// Sets the stored credentials that the server was started with.
    pub(super) fn begun_with(&self, carried: SentCredentials) {
        self.carried.get_or_init(|| carried);
    }

    /// The stored credentials that the server was started with.
    pub(super) fn carried(&self) -> &[(String, u64)] {
        self.carried.get().map_or(&[], Vec::as_slice)
    }

    /// Whether the server was started with these credentials. If not, it stops after its calls.
    pub(super) fn is_current(&self, kept: &[(String, u64)]) -> bool {
        let is_current = self.carried() == kept;
        self.outdated.fetch_or(!is_current, Ordering::Relaxed);
        is_current
    }

    /// Whether the server must stop once it is idle.
    pub(super) fn is_outdated(&self) -> bool {
        self.outdated.load(Ordering::Relaxed)
    }

    /// Starts a process. Its tasks run on `tasks` and end with it.
    pub(super) fn start(start: ChildStart<'_>) -> std::io::Result<Arc<Self>> {
        let ChildStart {
            supervisor,
            session,
            holder,
            era,
            clock,
            line_bytes,
            secrets,
            mask,
            tasks,
            faults,
        } = start;
        let exited = CancellationToken::new();
        let relaying = exited.clone().drop_guard();
        let mut process = supervisor.spawn(&exited)?;
        let gone = || std::io::Error::from(std::io::ErrorKind::BrokenPipe);
        let stdin = process.stdin.take().ok_or_else(gone)?;
        let stdout = process.stdout.take().ok_or_else(gone)?;
        let stderr = process.stderr.take().ok_or_else(gone)?;
        let end = CancellationToken::new();
        let way = InputChannel::to(stdin, end.clone(), clock, tasks);
        let child = Self::new(session, holder, era, end, (way, mask), clock);
        child.supervisor.get_or_init(|| process.id());
        let kept = Arc::clone(&child);
        tasks.spawn(async move {
            let mut words = VecDeque::new();
            let hear = async {
                let late = async {
                    exited.cancelled().await;
                    tokio::time::sleep(LAST_WORDS_WAIT).await;
                };
                let hidden = (kept.mask.as_deref(), &*secrets);
                tokio::select! {
                    () = retain_last_lines(stderr, hidden, &mut words) => {}
                    () = late => {}
                }
            };
            let keep = async {
                let ended = kept.keep(process, stdout, line_bytes).await;
                drop(relaying);
                ended
            };
            let (ended, ()) = tokio::join!(keep, hear);
            if let Some(status) = ended {
                let words = join_lines(words);
                tracing::warn!(status, words, "a stdio server exited unexpectedly");
                let words = Some(&*words).filter(|words| !words.is_empty());
                let words = words.unwrap_or("nothing");
                faults.note(holder, format!("its process exited; stderr: {words}"));
            }
        });
        Ok(child)
    }

    /// Reads the output until the process ends or is stopped. Returns its status if it ended
    /// itself.
    async fn keep(
        &self,
        mut process: tokio::process::Child,
        stdout: ChildStdout,
        line_bytes: usize,
    ) -> Option<String> {
        let by_itself = tokio::select! {
            () = self.read(stdout, line_bytes) => true,
            () = self.end.cancelled() => false,
        };
        let works = self.is_over();
        self.failed.store(by_itself && !works, Ordering::Relaxed);
        if tokio::time::timeout(ENDS_WITHIN, process.wait()).await.is_err() {
            terminate(&process);
        }
        let status = process.wait().await;
        by_itself
            .then(|| status.map_or_else(|error| error.to_string(), |status| status.to_string()))
    }

    /// Marks the server as ended, and notifies all waiters. Returns whether it ever responded.
    pub(super) fn is_over(&self) -> bool {
        // This closes the process's stdin, which asks it to exit.
        self.end.cancel();
        let mut routing = self.routing();
        routing.end();
        routing.has_answered
    }

    /// Routes a message from the server to its recipient.
    pub(super) fn hear(&self, mut message: Bytes) {
        if let Some(mask) = &self.mask {
            message = mask.message(message);
        }
        let taken = self.routing().take(message);
        match taken {
            LineRoute::Answered(answer) => self.mention(&answer),
            LineRoute::Nothing => {
                tracing::debug!("a server sent a message that matches no request");
            }
            LineRoute::Placed => {}
        }
    }

    /// Reads the process's messages until it closes its stdout.
    async fn read(&self, stdout: ChildStdout, line_bytes: usize) {
        let mut lines = split(stdout, line_bytes);
        loop {
            match lines.next().await {
                Some(Ok(line)) => {
                    let line = Bytes::copy_from_slice(line.trim_ascii_end());
                    if !line.is_empty() {
                        self.hear(line);
                    }
                }
                // Probably a response. End the session, or its client would wait until the timeout.
                Some(Err(error)) => {
                    tracing::warn!(%error, "cannot parse the output of a stdio server");
                    return;
                }
                None => return,
            }
        }
    }

    /// Whether this is a local process rather than an HTTP+SSE stream.
    pub(super) fn is_process(&self) -> bool {
        matches!(self.way, InputChannel::Lines(_))
    }

    /// Whether the server exited before it responded to anything.
    pub(super) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Relaxed)
    }

    /// Whether the server can take another request.
    pub(super) fn has_room(&self) -> bool {
        !self.end.is_cancelled() && self.routing().has_room()
    }

    /// Sets which requests the server may make while no client listens.
    pub(super) fn set_request_filter(&self, may_ask: ServerRequestFilter) {
        self.routing().set_request_filter(may_ask);
    }

    /// When the server was last used. `None` if a client is waiting or listening now.
    pub(super) fn idle_since(&self) -> Option<Moment> {
        let idle = self.routing().is_idle();
        idle.then(|| *self.used.lock())
    }

    /// Writes a request, and returns a handle for its response.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        id: Id,
        method: &str,
        body: &[u8],
        by: Moment,
    ) -> Result<SentMessage, NotSent> {
        let asked = self.routing().ask(id, method, body);
        let Some(RegisteredRequest { number, body, messages }) = asked else {
            return Err(if self.end.is_cancelled() {
                NotSent::HandedBack { connections: 1 }
            } else {
                NotSent::PoolFull { connections: OPEN_MAX }
            });
        };
        // From here on, dropping this future withdraws the request.
        let mut awaited = Awaited { child: Arc::clone(self), number, messages, is_done: false };
        if let Err(unsent) = self.tell(&body, by).await {
            awaited.is_done = true;
            self.routing().take_back(number);
            return Err(unsent);
        }
        Ok(SentMessage {
            awaited: Some(awaited),
            discovers: method == "server/discover",
            opens: method == "initialize",
            clock: self.clock,
        })
    }

    /// Writes a notification, or the response to one of the server's requests.
    pub(super) async fn note(&self, body: &[u8], by: Moment) -> Result<SentMessage, NotSent> {
        let notice = self.routing().notice(body);
        if let Some(notice) = notice {
            self.tell(&notice, by).await?;
        }
        Ok(SentMessage { awaited: None, discovers: false, opens: false, clock: self.clock })
    }

    /// Opens the stream for all further messages that belong to no request.
    pub(super) fn listen(&self) -> Response<ReplyBody> {
        let listener = self.routing().listen();
        let messages = StdioReply { first: None, rest: Rest::Listener(listener) };
        events(messages, self.clock)
    }

    async fn tell(&self, body: &[u8], by: Moment) -> Result<(), NotSent> {
        *self.used.lock() = self.clock.moment();
        self.way.tell(body, by, &self.end, self.clock).await
    }

    /// Sends the server a message without waiting for it to be written.
    fn mention(&self, body: &[u8]) {
        let by = self.clock.moment().after(MENTION_WITHIN);
        self.way.mention(body, by);
    }

    fn routing(&self) -> MutexGuard<'_, Routing> {
        self.routing.lock()
    }
}

impl Drop for Awaited {
    /// Only a courtesy to the server. The call's outcome is decided elsewhere.
    fn drop(&mut self) {
        if self.is_done || !self.child.routing().give_up(self.number) {
            return;
        }
        let number = self.number;
        let params = format!(r#"{{"requestId":{number}}}"#);
        let cancelled =
            format!(r#"{{"jsonrpc":"2.0","method":"notifications/cancelled","params":{params}}}"#);
        self.child.mention(cancelled.as_bytes());
    }
}

impl SentMessage {
    /// Waits for the start of the response until `deadline`.
    pub(crate) async fn response(
        self,
        deadline: Moment,
    ) -> Result<Response<ReplyBody>, ResponseReadError> {
        let Some(mut awaited) = self.awaited else {
            return Ok(plain(StatusCode::ACCEPTED, Bytes::new(), self.clock));
        };
        let silent = self.clock.moment().after(EVENTS_BEGIN_AFTER);
        let first = self.clock.within(silent.min(deadline), awaited.messages.recv()).await;
        let session = awaited.child.session.clone();
        let mut response = match first {
            Err(_late) if silent < deadline => {
                let messages = StdioReply { first: None, rest: Rest::Answer(awaited) };
                events(messages, self.clock)
            }
            Err(_late) => return Err(ResponseReadError::TimedOut),
            Ok(None) => return Err(ResponseReadError::Ended),
            Ok(Some(StdioMessage::Event(first, _room))) => {
                let messages = StdioReply {
                    first: Some(sse::frame(&first).into()),
                    rest: Rest::Answer(awaited),
                };
                events(messages, self.clock)
            }
            Ok(Some(StdioMessage::Last(answer))) => {
                awaited.is_done = true;
                let status = match awaited.child.era {
                    Era::Modern => status_of(&answer, self.discovers),
                    Era::Legacy => StatusCode::OK,
                };
                plain(status, answer, self.clock)
            }
        };
        if self.opens
            && let Ok(session) = HeaderValue::try_from(session)
        {
            response.headers_mut().insert(SESSION_ID, session);
        }
        Ok(response)
    }
}

/// The HTTP status for a stdio server's response in the modern era, where protocol errors have
/// their own statuses. Any other error to `server/discover` means an older server. Over HTTP the
/// status signals that, and clients fall back to `initialize`.
fn status_of(answer: &[u8], discovers: bool) -> StatusCode {
    let answer: serde_json::Value = serde_json::from_slice(answer).unwrap_or_default();
    let Some(error) = answer.get("error") else {
        return StatusCode::OK;
    };
    match error.get("code").and_then(serde_json::Value::as_i64) {
        Some(-32_022..=-32_020) => StatusCode::BAD_REQUEST,
        _ if discovers => StatusCode::BAD_REQUEST,
        Some(-32_601) => StatusCode::NOT_FOUND,
        Some(_) | None => StatusCode::OK,
    }
}

fn events(messages: StdioReply, clock: Clock) -> Response<ReplyBody> {
    let mut response = Response::new(ReplyBody::of_stdio(messages, clock));
    let kind = HeaderValue::from_static("text/event-stream");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

/// A complete, non-streamed response.
pub(super) fn plain(status: StatusCode, body: Bytes, clock: Clock) -> Response<ReplyBody> {
    let has_body = !body.is_empty();
    let messages = StdioReply { first: Some(body).filter(|_| has_body), rest: Rest::Nothing };
    let mut response = Response::new(ReplyBody::of_stdio(messages, clock));
    *response.status_mut() = status;
    if has_body {
        response.headers_mut().insert(CONTENT_TYPE, JSON);
    }
    response
}

impl pool::Messages for StdioReply {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(first));
        }
        let next = match &mut self.rest {
            Rest::Answer(awaited) => awaited.messages.poll_recv(context),
            Rest::Listener(messages) => messages.poll_recv(context),
            Rest::Nothing => return Poll::Ready(None),
        };
        next.map(|message| match message? {
            StdioMessage::Event(line, _room) => Some(sse::frame(&line).into()),
            StdioMessage::Last(line) => {
                if let Rest::Answer(awaited) = &mut self.rest {
                    awaited.is_done = true;
                }
                self.rest = Rest::Nothing;
                Some(sse::frame(&line).into())
            }
        })
    }

    fn is_done(&self) -> bool {
        self.first.is_none() && matches!(self.rest, Rest::Nothing)
    }
}

#[cfg(test)]
mod tests;
