//! Test clients. Each call has a unique number, which the audit log and the witness both record.

use std::io::{BufReader, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use serde::Deserialize;

use super::{http, now_us};

/// The response timeout. Longer than any gateway timeout that a call can hit here.
const REPLY_WITHIN: Duration = Duration::from_secs(20);
/// The client metadata in every request of protocol version 2026-07-28.
const META: &str = concat!(
    r#""io.modelcontextprotocol/protocolVersion":"2026-07-28","#,
    r#""io.modelcontextprotocol/clientCapabilities":{}"#,
);

/// A client's credentials for one grant.
#[derive(Clone, Debug)]
pub(crate) struct GrantAccess {
    pub(crate) label: String,
    pub(crate) path: String,
    pub(crate) token: String,
}

/// The result of a call, as its client saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallAnswer {
    /// Denied by the policy or a limit.
    Denied,
    /// The server's response was delivered.
    Done,
    /// No response: the connection broke or timed out.
    Nothing,
    /// Rejected with this HTTP status, and not executed.
    Refused(u16),
    /// The call may or may not have run.
    Unsettled,
}

/// A call, as its caller saw it.
#[derive(Clone, Debug)]
pub(crate) struct RecordedClientCall {
    pub(crate) number: u64,
    pub(crate) label: String,
    /// The machine's time before the first byte was sent.
    pub(crate) from_us: u64,
    pub(crate) answer: CallAnswer,
}

/// The call counter and call history that all clients share.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    next: AtomicU64,
    made: Mutex<Vec<RecordedClientCall>>,
    /// Overrides [`REPLY_WITHIN`].
    reply_within: Option<Duration>,
}

/// A client of one node that records its calls.
#[derive(Debug)]
pub(crate) struct Caller<'a> {
    calls: &'a Calls,
    line: NodeConnection,
}

/// A lazily opened connection to one node.
#[derive(Debug)]
pub(crate) struct NodeConnection {
    address: String,
    stream: Option<BufReader<TcpStream>>,
    reply_within: Duration,
}

impl GrantAccess {
    /// Takes the endpoint and token that `grant create` prints.
    pub(crate) fn new(label: String, endpoint: &str, token: String) -> Self {
        let path = endpoint.split_once("/mcp/").map_or("", |at| at.1);
        Self { label, path: format!("/mcp/{path}"), token }
    }
}

impl Calls {
    pub(crate) fn with_timeout(reply_within: Duration) -> Self {
        Self { reply_within: Some(reply_within), ..Self::default() }
    }

    /// A caller of the node at `address`.
    pub(crate) fn at(&self, address: &str) -> Caller<'_> {
        let reply_within = self.reply_within.unwrap_or(REPLY_WITHIN);
        Caller { calls: self, line: NodeConnection { reply_within, ..NodeConnection::to(address) } }
    }

    pub(crate) fn made(&self) -> Vec<RecordedClientCall> {
        self.made.lock().clone()
    }
}

impl Caller<'_> {
    /// Makes one call and records it.
    pub(crate) fn call(&mut self, holder: &GrantAccess) -> CallAnswer {
        let number = self.calls.next.fetch_add(1, Ordering::Relaxed) + 1;
        let from_us = now_us();
        let answer = self.line.call(number, holder);
        self.calls.made.lock().push(RecordedClientCall {
            number,
            label: holder.label.clone(),
            from_us,
            answer,
        });
        answer
    }
}

impl NodeConnection {
    pub(crate) fn to(address: &str) -> Self {
        Self { address: address.to_owned(), stream: None, reply_within: REPLY_WITHIN }
    }

    /// Connects if necessary. An error means that nothing was sent.
    pub(crate) fn open(&mut self) -> std::io::Result<&mut BufReader<TcpStream>> {
        let stream = match self.stream.take().filter(|open| is_open(open.get_ref())) {
            Some(open) => open,
            None => {
                let stream = TcpStream::connect(&self.address)?;
                stream.set_nodelay(true)?;
                stream.set_read_timeout(Some(self.reply_within))?;
                BufReader::new(stream)
            }
        };
        Ok(self.stream.insert(stream))
    }

    /// Makes a call that the audit log and the server will identify by `number`.
    pub(crate) fn call(&mut self, number: u64, holder: &GrantAccess) -> CallAnswer {
        let answer = self.exchange(number, holder).unwrap_or(CallAnswer::Nothing);
        if answer == CallAnswer::Nothing {
            self.stream = None;
        }
        answer
    }

    fn exchange(&mut self, number: u64, holder: &GrantAccess) -> std::io::Result<CallAnswer> {
        // Formatted by hand, because the clients compete with the nodes for CPU time.
        let body = format!(
            r#"{{"jsonrpc":"2.0","id":{number},"method":"tools/call","params":{{"name":"count","#
        ) + &format!(r#""arguments":{{"number":{number}}},"_meta":{{{META}}}}}}}"#);
        let request = format!(
            "POST {} HTTP/1.1\r\nHost: {}\r\nContent-Type: application/json\r\n\
             Accept: application/json, text/event-stream\r\nMCP-Protocol-Version: 2026-07-28\r\n\
             Mcp-Method: tools/call\r\nMcp-Name: count\r\nAuthorization: Bearer {}\r\n\
             traceparent: {}\r\nContent-Length: {}\r\n\r\n{body}",
            holder.path,
            self.address,
            holder.token,
            traceparent(number),
            body.len()
        );
        let reader = self.open()?;
        reader.get_mut().write_all(request.as_bytes())?;
        let reply = http::read(reader)?;
        if reply.last {
            self.stream = None;
        }
        let status = reply.first.split(' ').nth(1);
        let status = status.and_then(|code| code.parse().ok());
        Ok(answer(status.unwrap_or_default(), &reply.body))
    }
}

/// Whether the peer has not closed the connection. Connection pools make the same check.
fn is_open(stream: &TcpStream) -> bool {
    let flags = RecvFlags::PEEK | RecvFlags::DONTWAIT;
    recv(stream, &mut [0], flags).is_err_and(|error| error == Errno::WOULDBLOCK)
}

/// The header that identifies a call's intent in the audit log.
pub(crate) fn traceparent(number: u64) -> String {
    format!("00-{number:032x}-{number:016x}-00")
}

/// The parts of a response that show how the call ended.
#[derive(Default, Deserialize)]
struct Reply {
    error: Option<ReplyError>,
    result: Option<ReplyResult>,
}

#[derive(Deserialize)]
struct ReplyError {
    code: i64,
}

#[derive(Deserialize)]
struct ReplyResult {
    #[serde(rename = "isError")]
    is_error: Option<bool>,
}

fn answer(status: u16, reply: &[u8]) -> CallAnswer {
    let reply: Reply = serde_json::from_slice(reply).unwrap_or_default();
    let code = reply.error.map(|error| error.code);
    let is_error = reply.result.and_then(|result| result.is_error);
    match (status, code, is_error) {
        (_, Some(-31005), _) => CallAnswer::Unsettled,
        (200, None, Some(false)) => CallAnswer::Done,
        (200, None, Some(true)) => CallAnswer::Denied,
        _ => CallAnswer::Refused(status),
    }
}
