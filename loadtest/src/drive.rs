//! A load generator on plain sockets, with one thread and one in-flight call per connection.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use hdrhistogram::Histogram;
use parking_lot::Mutex;

/// The longest argument of a call.
const NOTE: &str = "the customer returned the goods within the agreed time and asked for the money \
                    back on the card that was charged; see the ticket for the whole story and its \
                    attachments";

/// An address and the request to send there. The request never changes, so it is built once.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) address: String,
    request: Vec<u8>,
    /// Set if the gateway's audit log will be compared with the responses that clients received.
    pub(crate) answers: Option<Arc<ResponseCounts>>,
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
    /// A call of the sample server's tool, sent directly or through a gateway with `token`.
    pub(crate) fn new(address: &str, path: &str, token: Option<&str>) -> Self {
        let headers = "Mcp-Method: tools/call\r\nMcp-Name: create_refund\r\n";
        let meta = concat!(
            r#","_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","#,
            r#""io.modelcontextprotocol/clientCapabilities":{}}"#
        );
        let body = call("create_refund", meta);
        let request = request(address, path, ("2026-07-28", token, headers), &body);
        let address = address.to_owned();
        Self {
            address,
            request,
            answers: None,
        }
    }

    /// The same call, with its note padded so that the body has `bytes` bytes.
    pub(crate) fn with_body(&self, bytes: usize) -> Self {
        let request = String::from_utf8_lossy(&self.request);
        let (head, body) = request.split_once("\r\n\r\n").unwrap_or_default();
        let body = body.replace(
            NOTE,
            &"x".repeat((NOTE.len() + bytes).saturating_sub(body.len())),
        );
        let (head, _) = head.rsplit_once(' ').unwrap_or_default();
        Self {
            address: self.address.clone(),
            answers: self.answers.clone(),
            request: format!("{head} {}\r\n\r\n{body}", body.len()).into_bytes(),
        }
    }

    /// The same call for the denied tool, if the target is a gateway. A space keeps the length
    /// equal.
    fn denied(&self) -> Option<Self> {
        self.answers.as_ref()?;
        let request = String::from_utf8_lossy(&self.request)
            .replace("\"create_refund\"", &format!("\"{DENIED_TOOL}\" "))
            .replace("create_refund", DENIED_TOOL);
        Some(Self {
            request: request.into_bytes(),
            ..self.clone()
        })
    }
}

fn call(tool: &str, meta: &str) -> String {
    let arguments = format!(
        r#"{{"charge_id":"ch_105","amount":50,"reason":"requested_by_customer","note":"{NOTE}"}}"#
    );
    let call = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":"#;
    format!(r#"{call}{{"name":"{tool}","arguments":{arguments}{meta}}}}}"#)
}

/// Builds an HTTP request to an MCP endpoint.
pub(crate) fn request(
    address: &str,
    path: &str,
    (version, token, headers): (&str, Option<&str>, &str),
    body: &str,
) -> Vec<u8> {
    let authorization = token.map_or_else(String::new, |token| {
        format!("Authorization: Bearer {token}\r\n")
    });
    let length = body.len();
    format!(
        "POST {path} HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n\
         Accept: application/json, text/event-stream\r\nMCP-Protocol-Version: {version}\r\n\
         {headers}{authorization}Content-Length: {length}\r\n\r\n{body}"
    )
    .into_bytes()
}

/// The results of one measurement.
#[derive(Debug)]
pub(crate) struct LoadStats {
    pub(crate) calls: u64,
    pub(crate) errors: u64,
    elapsed: Duration,
    latency: Histogram<u64>,
}

impl LoadStats {
    fn none() -> Self {
        Self {
            calls: 0,
            errors: 0,
            elapsed: Duration::ZERO,
            latency: histogram(),
        }
    }

    fn note(&mut self, result: &std::io::Result<()>, took: Duration) {
        if result.is_err() {
            self.errors += 1;
            return;
        }
        self.calls += 1;
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.latency.saturating_record(micros);
    }

    fn add(&mut self, other: &Self) {
        self.calls += other.calls;
        self.errors += other.errors;
        self.latency
            .add(&other.latency)
            .expect("both have the same bounds");
    }

    pub(crate) fn per_second(&self) -> u64 {
        let millis = u64::try_from(self.elapsed.as_millis()).unwrap_or(u64::MAX);
        self.calls
            .saturating_mul(1_000)
            .checked_div(millis)
            .unwrap_or_default()
    }

    pub(crate) fn latency_us(&self, quantile: f64) -> u64 {
        self.latency.value_at_quantile(quantile)
    }
}

/// Runs a closed loop on `connections` connections for `time`. Targets are assigned round-robin.
#[expect(
    clippy::disallowed_methods,
    reason = "a load generator reads the clock"
)]
pub(crate) fn closed_loop(targets: &[Target], connections: usize, time: Duration) -> LoadStats {
    let begin = std::time::Instant::now();
    let total = Mutex::new(LoadStats::none());
    std::thread::scope(|scope| {
        if let Some(denied) = targets.first().and_then(Target::denied) {
            scope.spawn(move || {
                let mut line = None;
                while begin.elapsed() + DENIED_EVERY < time {
                    // The call is counted, and the count is later compared with the audit log and
                    // the server.
                    drop(one_call(&mut line, &denied));
                    std::thread::sleep(DENIED_EVERY);
                }
            });
        }
        for target in targets.iter().cycle().take(connections) {
            let total = &total;
            scope.spawn(move || {
                let (mut own, mut line) = (LoadStats::none(), None);
                while begin.elapsed() < time {
                    let started = std::time::Instant::now();
                    let result = one_call(&mut line, target);
                    own.note(&result, started.elapsed());
                    if result.is_err() {
                        line = None;
                    }
                }
                total.lock().add(&own);
            });
        }
    });
    let mut total = total.into_inner();
    total.elapsed = begin.elapsed();
    total
}

