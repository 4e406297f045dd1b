//! A minimal HTTP/1.1 client for the load generator: requests are prebuilt bytes, and each response
//! is read in the task that awaits it. A general client takes twice the CPU time, which a server on
//! the same machine would then lack.

use bytes::{Buf as _, BytesMut};
use futures_util::FutureExt as _;
use http::{HeaderValue, StatusCode};
use httparse::{EMPTY_HEADER, Header, Status, parse_chunk_size};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::fault::CallFault;
use crate::steps::ServerTiming;

/// A connection, with TLS or without.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// The most headers in one response.
const HEADERS_MAX: usize = 100;
/// The size limit of a response's headers, of a chunk's size line, and of a trailer.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// The approximate size of one read.
const READ_BYTES: usize = 8 << 10;
/// The `Content-Type` prefix of an event stream.
const EVENTS: &[u8] = b"text/event-stream";

/// An HTTP/1.1 client connection.
pub(crate) struct LoadSocket {
    stream: Box<dyn Socket>,
    /// Bytes that were received but not yet parsed.
    buffer: BytesMut,
    body: LoadBodyPosition,
    /// The server closes the connection after this response.
    closes: bool,
}

/// The parser's state within a response body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LoadBodyPosition {
    /// In a chunk, with this many bytes left.
    Chunk(u64),
    /// Before a chunk's size line.
    ChunkHead,
    /// After the end of the body.
    Done,
    /// In a body of known length, with this many bytes left.
    Length(u64),
    /// In a body that ends when the connection closes.
    ToEnd,
    /// After the last chunk.
    Trailer,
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
            body: LoadBodyPosition::Done,
            closes: false,
        }
    }

    /// Whether the last response was read to its end.
    pub(crate) fn is_settled(&self) -> bool {
        self.body == LoadBodyPosition::Done
    }

    /// Whether another request can be sent. A closed connection is detected without a system call,
    /// because the runtime already knows whether the socket is readable.
    pub(crate) fn is_open(&mut self) -> bool {
        let is_free = self.is_settled() && !self.closes && self.buffer.is_empty();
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
            match self.parse_head()? {
                // Skip interim responses such as `100 Continue`.
                Some(head) if head.status.is_informational() => {}
                Some(head) => return Ok(head),
                None => self.fill().await?,
            }
        }
    }

    fn parse_head(&mut self) -> Result<Option<ResponseHead>, CallFault> {
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let mut answer = httparse::Response::new(&mut headers);
        let parsed = answer.parse(&self.buffer).map_err(|_| CallFault::Unreadable)?;
        let Status::Complete(length) = parsed else {
            return Ok(None);
        };
        let status = answer.code.and_then(|code| StatusCode::from_u16(code).ok());
        let status = status.ok_or(CallFault::Unreadable)?;
        let mut head = ResponseHead { status, is_events: false, session: None, timing: None };
        let mut body = LoadBodyPosition::ToEnd;
        self.closes = answer.version == Some(0);
        for Header { name, value } in answer.headers.iter() {
            let is = |other: &str| name.eq_ignore_ascii_case(other);
            let says = |word: &str| {
                let value = String::from_utf8_lossy(value);
                value.split(',').any(|part| part.trim().eq_ignore_ascii_case(word))
            };
            if is("content-length") {
                let length = std::str::from_utf8(value).ok();
                let length = length.and_then(|text| text.trim().parse().ok());
                // Chunked encoding takes precedence, in any header order (RFC 9112, section 6.3).
                if body != LoadBodyPosition::ChunkHead {
                    body = LoadBodyPosition::Length(length.ok_or(CallFault::Unreadable)?);
                }
            } else if is("transfer-encoding") && says("chunked") {
                body = LoadBodyPosition::ChunkHead;
            } else if is("connection") {
                self.closes |= says("close");
            } else if is("content-type") {
                let kind = value.get(..EVENTS.len()).unwrap_or_default();
                head.is_events = kind.eq_ignore_ascii_case(EVENTS);
            } else if is("mcp-session-id") {
                head.session = HeaderValue::from_bytes(value).ok();
            } else if is("server-timing") {
                head.timing = head.timing.or_else(|| ServerTiming::parse(value));
            }
        }
        let is_bare = status.is_informational()
            || [StatusCode::NO_CONTENT, StatusCode::NOT_MODIFIED].contains(&status);
        self.body = if is_bare || body == LoadBodyPosition::Length(0) {
            LoadBodyPosition::Done
        } else {
            body
        };
        self.closes |= self.body == LoadBodyPosition::ToEnd;
        self.buffer.advance(length);
        Ok(Some(head))
    }

    /// Appends the next part of the body to `to`, waiting if necessary. Returns false at its end.
    pub(crate) async fn more(&mut self, to: &mut Vec<u8>) -> Result<bool, CallFault> {
        loop {
            match self.body {
                LoadBodyPosition::Done => return Ok(false),
                LoadBodyPosition::Length(left) => {
                    let left = left - self.take(left, to).await?;
                    self.body = if left == 0 {
                        LoadBodyPosition::Done
                    } else {
                        LoadBodyPosition::Length(left)
                    };
                    return Ok(true);
                }
                LoadBodyPosition::Chunk(0) => match self.line().await? {
                    0 => self.body = LoadBodyPosition::ChunkHead,
                    _ => return Err(CallFault::Unreadable),
                },
                LoadBodyPosition::Chunk(left) => {
                    self.body = LoadBodyPosition::Chunk(left - self.take(left, to).await?);
                    return Ok(true);
                }
                LoadBodyPosition::ChunkHead => match parse_chunk_size(&self.buffer) {
                    Ok(Status::Complete((length, size))) => {
                        self.buffer.advance(length);
                        self.body = match size {
                            0 => LoadBodyPosition::Trailer,
                            size => LoadBodyPosition::Chunk(size),
                        };
                    }
                    Ok(Status::Partial) => self.fill().await?,
                    Err(_odd) => return Err(CallFault::Unreadable),
                },
                LoadBodyPosition::Trailer => {
                    if self.line().await? == 0 {
                        self.body = LoadBodyPosition::Done;
                    }
                }
                LoadBodyPosition::ToEnd => {
                    if self.buffer.is_empty() && self.read().await? == 0 {
                        self.body = LoadBodyPosition::Done;
                        return Ok(false);
                    }
                    self.take(u64::MAX, to).await?;
                    return Ok(true);
                }
            }
        }
    }

    /// Moves between one and `most` bytes from the buffer to `to`.
    async fn take(&mut self, most: u64, to: &mut Vec<u8>) -> Result<u64, CallFault> {
        if self.buffer.is_empty() {
            self.fill().await?;
        }
        let most = usize::try_from(most).unwrap_or(usize::MAX);
        let taken = most.min(self.buffer.len());
        to.extend_from_slice(self.buffer.get(..taken).unwrap_or_default());
        self.buffer.advance(taken);
        Ok(u64::try_from(taken).unwrap_or(0))
    }

    /// Skips the rest of a line, and returns its length.
    async fn line(&mut self) -> Result<usize, CallFault> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line = self.buffer.get(..end).unwrap_or_default();
                let length = line.strip_suffix(b"\r").unwrap_or(line).len();
                self.buffer.advance(end + 1);
                return Ok(length);
            }
            self.fill().await?;
        }
    }

    /// Reads more input, which the response still needs; a closed connection is an error.
    async fn fill(&mut self) -> Result<(), CallFault> {
        if self.buffer.len() > HEAD_BYTES_MAX {
            return Err(CallFault::TooLarge);
        }
        match self.read().await? {
            0 => Err(CallFault::Broken),
            _ => Ok(()),
        }
    }

    async fn read(&mut self) -> Result<usize, CallFault> {
        self.buffer.reserve(READ_BYTES);
        let read = self.stream.read_buf(&mut self.buffer).await;
        read.map_err(|_broken| CallFault::Broken)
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
