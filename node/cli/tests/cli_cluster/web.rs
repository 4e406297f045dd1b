//! A minimal HTTP client and server for tests, with one request per connection.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

/// A request or a response.
#[derive(Clone, Debug, Default)]
pub(crate) struct Message {
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Message {
    /// Reads one message. Returns `None` if the connection ends first.
    pub(crate) fn read(stream: &TcpStream) -> Option<Self> {
        stream
            .set_read_timeout(Some(Duration::from_secs(60)))
            .ok()?;
        let (mut reader, mut message) = (BufReader::new(stream), Self::default());
        while !message.head.ends_with("\r\n\r\n") {
            reader
                .read_line(&mut message.head)
                .ok()
                .filter(|read| *read > 0)?;
        }
        let length = message.header("content-length").parse().unwrap_or(0);
        reader.take(length).read_to_string(&mut message.body).ok()?;
        Some(message)
    }

    /// The second word of the first line, which for a request is the path and query.
    pub(crate) fn target(&self) -> &str {
        self.head.split(' ').nth(1).unwrap()
    }

    pub(crate) fn status(&self) -> u16 {
        self.target().parse().unwrap()
    }

    pub(crate) fn headers(&self, name: &str) -> Vec<&str> {
        let all = self.head.lines().filter_map(|line| line.split_once(':'));
        let named = all.filter(|(found, _)| found.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.trim()).collect()
    }

    /// The first value of the header, or an empty string if it is absent.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers(name).first().copied().unwrap_or_default()
    }
}

/// Sends a request. `headers` consists of complete header lines.
pub(crate) fn begin(method: &str, url: &str, headers: &str, body: &str) -> TcpStream {
    let (host, path) = url
        .strip_prefix("http://")
        .unwrap()
        .split_once('/')
        .unwrap();
    assert!(host.starts_with("127.0.0.1:"), "{url}");
    let mut stream = TcpStream::connect(host).unwrap();
    let first = format!("{method} /{path} HTTP/1.1\r\nHost: {host}");
    stream
        .write_all(written(&first, headers, body).as_bytes())
        .unwrap();
    stream
}

/// Sends a request, and reads its response.
pub(crate) fn send(method: &str, url: &str, headers: &str, body: &str) -> Message {
    Message::read(&begin(method, url, headers, body)).expect(url)
}

fn written(first: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!("{first}\r\nConnection: close\r\n{headers}Content-Length: {length}\r\n\r\n{body}")
}

/// A response with JSON.
pub(crate) fn response(status: u16, headers: &str, body: &str) -> String {
    written(
        &format!("HTTP/1.1 {status} -\r\nContent-Type: application/json"),
        headers,
        body,
    )
}

/// Starts a server that runs until the tests end. Returns its URL, without a path.
pub(crate) fn serve(answer: impl Fn(&Message) -> String + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let answer = Arc::new(answer);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let answer = Arc::clone(&answer);
            std::thread::spawn(move || {
                let request = Message::read(&stream)?;
                stream.write_all(answer(&request).as_bytes()).ok()
            });
        }
    });
    url
}

/// A server's response to [`call`].
pub(crate) const RESULT: &str = r#"{"jsonrpc":"2.0","id":1,"result":{"content":[]}}"#;

/// Sends a call of the tool `x`, using MCP 2026-07-28.
pub(crate) fn begin_call(url: &str, token: &str) -> TcpStream {
    let headers = format!(
        "Authorization: Bearer {token}\r\nContent-Type: application/json\r\n\
         Accept: application/json, text/event-stream\r\nMCP-Protocol-Version: 2026-07-28\r\n\
         Mcp-Method: tools/call\r\nMcp-Name: x\r\n"
    );
    let body = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"x","_meta":{
        "io.modelcontextprotocol/protocolVersion":"2026-07-28",
        "io.modelcontextprotocol/clientCapabilities":{}}}}"#;
    begin("POST", url, &headers, body)
}

/// Like [`begin_call`], but also reads the response.
pub(crate) fn call(url: &str, token: &str) -> Message {
    Message::read(&begin_call(url, token)).expect(url)
}