/// Runs a closed loop that calls each target for `turn`, on the same connections. All targets must
/// share an address. Returns the number of calls started in each turn, ignoring its first
/// `settled_after`, when calls of the previous turn are still in flight.
#[expect(
    clippy::disallowed_methods,
    reason = "a load generator reads the clock"
)]
pub(crate) fn in_turns(
    targets: &[&Target],
    connections: usize,
    (turn, settled_after): (Duration, Duration),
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
        callers
            .into_iter()
            .try_for_each(|caller| caller.join().unwrap_or_else(panicked))
    })?;
    Ok(calls.into_iter().map(AtomicU64::into_inner).collect())
}

/// Runs an open loop on `connections` connections: a call is due at each interval `every`,
/// regardless of earlier calls. Latency is measured from the due time.
#[expect(
    clippy::disallowed_methods,
    reason = "a load generator reads the clock"
)]
pub(crate) fn paced(
    target: &Target,
    (connections, every): (usize, Duration),
    time: Duration,
) -> LoadStats {
    let begin = std::time::Instant::now();
    let (next, total) = (AtomicU32::new(0), Mutex::new(LoadStats::none()));
    std::thread::scope(|scope| {
        for _ in 0..connections {
            scope.spawn(|| {
                let (mut own, mut line) = (LoadStats::none(), None);
                loop {
                    let due = every * next.fetch_add(1, Ordering::Relaxed);
                    if due >= time {
                        break;
                    }
                    std::thread::sleep(due.saturating_sub(begin.elapsed()));
                    let result = one_call(&mut line, target);
                    own.note(&result, begin.elapsed().saturating_sub(due));
                    if result.is_err() {
                        line = None;
                    }
                }
                total.lock().add(&own);
            });
        }
    });
    let mut total = total.into_inner();
    total.elapsed = begin.elapsed();
    total
}

fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 60_000_000, 3).expect("the bounds are valid")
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
            length = value
                .trim()
                .parse()
                .map_err(|_| std::io::ErrorKind::InvalidData)?;
        }
    }
    let mut reply = vec![0; length];
    reader.read_exact(&mut reply)?;
    let denied = reply
        .windows(14)
        .any(|window| window == br#""isError":true"#);
    if let Some(answers) = target.answers.as_ref().filter(|_| is_ok) {
        let count = if denied {
            &answers.denied
        } else {
            &answers.allowed
        };
        count.fetch_add(1, Ordering::Relaxed);
    }
    if is_ok && !denied && length > 0 {
        Ok(())
    } else {
        Err(std::io::ErrorKind::InvalidData.into())
    }
}
