//! Request smuggling defence: tracks HTTP request boundaries alongside hyper. If a request gives
//! its length in two ways, hyper silently picks one. A proxy may have picked the other, and the two
//! would then disagree on where the request ends.

/// How many bytes of each line are examined. Lines that frame a body are shorter.
const LINE: usize = 256;

/// Tracks the request boundaries on one connection. hyper rejects any input that this cannot
/// follow.
#[derive(Debug)]
pub(super) struct Framing {
    part: RequestPart,
    /// The line that is being read.
    line: Vec<u8>,
    /// The number of complete request heads.
    heads: u64,
    head: HeadProgress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestPart {
    /// Request line and headers.
    Head,
    /// A body of known length, or a chunk, with its remaining bytes.
    Bytes { left: u64, chunked: bool },
    /// A chunk's size line.
    Size,
    /// The trailer after the last chunk.
    Trailer,
    /// The input is not valid HTTP.
    Lost,
}

/// The framing headers of the current request so far.
#[derive(Debug, Default)]
struct HeadProgress {
    has_begun: bool,
    length: Option<u64>,
    codings: usize,
}

impl Default for Framing {
    fn default() -> Self {
        Self { part: RequestPart::Head, line: Vec::new(), heads: 0, head: HeadProgress::default() }
    }
}

impl Framing {
    /// Consumes more input. Returns the number of the first request in `bytes` that specifies its
    /// length in two ways, counted from 1 on the connection.
    pub(super) fn follow(&mut self, mut bytes: &[u8]) -> Option<u64> {
        let mut twofold = None;
        while !bytes.is_empty() {
            match self.part {
                RequestPart::Lost => break,
                RequestPart::Bytes { left, chunked } => {
                    let here = usize::try_from(left).map_or(bytes.len(), |n| n.min(bytes.len()));
                    bytes = bytes.get(here..).unwrap_or_default();
                    self.part = match left.saturating_sub(u64::try_from(here).unwrap_or(left)) {
                        0 if chunked => RequestPart::Size,
                        0 => RequestPart::Head,
                        left => RequestPart::Bytes { left, chunked },
                    };
                }
                RequestPart::Head | RequestPart::Size | RequestPart::Trailer => {
                    let end = memchr::memchr(b'\n', bytes);
                    let (here, rest) = match end {
                        Some(at) => bytes.split_at(at.saturating_add(1)),
                        None => (bytes, &[][..]),
                    };
                    let room = LINE.saturating_sub(self.line.len()).min(here.len());
                    self.line.extend_from_slice(here.get(..room).unwrap_or_default());
                    bytes = rest;
                    if end.is_some() {
                        let is_twofold = self.end_line();
                        twofold = twofold.or_else(|| is_twofold.then_some(self.heads));
                        self.line.clear();
                    }
                }
            }
        }
        twofold
    }

    /// The number of complete request heads.
    pub(super) fn heads(&self) -> u64 {
        self.heads
    }

    /// Whether the connection is between two requests.
    pub(super) fn is_between(&self) -> bool {
        self.part == RequestPart::Head && !self.head.has_begun && self.line.is_empty()
    }

    /// Returns whether this line ended a head that specifies the length in two ways.
    fn end_line(&mut self) -> bool {
        let is_cut = self.line.len() >= LINE;
        let line = self.line.trim_ascii_end();
        match self.part {
            RequestPart::Head if !line.is_empty() => {
                self.head.has_begun = true;
                self.head.read(line, is_cut);
                false
            }
            // Empty lines may precede a request.
            RequestPart::Head if !self.head.has_begun => false,
            RequestPart::Head => {
                self.heads = self.heads.saturating_add(1);
                let head = std::mem::take(&mut self.head);
                self.part = match head.length {
                    _ if head.codings > 0 => RequestPart::Size,
                    None | Some(0) => RequestPart::Head,
                    Some(left) => RequestPart::Bytes { left, chunked: false },
                };
                head.codings > 1 || (head.codings > 0 && head.length.is_some())
            }
            RequestPart::Size => {
                self.part = match size(line) {
                    None => RequestPart::Lost,
                    Some(0) => RequestPart::Trailer,
                    // Include the CRLF that follows a chunk.
                    Some(size) => {
                        RequestPart::Bytes { left: size.saturating_add(2), chunked: true }
                    }
                };
                false
            }
            RequestPart::Trailer => {
                if line.is_empty() {
                    self.part = RequestPart::Head;
                }
                false
            }
            RequestPart::Bytes { .. } | RequestPart::Lost => false,
        }
    }
}

impl HeadProgress {
    fn read(&mut self, line: &[u8], is_cut: bool) {
        let Some(colon) = line.iter().position(|byte| *byte == b':') else {
            return;
        };
        let (name, value) = line.split_at(colon);
        let value = value.get(1..).unwrap_or_default();
        if name.eq_ignore_ascii_case(b"content-length") {
            let text = std::str::from_utf8(value).unwrap_or_default();
            self.length = Some(text.trim().parse().unwrap_or(0));
        } else if name.eq_ignore_ascii_case(b"transfer-encoding") {
            // A value that exceeds the line limit is not a plain `chunked`.
            let codings = value.split(|byte| *byte == b',').count();
            self.codings = self.codings.saturating_add(codings + usize::from(is_cut));
        }
    }
}

/// The size of a chunk; extensions may follow it.
fn size(line: &[u8]) -> Option<u64> {
    let end = line.iter().position(|byte| !byte.is_ascii_hexdigit());
    let digits = line.get(..end.unwrap_or(line.len()))?;
    u64::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nab\r\nc";
    const CHUNKED: &str = "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n\
        A;x=y\r\n0\r\n\r\n\r\nabc\r\n0\r\nTrailer: x\r\n\r\n";

    /// Checks that the result is the same for whole and for byte-by-byte input.
    fn twofold(bytes: &str) -> (Option<u64>, Framing) {
        let mut whole = Framing::default();
        let found = whole.follow(bytes.as_bytes());
        let mut piecewise = Framing::default();
        let each = bytes.bytes().filter_map(|byte| piecewise.follow(&[byte]));
        assert_eq!(each.min(), found, "{bytes}");
        assert_eq!((piecewise.heads, piecewise.part), (whole.heads, whole.part));
        (found, whole)
    }

    #[test]
    fn requests_are_counted_regardless_of_their_bodies() {
        let get = "\r\nGET / HTTP/1.1\nHost: a\n\n";
        let (found, framing) = twofold(&[PLAIN, CHUNKED, get, PLAIN].concat());
        assert_eq!((found, framing.heads()), (None, 4));
        assert!(framing.is_between());
        for part in [1, 20, PLAIN.len() - 1] {
            assert!(!twofold(PLAIN.get(..part).unwrap()).1.is_between(), "{part}");
        }
    }

    #[test]
    fn an_ambiguous_body_length_is_detected_in_any_order_and_position() {
        let body = "\r\n\r\n0\r\n\r\n";
        for headers in [
            "Transfer-Encoding: chunked\r\nContent-Length: 4",
            "content-length:4\r\nHost: a\r\nTRANSFER-ENCODING:chunked",
            "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked",
            "Transfer-Encoding: chunked, chunked",
            "Transfer-Encoding: gzip, chunked",
            &format!("Transfer-Encoding:{}chunked", " ".repeat(LINE)),
        ] {
            let odd = format!("POST / HTTP/1.1\r\n{headers}{body}");
            assert_eq!(twofold(&odd).0, Some(1), "{headers}");
            assert_eq!(twofold(&[PLAIN, CHUNKED, &odd].concat()).0, Some(3));
        }
    }
}
