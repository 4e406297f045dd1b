//! Minimal HTTP/1.1 for the test clients and the witness server.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const BODY_BYTES_MAX: usize = 1 << 20;

/// A request or a response.
pub(crate) struct Message {
    pub(crate) first: String,
    pub(crate) body: Vec<u8>,
    /// Values of headers that begin with `X-Key`.
    pub(crate) keys: Vec<String>,
    /// Whether the sender closes the connection after this message.
    pub(crate) last: bool,
}

/// The timeout of `get`.
const ANSWERED_WITHIN: Duration = Duration::from_secs(2);

/// Sends a GET request and returns the response body.
pub(crate) fn get(address: &str, path: &str) -> std::io::Result<String> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(ANSWERED_WITHIN))?;
    let mut reader = BufReader::new(stream);
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\n\r\n");
    reader.get_mut().write_all(request.as_bytes())?;
    Ok(String::from_utf8_lossy(&read(&mut reader)?.body).into_owned())
}

/// Reads the next message.
pub(crate) fn read(reader: &mut BufReader<TcpStream>) -> std::io::Result<Message> {
    let mut first = String::new();
    if reader.read_line(&mut first)? == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    let mut length = 0;
    let mut last = false;
    let mut keys = Vec::new();
    let mut line = String::new();
    loop {
        line.clear();
        if reader.read_line(&mut line)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let header = line.trim_end();
        if header.is_empty() {
            break;
        }
        let (name, value) = header.split_once(':').unwrap_or((header, ""));
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse().map_err(|_| ErrorKind::InvalidData)?;
        } else if name.eq_ignore_ascii_case("connection") {
            last = value.trim().eq_ignore_ascii_case("close");
        } else if name.get(..5).is_some_and(|start| start.eq_ignore_ascii_case("x-key")) {
            keys.push(value.trim().to_owned());
        }
    }
    if length > BODY_BYTES_MAX {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    Ok(Message { first, body, keys, last })
}
