//! The calls of the single-node benchmarks, and the two patterns that `tollbook load` cannot send:
//! denied calls beside a load, and two grants in turns on the same connections.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

/// The longest argument of a call.
const NOTE: &str = "the customer returned the goods within the agreed time and asked for the money \
                    back on the card that was charged; see the ticket for the whole story and its \
                    attachments";

/// The tool that the benchmarks' policies allow.
pub(crate) const ALLOWED_TOOL: &str = "create_refund";

/// A gateway's address and the request to send there.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    address: String,
    request: Vec<u8>,
    /// Compared with the gateway's audit log after the run.
    answers: Arc<ResponseCounts>,
}

/// The number of calls that a gateway has allowed and denied.
#[derive(Debug, Default)]
pub(crate) struct ResponseCounts {
    pub(crate) allowed: AtomicU64,
    pub(crate) denied: AtomicU64,
}

/// A tool of the sample server that no policy of a load run allows.
pub(crate) const DENIED_TOOL: &str = "list_charges";
/// The interval between denied calls. Well within a grant's budget of rejected requests.
const DENIED_EVERY: Duration = Duration::from_millis(100);

impl Target {
    /// A call of the sample server's `tool` at a grant's `endpoint`.
    pub(crate) fn new(
        endpoint: &str,
        token: &str,
        tool: &str,
        answers: Arc<ResponseCounts>,
    ) -> Self {
        let rest = endpoint.trim_start_matches("http://");
        let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
        let body = body(tool, &arguments(None));
        let length = body.len();
        let request = format!(
            "POST /{path} HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n\
             Accept: application/json, text/event-stream\r\nMCP-Protocol-Version: 2026-07-28\r\n\
             Mcp-Method: tools/call\r\nMcp-Name: {tool}\r\nAuthorization: Bearer {token}\r\n\
             Content-Length: {length}\r\n\r\n{body}"
        );
        Self { address: address.to_owned(), request: request.into_bytes(), answers }
    }
}

/// The arguments of a call. With `body_bytes`, the note is padded so that the request's body has
/// about that size.
pub(crate) fn arguments(body_bytes: Option<usize>) -> String {
    let others = r#""charge_id":"ch_105","amount":50,"reason":"requested_by_customer""#;
    let with_note = |note: &str| format!(r#"{{{others},"note":"{note}"}}"#);
    let Some(bytes) = body_bytes else {
        return with_note(NOTE);
    };
    let unpadded = body(ALLOWED_TOOL, &with_note("")).len();
    with_note(&"x".repeat(bytes.saturating_sub(unpadded)))
}

fn body(tool: &str, arguments: &str) -> String {
    let call = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":"#;
    let meta = concat!(
        r#""_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","#,
        r#""io.modelcontextprotocol/clientCapabilities":{}}"#
    );
    format!(r#"{call}{{"name":"{tool}","arguments":{arguments},{meta}}}}}"#)
}

/// Sends the `denied` call at intervals while `load` runs.
pub(crate) fn with_denials<T>(denied: &Target, load: impl FnOnce() -> T) -> T {
    let (running, ended) = std::sync::mpsc::sync_channel::<()>(0);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let mut line = None;
            while ended.recv_timeout(DENIED_EVERY) == Err(RecvTimeoutError::Timeout) {
                // The call is counted, and the count is later compared with the audit log and the
                // server.
                drop(one_call(&mut line, denied));
            }
        });
        let result = load();
        drop(running);
        result
    })
}

/// Runs a closed loop that calls each target for `turn`, on the same connections. All targets must
/// share an address. Returns the number of calls started in each turn, ignoring its first
/// `settled_after`, when calls of the previous turn are still in flight.
#[expect(clippy::disallowed_methods, reason = "a load generator reads the clock")]
pub(crate) fn in_turns(
    targets: &[&Target],
    connections: usize,
    turn: Duration,
    settled_after: Duration,
) -> std::io::Result<Vec<u64>> {
    let begin = std::time::Instant::now();
    let calls: Vec<AtomicU64> = targets.iter().map(|_| AtomicU64::new(0)).collect();
    let caller = || {
        let mut line = None;
        for (number, (target, calls)) in (0..).zip(targets.iter().zip(&calls)) {
            let counts_from = turn * number + settled_after;
            while begin.elapsed() < turn * (number + 1) {
                calls.fetch_add(u64::from(begin.elapsed() >= counts_from), Ordering::Relaxed);
                one_call(&mut line, target)?;
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let callers: Vec<_> = (0..connections).map(|_| scope.spawn(caller)).collect();
        let panicked = |_| Err(std::io::Error::other("a caller panicked"));
        callers.into_iter().try_for_each(|caller| caller.join().unwrap_or_else(panicked))
    })?;
    Ok(calls.into_iter().map(AtomicU64::into_inner).collect())
}

/// Sends one call and reads its reply; an `isError` result or a status other than 200 is an error.
fn one_call(line: &mut Option<BufReader<TcpStream>>, target: &Target) -> std::io::Result<()> {
    if line.is_none() {
        let stream = TcpStream::connect(&target.address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        *line = Some(BufReader::new(stream));
    }
    let Some(reader) = line else {
        return Err(std::io::ErrorKind::NotConnected.into());
    };
    reader.get_mut().write_all(&target.request)?;
    let mut text = String::new();
    reader.read_line(&mut text)?;
    let is_ok = text.starts_with("HTTP/1.1 200 ");
    let mut length = 0;
    loop {
        text.clear();
        reader.read_line(&mut text)?;
        let header = text.trim_end();
        if header.is_empty() {
            break;
        }
        let (name, value) = header.split_once(':').unwrap_or((header, ""));
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse().map_err(|_| std::io::ErrorKind::InvalidData)?;
        }
    }
    let mut reply = vec![0; length];
    reader.read_exact(&mut reply)?;
    let denied = reply.windows(14).any(|window| window == br#""isError":true"#);
    if is_ok {
        let count = if denied { &target.answers.denied } else { &target.answers.allowed };
        count.fetch_add(1, Ordering::Relaxed);
    }
    if is_ok && !denied && length > 0 {
        Ok(())
    } else {
        Err(std::io::ErrorKind::InvalidData.into())
    }
}
