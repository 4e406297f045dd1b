//! A server with silent streams, and clients that listen to them through a node.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

use crate::cluster::client::GrantAccess;
use crate::cluster::http;
use crate::cluster::nodes::{self, Node};
use crate::processes::HarnessError;

const ALLOW: &str = r#"{ "version": "1", "default": "allow" }"#;

/// Adds the server `talker`, and returns the grant `listener` for it.
pub(super) fn add_streaming_server(node: &Node) -> Result<GrantAccess, HarnessError> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}/mcp", listener.local_addr()?);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // The thread ends when either side closes the connection.
            std::thread::spawn(move || drop(talk(stream)));
        }
    });
    node.command(&["server", "add", "talker", "--url", &url])?;
    let policy = node.dir.join("allow.json");
    nodes::scratch(&policy, ALLOW)?;
    node.command(&["policy", "apply", "all", &policy.to_string_lossy()])?;
    node.grant_for("listener", "talker", "all")
}

/// Opens sessions, and keeps GET streams open and silent. Other requests get an empty result.
fn talk(stream: TcpStream) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    let events = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n";
    loop {
        let request = http::read(&mut reader)?;
        let stream = reader.get_mut();
        if request.first.starts_with("GET ") {
            stream.write_all(events.as_bytes())?;
            // Block until the gateway disconnects.
            return stream.read_exact(&mut [0]);
        }
        if !request.body.windows(12).any(|part| part == b"\"initialize\"") {
            let empty = r#"{"jsonrpc":"2.0","id":1,"result":{"content":[],"isError":false}}"#;
            return write!(stream, "{events}data: {empty}\n\n");
        }
        let body = r#"{"jsonrpc":"2.0","id":1,"result":{"protocolVersion":"2025-11-25"}}"#;
        let head = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nMcp-Session-Id: s";
        let length = body.len();
        write!(stream, "{head}\r\nContent-Length: {length}\r\n\r\n{body}")?;
    }
}

pub(super) fn open_session(node: &Node, holder: &GrantAccess) -> Result<String, HarnessError> {
    let hello = r#"{"jsonrpc":"2.0","id":1,"method":"initialize","params":{}}"#;
    let mut first = BufReader::new(TcpStream::connect(&node.data)?);
    first.get_mut().write_all(request("POST", node, holder, None, hello).as_bytes())?;
    let mut session = String::new();
    while !session.to_ascii_lowercase().starts_with("mcp-session-id: ") {
        session.clear();
        if first.read_line(&mut session)? == 0 {
            return Err(HarnessError::new("no session came".into()));
        }
    }
    Ok(session.trim().rsplit(' ').next().unwrap_or_default().to_owned())
}

pub(super) fn open_stream(
    node: &Node,
    holder: &GrantAccess,
    session: &str,
) -> Result<BufReader<TcpStream>, HarnessError> {
    let mut line = BufReader::new(TcpStream::connect(&node.data)?);
    let get = request("GET", node, holder, Some(session), "");
    line.get_mut().write_all(get.as_bytes())?;
    let mut head = String::new();
    line.read_line(&mut head)?;
    if !head.contains(" 200 ") {
        return Err(HarnessError::new(format!("a stream was refused: {head}")));
    }
    Ok(line)
}

fn request(
    method: &str,
    node: &Node,
    holder: &GrantAccess,
    session: Option<&str>,
    body: &str,
) -> String {
    let session = session.map_or_else(String::new, |id| format!("Mcp-Session-Id: {id}\r\n"));
    format!(
        "{method} {} HTTP/1.1\r\nHost: {}\r\nAuthorization: Bearer {}\r\n{session}\
         Content-Type: application/json\r\nAccept: application/json, text/event-stream\r\n\
         MCP-Protocol-Version: 2025-11-25\r\nContent-Length: {}\r\n\r\n{body}",
        holder.path,
        node.data,
        holder.token,
        body.len()
    )
}
