//! Decodes HTTP/1.1 responses (RFC 9112) from a buffer, without any I/O. `httparse` reads the
//! lines; this module decides where a body ends, and whether the connection can be used again.

use std::mem::MaybeUninit;

use bytes::{Buf as _, Bytes, BytesMut};
use http::header::{CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Version};
use httparse::{EMPTY_HEADER, Header, ParserConfig, Status};

/// The most headers in a response, and in its trailer.
const HEADERS_MAX: usize = 100;

/// Why bytes are not an HTTP/1.1 response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MalformedResponse {
    #[error("its status line or a header is invalid, or it has over {HEADERS_MAX} headers")]
    Head,
    #[error("its headers exceed {limit} bytes")]
    HeadTooLarge { limit: usize },
    #[error("its `Content-Length` or `Transfer-Encoding` is invalid")]
    Length,
    #[error("a chunk of its body is invalid")]
    Chunk,
}

/// What comes next in a response's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BodyPosition {
    /// This many bytes of a body of known length.
    Length(u64),
    /// A chunk's size line.
    ChunkSize,
    /// This many bytes of a chunk, and then its line end.
    Chunk(u64),
    /// The fields after the last chunk.
    Trailer,
    /// Everything until the connection closes.
    UntilClose,
    Done,
}

/// Decodes the responses of one connection. Its methods take what they use from `input`.
#[derive(Debug)]
pub struct ResponseDecoder {
    head_bytes_max: usize,
    position: BodyPosition,
    /// No further response follows this one.
    closes: bool,
}

impl ResponseDecoder {
    /// `head_bytes_max` limits a response's headers, a chunk's size line and a trailer.
    pub const fn new(head_bytes_max: usize) -> Self {
        Self { head_bytes_max, position: BodyPosition::Done, closes: false }
    }

    /// The status and headers of the next final response, or `None` if more input is needed.
    /// `is_to_head` says that the request's method was `HEAD`, whose response has no body.
    pub fn head(
        &mut self,
        input: &mut BytesMut,
        is_to_head: bool,
    ) -> Result<Option<Response<()>>, MalformedResponse> {
        while !input.is_empty() {
            let bytes = self.limited(input);
            let strict = parse_head(bytes, &ParserConfig::default());
            let is_obsolete = strict.is_err();
            let Some((response, length)) = strict.or_else(|_| parse_obsolete_head(bytes))? else {
                return self.check_unfinished(input).map(|()| None);
            };
            input.advance(length);
            let status = response.status();
            if status.is_informational() && status != StatusCode::SWITCHING_PROTOCOLS {
                continue;
            }
            let has_no_body = is_to_head || matches!(status.as_u16(), 101 | 204 | 304);
            self.begin_body(&response, has_no_body)?;
            // A proxy on the way may have read such headers, and so the body's length, differently.
            self.closes |= is_obsolete;
            return Ok(Some(response));
        }
        Ok(None)
    }

    fn begin_body(
        &mut self,
        response: &Response<()>,
        has_no_body: bool,
    ) -> Result<(), MalformedResponse> {
        let headers = response.headers();
        let is_old = response.version() == Version::HTTP_10;
        let says = |option: &[u8]| {
            list(headers, &CONNECTION).any(|listed| listed.eq_ignore_ascii_case(option))
        };
        self.closes = says(b"close")
            || (is_old && !says(b"keep-alive"))
            || response.status() == StatusCode::SWITCHING_PROTOCOLS;
        self.position = match list(headers, &TRANSFER_ENCODING).last() {
            _ if has_no_body => BodyPosition::Done,
            Some(_) if is_old => return Err(MalformedResponse::Length),
            // Other parsers do not look for `chunked` in such a value.
            Some(_) if !list(headers, &TRANSFER_ENCODING).all(<[u8]>::is_ascii) => {
                return Err(MalformedResponse::Length);
            }
            Some(coding) if coding.eq_ignore_ascii_case(b"chunked") => {
                // A proxy on the way may have believed the other length.
                self.closes |= headers.contains_key(CONTENT_LENGTH);
                BodyPosition::ChunkSize
            }
            Some(_) => BodyPosition::UntilClose,
            None => match content_length(headers)? {
                None => BodyPosition::UntilClose,
                Some(0) => BodyPosition::Done,
                Some(length) => BodyPosition::Length(length),
            },
        };
        self.closes |= self.position == BodyPosition::UntilClose;
        Ok(())
    }

