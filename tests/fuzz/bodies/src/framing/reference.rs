//! Runs hyper's HTTP/1.1 client on given bytes, without a socket or a runtime.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use http::{Method, Request, StatusCode};
use hyper::body::Body as _;
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::rt::{Read, ReadBufCursor, Write};

#[derive(Debug, PartialEq, Eq)]
pub(super) struct CompleteResponse {
    pub(super) status: StatusCode,
    pub(super) body: Vec<u8>,
}

/// What the server does after its last byte.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Afterwards {
    Close,
    Silence,
}

/// `None` if hyper rejects the response, or waits for more of it.
pub(super) fn read(
    method: &Method,
    pieces: Vec<&[u8]>,
    afterwards: Afterwards,
) -> Option<CompleteResponse> {
    let server = ScriptedServer { pieces: pieces.into(), afterwards, has_request: false };
    let mut builder = Builder::new();
    // The decoder accepts these two obsolete forms too.
    builder.allow_spaces_after_header_name_in_responses(true);
    builder.allow_obsolete_multiline_headers_in_responses(true);
    let (sender, connection) = run_until_stalled(builder.handshake(server))?.ok()?;
    let mut connection = Some(connection);
    let mut exchange = pin!(exchange(sender, method));
    run_until_stalled(poll_fn(|context| {
        drop(connection.take_if(|connection| Pin::new(connection).poll(context).is_ready()));
        exchange.as_mut().poll(context)
    }))?
}

async fn exchange(mut sender: SendRequest<String>, method: &Method) -> Option<CompleteResponse> {
    let request = Request::builder().method(method).body(String::new()).ok()?;
    let mut response = sender.send_request(request).await.ok()?;
    let mut body = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut response).poll_frame(context)).await {
        if let Some(data) = frame.ok()?.data_ref() {
            body.extend_from_slice(data);
        }
    }
    Some(CompleteResponse { status: response.status(), body })
}

fn run_until_stalled<F: Future>(future: F) -> Option<F::Output> {
    let woken = Arc::new(WakeFlag(AtomicBool::new(true)));
    let waker = Waker::from(Arc::clone(&woken));
    let mut future = pin!(future);
    while woken.0.swap(false, Ordering::Relaxed) {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(output);
        }
    }
    None
}

struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Sends one piece for each read, once the request has arrived.
struct ScriptedServer<'d> {
    pieces: VecDeque<&'d [u8]>,
    afterwards: Afterwards,
    has_request: bool,
}

impl Read for ScriptedServer<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        mut buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.has_request || (self.pieces.is_empty() && self.afterwards == Afterwards::Silence) {
            return Poll::Pending;
        }
        let piece = self.pieces.pop_front().unwrap_or_default();
        let (taken, rest) = piece.split_at(piece.len().min(buffer.remaining()));
        buffer.put_slice(taken);
        if !rest.is_empty() {
            self.pieces.push_front(rest);
        }
        Poll::Ready(Ok(()))
    }
}

impl Write for ScriptedServer<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.has_request = true;
        // A read may be waiting for the request.
        context.waker().wake_by_ref();
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
