//! Long responses from the audit log. Each says that it is alive while it has nothing to send,
//! stops when its client has gone or stalled, and has a turn only while it reads.

use std::error::Error;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::response::{IntoResponse as _, Response};
use futures_util::stream;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_util::sync::CancellationToken;

use tollbook_audit::read::RecordKind;
use tollbook_control::audit_log::AuditLog;
use tollbook_evidence::calls::CallsError;

use super::readers::OpenRead;
use crate::AdminContext;

/// Target size of a response chunk.
const CHUNK_BYTES: usize = 64 << 10;
/// Chunks that are buffered for a slow client.
const CHUNKS_WAITING: usize = 2;
const PROGRESS_EVERY: Duration = Duration::from_secs(2);
/// How long a client may leave a chunk unread, as a pager does.
const STALLED_AFTER: Duration = Duration::from_mins(5);

/// What a response sends while it has nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heartbeat {
    None,
    /// `{"progress":INDEX}`.
    Line,
    /// A line end, but only before the content.
    LeadingSpace,
}

impl Heartbeat {
    /// A client that does not ask for progress may take each line for a record.
    pub(super) fn asked_in(headers: &HeaderMap) -> Self {
        if headers.contains_key(tollbook_api::PROGRESS_HEADER) { Self::Line } else { Self::None }
    }
}

/// The reading end of a response, on a thread of its own.
pub(super) struct ResponseWriter {
    chunk: Vec<u8>,
    chunks: mpsc::Sender<Bytes>,
    shared: Arc<StreamProgress>,
    read: OpenRead,
    turn: Option<OwnedSemaphorePermit>,
    stopping: CancellationToken,
    runtime: Handle,
}

#[derive(Default)]
struct StreamProgress {
    reached: AtomicU64,
    abandoned: Arc<AtomicBool>,
}

impl ResponseWriter {
    /// Sends a record with `index` before its own fields.
    pub(super) fn push_record(&mut self, index: u64, record: &[u8]) -> io::Result<()> {
        push_line(index, record, &mut self.chunk);
        self.flush_if_full()
    }

    pub(super) fn push(&mut self, line: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.chunk, line)?;
        self.chunk.push(b'\n');
        self.flush_if_full()
    }

    fn flush_if_full(&mut self) -> io::Result<()> {
        if self.chunk.len() >= CHUNK_BYTES { self.flush() } else { Ok(()) }
    }

    /// Notes the progress, and flushes.
    pub(super) fn reach(&mut self, index: u64) -> io::Result<()> {
        self.shared.reached.store(index, Ordering::Relaxed);
        self.flush()
    }

    /// Becomes true when the client has gone, for work that sends nothing for a long time.
    pub(super) fn abandoned(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.shared.abandoned)
    }

    /// Sends what has been written, and waits for `pause`, both without a turn. Fails if the client
    /// has gone or the node is stopping, which ends the work.
    pub(super) fn flush_and_wait<T>(&mut self, pause: impl Future<Output = T>) -> io::Result<T> {
        self.turn = None;
        let chunk = std::mem::take(&mut self.chunk);
        let next_turn = async {
            if !chunk.is_empty() {
                self.chunks.send_timeout(chunk.into(), STALLED_AFTER).await.ok()?;
            }
            let awaited = pause.await;
            Some((self.read.turn().await?, awaited))
        };
        let next_turn = self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = self.chunks.closed() => None,
                () = self.stopping.cancelled() => None,
                turn = next_turn => turn,
            }
        });
        let (turn, awaited) = next_turn.ok_or(io::ErrorKind::BrokenPipe)?;
        self.turn = Some(turn);
        Ok(awaited)
    }
}

impl Write for ResponseWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.chunk.extend_from_slice(bytes);
        self.flush_if_full().map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.flush_and_wait(async {})
    }
}

/// Appends a record as a line, with `index` inserted before its own fields. Those stay byte for
/// byte as they were hashed. A `seal` record already has an index.
pub(super) fn push_line(index: u64, record: &[u8], lines: &mut Vec<u8>) {
    match record.strip_prefix(b"{") {
        Some(fields) if !RecordKind::Seal.is_of(record) => {
            lines.extend_from_slice(format!("{{\"index\":{index},").as_bytes());
            lines.extend_from_slice(fields);
        }
        Some(_) | None => lines.extend_from_slice(record),
    }
    lines.push(b'\n');
}