    /// The next bytes of the body. `None` if it [has ended](Self::is_done), or needs more input.
    pub fn data(&mut self, input: &mut BytesMut) -> Result<Option<Bytes>, MalformedResponse> {
        self.skip_framing(input)?;
        let available = input.len() as u64;
        let (taken, position) = match self.position {
            BodyPosition::Length(left) if left <= available => (left, BodyPosition::Done),
            BodyPosition::Length(left) => (available, BodyPosition::Length(left - available)),
            BodyPosition::Chunk(left) => {
                (left.min(available), BodyPosition::Chunk(left.saturating_sub(available)))
            }
            BodyPosition::UntilClose => (available, BodyPosition::UntilClose),
            BodyPosition::ChunkSize | BodyPosition::Trailer | BodyPosition::Done => {
                return Ok(None);
            }
        };
        if taken == 0 {
            return Ok(None);
        }
        self.position = position;
        let data = input.split_to(usize::try_from(taken).unwrap_or(input.len())).freeze();
        // Notice an end that has already arrived. A fault stays in the input for the next call.
        self.skip_framing(input).unwrap_or_default();
        Ok(Some(data))
    }

    /// Takes what stands between the data of two chunks, or after the last, as far as it is there.
    fn skip_framing(&mut self, input: &mut BytesMut) -> Result<(), MalformedResponse> {
        loop {
            let bytes = self.limited(input);
            let step = match self.position {
                BodyPosition::Chunk(0) => match bytes {
                    [b'\r', b'\n', ..] => Some((2, BodyPosition::ChunkSize)),
                    [] | [b'\r'] => None,
                    _ => return Err(MalformedResponse::Chunk),
                },
                BodyPosition::ChunkSize => parse_chunk_size(bytes)?,
                BodyPosition::Trailer => {
                    trailer_length(bytes)?.map(|length| (length, BodyPosition::Done))
                }
                BodyPosition::Chunk(_)
                | BodyPosition::Length(_)
                | BodyPosition::UntilClose
                | BodyPosition::Done => return Ok(()),
            };
            let Some((length, position)) = step else {
                return self.check_unfinished(input);
            };
            input.advance(length);
            self.position = position;
        }
    }

    fn limited<'i>(&self, input: &'i [u8]) -> &'i [u8] {
        input.get(..self.head_bytes_max).unwrap_or(input)
    }

    fn check_unfinished(&self, input: &[u8]) -> Result<(), MalformedResponse> {
        let limit = self.head_bytes_max;
        if input.len() < limit { Ok(()) } else { Err(MalformedResponse::HeadTooLarge { limit }) }
    }

    /// Notes that the connection has closed. Returns whether the body is complete with that.
    pub fn end_input(&mut self) -> bool {
        self.closes = true;
        if self.position == BodyPosition::UntilClose {
            self.position = BodyPosition::Done;
        }
        self.is_done()
    }

    /// Whether only the end of the connection ends the body.
    pub(crate) fn ends_at_close(&self) -> bool {
        self.position == BodyPosition::UntilClose
    }

    /// Whether the last response was read to its end.
    pub fn is_done(&self) -> bool {
        self.position == BodyPosition::Done
    }

    /// Whether the last response has ended, and another may follow it.
    pub fn is_reusable(&self) -> bool {
        self.is_done() && !self.closes
    }

    /// The bytes that are left of a body whose length is known.
    pub const fn left(&self) -> Option<u64> {
        match self.position {
            BodyPosition::Length(left) => Some(left),
            BodyPosition::Done => Some(0),
            BodyPosition::ChunkSize
            | BodyPosition::Chunk(_)
            | BodyPosition::Trailer
            | BodyPosition::UntilClose => None,
        }
    }
}

