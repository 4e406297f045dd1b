//! A minimal HTTP/1.1 client for the load generator: requests are prebuilt bytes, and each response
//! is read in the task that awaits it. A general client takes twice the CPU time, which a server on
//! the same machine would then lack.

use bytes::BytesMut;
use futures_util::FutureExt as _;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use tollbook_upstream::headers::is_event_stream;
use tollbook_upstream::http1::{MalformedResponse, ResponseDecoder};

use crate::fault::CallFault;
use crate::steps::ServerTiming;

/// A connection, with TLS or without.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// The size limit of a response's headers, of a chunk's size line, and of a trailer.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// The approximate size of one read.
const READ_BYTES: usize = 8 << 10;

/// An HTTP/1.1 client connection.
pub(crate) struct LoadSocket {
    stream: Box<dyn Socket>,
    /// Bytes that were received but not yet parsed.
    buffer: BytesMut,
    decoder: ResponseDecoder,
}

/// A response's status and relevant headers.
#[derive(Clone, Debug)]
pub(crate) struct ResponseHead {
    pub(crate) status: StatusCode,
    pub(crate) is_events: bool,
    /// The session ID that the server assigned.
    pub(crate) session: Option<HeaderValue>,
    pub(crate) timing: Option<ServerTiming>,
}

/// How much of a request was written before sending failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unsent {
    /// No byte was written.
    Whole,
    /// Some bytes were written.
    Part,
}

impl LoadSocket {
    pub(crate) fn new(stream: Box<dyn Socket>) -> Self {
        Self {
            stream,
            buffer: BytesMut::with_capacity(READ_BYTES),
            decoder: ResponseDecoder::new(HEAD_BYTES_MAX),
        }
    }

    /// Whether the last response was read to its end.
    pub(crate) fn is_settled(&self) -> bool {
        self.decoder.is_done()
    }

    /// Whether another request can be sent. A closed connection is detected without a system call,
    /// because the runtime already knows whether the socket is readable.
    pub(crate) fn is_open(&mut self) -> bool {
        let is_free = self.decoder.is_reusable() && self.buffer.is_empty();
        is_free && self.stream.read_buf(&mut self.buffer).now_or_never().is_none()
    }

    pub(crate) async fn send(&mut self, request: &[u8]) -> Result<(), Unsent> {
        let sent = self.stream.write(request).await;
        let sent = sent.map_err(|_closed| Unsent::Whole)?;
        let rest = request.get(sent..).unwrap_or_default();
        let sent = self.stream.write_all(rest).await;
        sent.map_err(|_closed| Unsent::Part)?;
        self.stream.flush().await.map_err(|_closed| Unsent::Part)
    }

    /// Reads the status line and headers of the next response.
    pub(crate) async fn head(&mut self) -> Result<ResponseHead, CallFault> {
        loop {
            if let Some(head) = self.decoder.head(&mut self.buffer, false).map_err(fault_of)? {
                return Ok(ResponseHead::of(&head));
            }
            if !self.read().await? {
                return Err(CallFault::Broken);
            }
        }
    }

    /// Appends the next part of the body to `to`, waiting if necessary. Returns false at its end.
    pub(crate) async fn more(&mut self, to: &mut Vec<u8>) -> Result<bool, CallFault> {
        loop {
            if let Some(data) = self.decoder.data(&mut self.buffer).map_err(fault_of)? {
                to.extend_from_slice(&data);
                return Ok(true);
            }
            if self.decoder.is_done() {
                return Ok(false);
            }
            if !self.read().await? && !self.decoder.end_input() {
                return Err(CallFault::Broken);
            }
        }
    }

    /// Reads more input, and returns false at its end.
    async fn read(&mut self) -> Result<bool, CallFault> {
        self.buffer.reserve(READ_BYTES);
        let read = self.stream.read_buf(&mut self.buffer).await;
        read.map(|bytes| bytes > 0).map_err(|_broken| CallFault::Broken)
    }
}

impl ResponseHead {
    fn of(response: &Response<()>) -> Self {
        let headers = response.headers();
        let mut timings = headers.get_all("server-timing").iter();
        Self {
            status: response.status(),
            is_events: headers.get(CONTENT_TYPE).is_some_and(is_event_stream),
            session: headers.get("mcp-session-id").cloned(),
            timing: timings.find_map(|value| ServerTiming::parse(value.as_bytes())),
        }
    }
}

const fn fault_of(malformed: MalformedResponse) -> CallFault {
    match malformed {
        MalformedResponse::HeadTooLarge { .. } => CallFault::TooLarge,
        MalformedResponse::Head | MalformedResponse::Length | MalformedResponse::Chunk => {
            CallFault::Unreadable
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a response that arrives in pieces of `piece` bytes. Also returns whether the
    /// connection can be reused.
    async fn read(answer: &str, piece: usize) -> (Result<(u16, String), CallFault>, bool) {
        let (near, mut far) = tokio::io::duplex(piece);
        let mut wire = LoadSocket::new(Box::new(near));
        let writes = async {
            far.write_all(answer.as_bytes()).await.expect("it is read");
            far
        };
        let reads = async {
            let head = wire.head().await?;
            let mut body = Vec::new();
            while wire.more(&mut body).await? {}
            Ok((head.status.as_u16(), String::from_utf8(body).expect("text")))
        };
        if answer.contains("close") {
            let (read, far) = tokio::join!(reads, async { drop(writes.await) });
            let () = far;
            return (read, wire.is_open());
        }
        let (read, _far) = tokio::join!(reads, writes);
        (read, wire.is_open())
    }

    #[tokio::test]
    async fn a_response_parses_the_same_for_any_read_size() {
        let chunks = "HTTP/1.1 200 OK\r\ntransfer-encoding: Chunked\r\n\r\n\
                      3;x=y\r\nabc\r\nA\r\n0123456789\r\n0\r\nx-t: 1\r\n\r\n";
        for (answer, status, body, is_open) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello", 200, "hello", true),
            ("HTTP/1.1 204 No Content\r\n\r\n", 204, "", true),
            (
                "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 404 X\r\ncontent-length: 0\r\n\r\n",
                404,
                "",
                true,
            ),
            (chunks, 200, "abc0123456789", true),
            (
                "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nhi",
                200,
                "hi",
                false,
            ),
            ("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\nto the end", 200, "to the end", false),
        ] {
            for piece in [1, 7, 4096] {
                let (read, open) = read(answer, piece).await;
                assert_eq!(read, Ok((status, body.to_owned())), "{answer} {piece}");
                assert_eq!(open, is_open, "{answer}");
            }
        }
    }

    #[tokio::test]
    async fn truncated_and_malformed_responses_are_different_faults() {
        let cut = "HTTP/1.1 200 OK\r\nX: close\r\nContent-Length: 9\r\n\r\nhell";
        assert_eq!(read(cut, 99).await.0, Err(CallFault::Broken));
        let odd = "SSH-2.0-OpenSSH\r\n\r\n";
        assert_eq!(read(odd, 99).await.0, Err(CallFault::Unreadable));
        let chunk = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nab\r\n";
        assert_eq!(read(chunk, 99).await.0, Err(CallFault::Unreadable));
    }
}
