//! Sends messages to a per-session server: as lines on its stdin, or as HTTP requests for HTTP+SSE.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method};
use tokio::io::AsyncWriteExt as _;
use tokio::process::ChildStdin;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::text_files::one_line;
use tollbook_base::clock::{Clock, Moment};

use crate::{NotSent, Outgoing, Pool, Target};

/// The most lines that are queued for a server's stdin.
const LINES_MAX: usize = 64;
/// The timeout for a server to acknowledge a message. The response itself comes on the stream.
const TAKEN_WITHIN: Duration = Duration::from_secs(30);
/// The size limit for that acknowledgment.
const TAKEN_BYTES_MAX: usize = 64 << 10;

/// The channel on which a per-session server receives messages.
#[derive(Debug)]
pub(super) enum InputChannel {
    Lines(mpsc::Sender<StdinLine>),
    Posts(Arc<SseMessageEndpoint>),
}

/// A message that is queued for stdin.
#[derive(Debug)]
pub(super) struct StdinLine {
    bytes: Vec<u8>,
    by: Moment,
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
    /// Cancelled when a message is not accepted, because its response would never arrive.
    pub(super) end: CancellationToken,
}

impl InputChannel {
    /// A channel that writes to a process's stdin until `end` is cancelled.
    pub(super) fn to(
        stdin: ChildStdin,
        end: CancellationToken,
        clock: Clock,
        tasks: &TaskTracker,
    ) -> Self {
        let (lines, waiting) = mpsc::channel(LINES_MAX);
        tasks.spawn(write(stdin, waiting, end, clock));
        Self::Lines(lines)
    }

    /// Sends a message. Nothing is sent if the first byte cannot go out before `by`.
    pub(super) async fn tell(
        &self,
        body: &[u8],
        by: Moment,
        end: &CancellationToken,
        clock: Clock,
    ) -> Result<(), NotSent> {
        let lines = match self {
            Self::Lines(lines) => lines,
            Self::Posts(posts) => return posts.send(Bytes::copy_from_slice(body), by).await,
        };
        let (begins, mut begun) = oneshot::channel();
        let line = StdinLine { bytes: one_line(body), by, begins: Some(begins) };
        let queued = async {
            lines.send(line).await.ok()?;
            (&mut begun).await.ok()
        };
        match clock.within(by, queued).await {
            Ok(Some(())) => Ok(()),
            Ok(None) if end.is_cancelled() => Err(NotSent::HandedBack { connections: 1 }),
            Ok(None) => Err(NotSent::DeadlinePassed),
            Err(_late) => {
                // After `close` the write cannot begin. Check whether it began just before.
                begun.close();
                begun.try_recv().map_err(|_never| NotSent::DeadlinePassed)
            }
        }
    }

    /// Sends a message if there is room, without waiting for it to be written.
    pub(super) fn mention(&self, body: &[u8], by: Moment) {
        match self {
            Self::Lines(lines) => {
                let line = StdinLine { bytes: one_line(body), by, begins: None };
                drop(lines.try_send(line));
            }
            Self::Posts(posts) => {
                let (posts, body) = (Arc::clone(posts), Bytes::copy_from_slice(body));
                let tasks = posts.tasks.clone();
                tasks.spawn(async move { drop(posts.send(body, by).await) });
            }
        }
    }
}

impl SseMessageEndpoint {
    async fn send(&self, body: Bytes, by: Moment) -> Result<(), NotSent> {
        let outgoing = Outgoing { method: Method::POST, headers: self.headers.clone(), body };
        let sent = self.pool.send(&self.target, outgoing, by).await?;
        let deadline = self.clock.moment().after(TAKEN_WITHIN);
        let end = self.end.clone();
        self.tasks.spawn(async move {
            let taken = async {
                let response = sent.response(deadline).await.ok()?;
                let status = response.status();
                response.into_body().whole(TAKEN_BYTES_MAX, deadline).await.ok()?;
                status.is_success().then_some(())
            };
            if taken.await.is_none() {
                tracing::warn!("a server did not accept a message; ending its session");
                end.cancel();
            }
        });
        Ok(())
    }
}

/// Writes complete lines in order, until `end` is cancelled.
async fn write(
    mut stdin: ChildStdin,
    mut waiting: mpsc::Receiver<StdinLine>,
    end: CancellationToken,
    clock: Clock,
) {
    let lines = async {
        while let Some(line) = waiting.recv().await {
            let is_unwanted = |begins: oneshot::Sender<()>| begins.send(()).is_err();
            if clock.moment() >= line.by || line.begins.is_some_and(is_unwanted) {
                continue;
            }
            if stdin.write_all(&line.bytes).await.is_err() || stdin.flush().await.is_err() {
                break;
            }
        }
    };
    tokio::select! {
        () = lines => end.cancel(),
        () = end.cancelled() => {}
    }
}
