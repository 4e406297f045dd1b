//! Sends messages to a per-session server: as lines on its stdin, or as HTTP requests for HTTP+SSE.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method};
use parking_lot::Mutex;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use tollbook_base::clock::{Clock, Moment};

use super::StdioFailure;
use crate::text_files::one_line;
use crate::{NotSent, Outgoing, Pool, Target, with_causes};

/// The most lines that are queued for a server's stdin.
const LINES_MAX: usize = 64;
/// How long an acknowledgment is still read once nothing waits for it, to reuse its connection.
const LATE_ACKNOWLEDGMENT_WAIT: Duration = Duration::from_secs(5);
/// Stands for no timeout. The request's own deadline ends the wait.
const UNLIMITED_WAIT: Duration = Duration::from_hours(24 * 365);

/// The channel on which a per-session server receives messages. It exists before the server runs,
/// so that requests which arrive together can share one start.
#[derive(Debug)]
pub(super) enum InputChannel {
    Lines { queue: mpsc::Sender<StdinLine>, unread: Mutex<Option<mpsc::Receiver<StdinLine>>> },
    Posts(OnceLock<Arc<SseMessageEndpoint>>),
}

/// A message that is queued for stdin.
#[derive(Debug)]
pub(super) struct StdinLine {
    bytes: Vec<u8>,
    deadline: Moment,
    /// Notified just before the first byte is written. If it is closed, the line is no longer
    /// wanted. `None` if no caller waits.
    begins: Option<oneshot::Sender<()>>,
}

/// The message endpoint of an HTTP+SSE server (protocol 2024-11-05).
#[derive(Debug)]
pub(super) struct SseMessageEndpoint {
    pub(super) pool: Pool,
    pub(super) target: Target,
    pub(super) headers: HeaderMap,
    pub(super) clock: Clock,
    pub(super) tasks: TaskTracker,
    /// Cancelled when the session's stream ends.
    pub(super) stopped: CancellationToken,
    /// Gets the reason when a message is not accepted, because its response would never arrive.
    pub(super) rejections: mpsc::Sender<String>,
}

impl InputChannel {
    pub(super) fn new(is_stream: bool) -> Self {
        if is_stream {
            return Self::Posts(OnceLock::new());
        }
        let (queue, unread) = mpsc::channel(LINES_MAX);
        Self::Lines { queue, unread: Mutex::new(Some(unread)) }
    }

    pub(super) fn connect(&self, endpoint: SseMessageEndpoint) {
        if let Self::Posts(posts) = self {
            posts.get_or_init(|| Arc::new(endpoint));
        }
    }

    /// Fails the lines that wait for a process which will not start.
    pub(super) fn close(&self) {
        drop(self.take_unread());
    }

    fn take_unread(&self) -> Option<mpsc::Receiver<StdinLine>> {
        match self {
            Self::Lines { unread, .. } => unread.lock().take(),
            Self::Posts(_) => None,
        }
    }

    /// Writes complete lines in order, until the process closes its stdin.
    pub(super) async fn write_to(&self, mut stdin: impl AsyncWrite + Unpin, clock: Clock) {
        let Some(mut lines) = self.take_unread() else {
            return;
        };
        while let Some(line) = lines.recv().await {
            let is_unwanted = |begins: oneshot::Sender<()>| begins.send(()).is_err();
            if clock.moment() >= line.deadline || line.begins.is_some_and(is_unwanted) {
                continue;
            }
            if stdin.write_all(&line.bytes).await.is_err() || stdin.flush().await.is_err() {
                break;
            }
        }
    }

    /// Sends a message. Nothing is sent if the first byte cannot go out before `deadline`. The
    /// caller cancels `settled` when it no longer waits for a response.
    pub(super) async fn send(
        &self,
        body: &[u8],
        deadline: Moment,
        settled: CancellationToken,
        clock: Clock,
    ) -> Result<(), NotSent> {
        let queue = match self {
            Self::Lines { queue, .. } => queue,
            Self::Posts(posts) => {
                let endpoint = posts.get().ok_or(StdioFailure::Ended)?;
                return endpoint.send(Bytes::copy_from_slice(body), deadline, settled).await;
            }
        };
        let (begins, mut begun) = oneshot::channel();
        let line = StdinLine { bytes: one_line(body), deadline, begins: Some(begins) };
        let queued = async {
            queue.send(line).await.ok()?;
            (&mut begun).await.ok()
        };
        match clock.within(deadline, queued).await {
            Ok(Some(())) => Ok(()),
            Ok(None) if queue.is_closed() => Err(StdioFailure::Ended.into()),
            Ok(None) => Err(NotSent::DeadlinePassed),
            Err(_late) => {
                // After `close` the write cannot begin. Check whether it began just before.
                begun.close();
                begun.try_recv().map_err(|_never| NotSent::DeadlinePassed)
            }
        }
    }

    /// Like `send`, for a message that gets no response.
    pub(super) async fn notify(
        &self,
        body: &[u8],
        deadline: Moment,
        clock: Clock,
    ) -> Result<(), NotSent> {
        self.send(body, deadline, already_settled(), clock).await
    }

    /// Sends messages if there is room, without waiting for them to be written. Together they take
    /// one place in the queue.
    pub(super) fn try_send(&self, bodies: &[impl AsRef<[u8]>], deadline: Moment) {
        match self {
            Self::Lines { queue, .. } => {
                let bytes = bodies.iter().flat_map(|body| one_line(body.as_ref())).collect();
                drop(queue.try_send(StdinLine { bytes, deadline, begins: None }));
            }
            Self::Posts(posts) => {
                let Some(endpoint) = posts.get() else {
                    return;
                };
                for body in bodies {
                    let body = Bytes::copy_from_slice(body.as_ref());
                    let sender = Arc::clone(endpoint);
                    let sent =
                        async move { drop(sender.send(body, deadline, already_settled()).await) };
                    endpoint.tasks.spawn(sent);
                }
            }
        }
    }
}

fn already_settled() -> CancellationToken {
    let settled = CancellationToken::new();
    settled.cancel();
    settled
}

impl SseMessageEndpoint {
    /// Some servers acknowledge a request only when its tool has finished, so the acknowledgment
    /// has as much time as the response.
    async fn send(
        self: &Arc<Self>,
        body: Bytes,
        deadline: Moment,
        settled: CancellationToken,
    ) -> Result<(), NotSent> {
        let outgoing = Outgoing { method: Method::POST, headers: self.headers.clone(), body };
        let sent = self.pool.send(&self.target, outgoing, deadline).await?;
        let endpoint = Arc::clone(self);
        self.tasks.spawn(async move {
            let unwanted = async {
                settled.cancelled().await;
                tokio::time::sleep(LATE_ACKNOWLEDGMENT_WAIT).await;
            };
            let response = tokio::select! {
                response = sent.response(endpoint.clock.moment().after(UNLIMITED_WAIT)) => response,
                () = unwanted => return,
                () = endpoint.stopped.cancelled() => return,
            };
            let reason = match response {
                Ok(response) if response.status().is_success() => {
                    return response.into_body().read_on(&endpoint.tasks);
                }
                Ok(response) => format!("status {}", response.status().as_u16()),
                Err(error) => with_causes(&error),
            };
            // Without the query, which has the session's ID.
            let path = endpoint.target.path().path();
            let reason = format!("did not accept a message at `{path}` ({reason})");
            drop(endpoint.rejections.try_send(reason));
        });
        Ok(())
    }
}