/// The sending end of a response. Hyper drops it when the client has gone.
struct ResponseReader {
    chunks: mpsc::Receiver<Bytes>,
    shared: Arc<StreamProgress>,
    heartbeat: Heartbeat,
    /// Whether all of the response was written.
    worker: tokio::task::JoinHandle<bool>,
}

impl Drop for ResponseReader {
    fn drop(&mut self) {
        self.shared.abandoned.store(true, Ordering::Relaxed);
    }
}

impl ResponseReader {
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        loop {
            let chunk = match tokio::time::timeout(PROGRESS_EVERY, self.chunks.recv()).await {
                Ok(Some(chunk)) if self.heartbeat == Heartbeat::LeadingSpace => {
                    self.heartbeat = Heartbeat::None;
                    chunk
                }
                Ok(Some(chunk)) => chunk,
                Ok(None) => {
                    let is_whole = (&mut self.worker).await.unwrap_or(false);
                    return if is_whole {
                        Ok(None)
                    } else {
                        Err(io::Error::other("the read failed"))
                    };
                }
                Err(_silent) => match self.heartbeat {
                    Heartbeat::None => continue,
                    Heartbeat::LeadingSpace => Bytes::from_static(b"\n"),
                    Heartbeat::Line => {
                        let reached = self.shared.reached.load(Ordering::Relaxed);
                        format!("{{\"progress\":{reached}}}\n").into()
                    }
                },
            };
            return Ok(Some((chunk, self)));
        }
    }
}

/// Runs `work` on a thread and streams what it writes. On failure the body is aborted, so that the
/// client does not mistake a partial response for a complete one.
pub(super) fn body(
    context: &AdminContext,
    read: OpenRead,
    heartbeat: Heartbeat,
    work: impl FnOnce(&mut ResponseWriter) -> Result<(), CallsError> + Send + 'static,
) -> Body {
    let (sender, chunks) = mpsc::channel(CHUNKS_WAITING);
    let shared = Arc::<StreamProgress>::default();
    let mut writer = ResponseWriter {
        chunk: Vec::new(),
        chunks: sender,
        shared: Arc::clone(&shared),
        read,
        turn: None,
        stopping: context.gateway.health.stopping.clone(),
        runtime: Handle::current(),
    };
    let audit_log = Arc::clone(&context.audit_log);
    let worker = tokio::task::spawn_blocking(move || {
        let done = writer.flush().map_err(CallsError::Output).and_then(|()| work(&mut writer));
        let is_done = done.inspect_err(|error| note_failure(&audit_log, error)).is_ok();
        // What was read before a failure is right.
        (writer.chunk.is_empty() || writer.flush().is_ok()) && is_done
    });
    let reader = ResponseReader { chunks, shared, heartbeat, worker };
    Body::from_stream(stream::try_unfold(reader, ResponseReader::next))
}

/// As [`body`], for JSON Lines.
pub(super) fn lines(
    context: &AdminContext,
    read: OpenRead,
    heartbeat: Heartbeat,
    work: impl FnOnce(&mut ResponseWriter) -> Result<(), CallsError> + Send + 'static,
) -> Response {
    ([(CONTENT_TYPE, "application/x-ndjson")], body(context, read, heartbeat, work)).into_response()
}

pub(super) fn note_failure(audit_log: &AuditLog, error: &CallsError) {
    if !matches!(error, CallsError::Output(error) if error.kind() == io::ErrorKind::BrokenPipe) {
        audit_log.damage.note(error);
        tracing::error!(error = error as &dyn Error, "reading the audit log failed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_one_index_and_the_records_own_bytes() {
        let outcome = r#""v":1,"k":"outcome","call":"c","t":2,"node":1,"grant":"gid"}"#;
        let seal = r#"{"v":1,"k":"seal","t":1,"node":1,"index":9}"#;
        let mut lines = Vec::new();
        push_line(7, format!("{{{outcome}").as_bytes(), &mut lines);
        push_line(9, seal.as_bytes(), &mut lines);
        assert_eq!(String::from_utf8(lines).unwrap(), format!("{{\"index\":7,{outcome}\n{seal}\n"));
    }
}
