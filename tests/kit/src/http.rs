//! A minimal blocking HTTP/1.1 client. Each `headers` parameter consists of complete header lines.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};

use serde_json::Value;

use crate::wait::TIMEOUT;

/// A request or a response.
#[derive(Clone, Debug, Default)]
pub struct Message {
    /// The first line and the headers, including the empty line after them.
    pub head: String,
    pub body: String,
}

impl Message {
    /// Reads one message. Returns `None` if the connection ends before the end of the headers.
    pub fn read(stream: &TcpStream) -> Option<Self> {
        stream.set_read_timeout(Some(TIMEOUT)).ok()?;
        let mut reader = BufReader::new(stream);
        let mut message = Self::default();
        while !message.head.ends_with("\r\n\r\n") {
            let read = reader.read_line(&mut message.head);
            read.ok().filter(|count| *count > 0)?;
        }
        let mut body = reader.take(message.content_length() as u64);
        body.read_to_string(&mut message.body).ok()?;
        Some(message)
    }

    /// Splits a whole message after its headers. A chunked body is not decoded.
    pub fn parse(text: &str) -> Self {
        let (head, body) = text.split_once("\r\n\r\n").expect(text);
        Self { head: format!("{head}\r\n\r\n"), body: body.to_owned() }
    }

    /// The second word of the first line, which for a request is the path and query.
    pub fn target(&self) -> &str {
        self.head.split(' ').nth(1).unwrap()
    }

    pub fn status(&self) -> u16 {
        self.target().parse().unwrap()
    }

    pub fn headers(&self, name: &str) -> Vec<&str> {
        let all = self.head.lines().filter_map(|line| line.split_once(':'));
        let named = all.filter(|(found, _)| found.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.trim()).collect()
    }

    /// The first value of the header.
    pub fn find_header(&self, name: &str) -> Option<&str> {
        self.headers(name).first().copied()
    }

    /// The first value of the header, or an empty string if it is absent.
    pub fn header(&self, name: &str) -> &str {
        self.find_header(name).unwrap_or_default()
    }

    /// The body as JSON, or null if it is not valid JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_default()
    }

    pub(crate) fn content_length(&self) -> usize {
        let length = self.find_header("content-length");
        length.map_or(0, |length| length.parse().unwrap())
    }
}

/// A persistent connection for requests to one URL.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    host: String,
    path: String,
}

impl Connection {
    pub fn open(url: &str) -> io::Result<Self> {
        let rest = url.strip_prefix("http://").expect(url);
        let (host, path) = rest.split_once('/').expect(url);
        let stream = TcpStream::connect(host)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self { stream, host: host.to_owned(), path: path.to_owned() })
    }

    /// Sends a POST request and reads the response. An incomplete response is an error.
    pub fn post(&mut self, headers: &str, body: &str) -> io::Result<Message> {
        self.write("POST", headers, body)?;
        let response = Message::read(&self.stream);
        let complete = response.filter(|it| it.body.len() == it.content_length());
        complete.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    fn write(&mut self, method: &str, headers: &str, body: &str) -> io::Result<()> {
        let first = format!("{method} /{} HTTP/1.1\r\nHost: {}", self.path, self.host);
        let request = serialized(&first, headers, body);
        self.stream.write_all(request.as_bytes())
    }
}

pub(crate) fn serialized(first: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!("{first}\r\n{headers}Content-Length: {length}\r\n\r\n{body}")
}

/// Sends a request on a new connection, which the server closes after its response.
pub fn try_begin(method: &str, url: &str, headers: &str, body: &str) -> io::Result<TcpStream> {
    let mut connection = Connection::open(url)?;
    connection.write(method, &format!("Connection: close\r\n{headers}"), body)?;
    Ok(connection.stream)
}

/// Like [`try_begin`], for a server that must be running on a loopback address.
pub fn begin(method: &str, url: &str, headers: &str, body: &str) -> TcpStream {
    let host = url.strip_prefix("http://").and_then(|rest| rest.split(':').next());
    let address = host.and_then(|host| host.parse::<Ipv4Addr>().ok());
    assert!(address.is_some_and(|address| address.is_loopback()), "{url}");
    try_begin(method, url, headers, body).unwrap()
}

/// Sends a request, and reads its response.
pub fn send(method: &str, url: &str, headers: &str, body: &str) -> Message {
    Message::read(&begin(method, url, headers, body)).expect(url)
}

/// Sends raw bytes to `HOST:PORT`, and returns all that arrives until the connection closes.
pub fn exchange(address: &str, request: impl AsRef<[u8]>) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(request.as_ref()).unwrap();
    read_to_end(stream)
}

/// Reads until the connection closes.
pub fn read_to_end(mut stream: TcpStream) -> String {
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    String::from_utf8_lossy(&response).into_owned()
}

/// The headers of any MCP request with this token.
pub fn mcp_headers(token: &str) -> String {
    format!(
        "Authorization: Bearer {token}\r\nContent-Type: application/json\r\n\
         Accept: application/json, text/event-stream\r\n"
    )
}

/// The headers of a call of `tool`, using MCP 2026-07-28.
pub fn call_headers(token: &str, tool: &str) -> String {
    let version = "MCP-Protocol-Version: 2026-07-28";
    mcp_headers(token) + &format!("{version}\r\nMcp-Method: tools/call\r\nMcp-Name: {tool}\r\n")
}

/// The required `_meta` field of a request of MCP 2026-07-28.
pub const META: &str = concat!(
    r#""_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","#,
    r#""io.modelcontextprotocol/clientCapabilities":{}}"#
);

/// Sends a call of the tool `x`, using MCP 2026-07-28.
pub fn begin_call(url: &str, token: &str) -> TcpStream {
    let body = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"x","_meta":{
        "io.modelcontextprotocol/protocolVersion":"2026-07-28",
        "io.modelcontextprotocol/clientCapabilities":{}}}}"#;
    begin("POST", url, &call_headers(token, "x"), body)
}

/// Like [`begin_call`], but also reads the response.
pub fn call(url: &str, token: &str) -> Message {
    Message::read(&begin_call(url, token)).expect(url)
}