/// A response's head and its length. `None` if it is incomplete.
fn parse_head(
    bytes: &[u8],
    syntax: &ParserConfig,
) -> Result<Option<(Response<()>, usize)>, MalformedResponse> {
    let mut room = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut head = httparse::Response::new(&mut []);
    let parsed = syntax.parse_response_with_uninit_headers(&mut head, bytes, &mut room);
    let Status::Complete(length) = parsed.map_err(|_invalid| MalformedResponse::Head)? else {
        return Ok(None);
    };
    let status = head.code.and_then(|code| StatusCode::from_u16(code).ok());
    let mut response = Response::new(());
    *response.status_mut() = status.ok_or(MalformedResponse::Head)?;
    *response.headers_mut() = header_map(head.headers).ok_or(MalformedResponse::Head)?;
    if head.version == Some(0) {
        *response.version_mut() = Version::HTTP_10;
    }
    Ok(Some((response, length)))
}

/// Also accepts a space before a header's colon, and folded lines (RFC 9112, sections 5.1 and 5.2).
#[cold]
fn parse_obsolete_head(bytes: &[u8]) -> Result<Option<(Response<()>, usize)>, MalformedResponse> {
    let mut syntax = ParserConfig::default();
    syntax.allow_spaces_after_header_name_in_responses(true);
    syntax.allow_obsolete_multiline_headers_in_responses(true);
    parse_head(bytes, &syntax)
}

#[cold]
fn unfolded(value: &[u8]) -> Option<HeaderValue> {
    let lines: Vec<_> = value.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).collect();
    HeaderValue::from_bytes(&lines.join(&b' ')).ok()
}

fn header_map(headers: &[Header<'_>]) -> Option<HeaderMap> {
    let mut map = HeaderMap::with_capacity(headers.len());
    for Header { name, value } in headers {
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        map.append(name, HeaderValue::from_bytes(value).ok().or_else(|| unfolded(value))?);
    }
    Some(map)
}

/// The length of a size line, and what follows it. `None` if it is incomplete.
fn parse_chunk_size(bytes: &[u8]) -> Result<Option<(usize, BodyPosition)>, MalformedResponse> {
    // `httparse` would take an empty line for the last chunk.
    if bytes.first().is_some_and(|first| !first.is_ascii_hexdigit()) {
        return Err(MalformedResponse::Chunk);
    }
    let parsed = httparse::parse_chunk_size(bytes).map_err(|_invalid| MalformedResponse::Chunk)?;
    let Status::Complete((length, size)) = parsed else {
        return Ok(None);
    };
    // Other parsers end the line at a line feed inside an extension.
    if bytes.iter().take(length - 1).any(|byte| *byte == b'\n') {
        return Err(MalformedResponse::Chunk);
    }
    Ok(Some((length, if size == 0 { BodyPosition::Trailer } else { BodyPosition::Chunk(size) })))
}

/// The length of a trailer, whose fields are ignored. `None` if it is incomplete.
fn trailer_length(bytes: &[u8]) -> Result<Option<usize>, MalformedResponse> {
    if bytes.starts_with(b"\r\n") {
        return Ok(Some(2));
    }
    match httparse::parse_headers(bytes, &mut [EMPTY_HEADER; HEADERS_MAX]) {
        Ok(Status::Complete((length, _fields))) => {
            // `httparse` ends a line at a bare line feed. Other parsers read on, past this end.
            let trailer = bytes.get(..length).unwrap_or(bytes);
            let mut lines = trailer.split_inclusive(|byte| *byte == b'\n');
            let is_strict = lines.all(|line| line.ends_with(b"\r\n"));
            if is_strict { Ok(Some(length)) } else { Err(MalformedResponse::Chunk) }
        }
        Ok(Status::Partial) => Ok(None),
        Err(_invalid) => Err(MalformedResponse::Chunk),
    }
}

/// The items of a header whose values are lists.
fn list<'h>(headers: &'h HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'h [u8]> + use<'h> {
    let values = headers.get_all(name).into_iter();
    values.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

/// The body's length, which may be repeated but must not differ.
fn content_length(headers: &HeaderMap) -> Result<Option<u64>, MalformedResponse> {
    let mut found = None;
    for digits in list(headers, &CONTENT_LENGTH) {
        let length = digits.iter().try_fold(0_u64, |length, digit| {
            length.checked_mul(10)?.checked_add(char::from(*digit).to_digit(10)?.into())
        });
        if digits.is_empty() || length.is_none() || found.is_some_and(|_| found != length) {
            return Err(MalformedResponse::Length);
        }
        found = length;
    }
    Ok(found)
}
