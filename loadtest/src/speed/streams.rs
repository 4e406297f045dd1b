//! Measures one gateway with many long-lived connections: idle streams, idle connections, and
//! clients that send one byte per second.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::gateways::Gateways;
use super::load::Load;
use super::machine::field;
use super::table::{Row, millis, ratio, spread};
use crate::cluster::client::GrantAccess;
use crate::cluster::nodes::{self, Node};
use crate::cluster::{http, now_us};
use crate::processes::HarnessError;

/// Calls whose first event is timed.
const EVENTS: usize = 1_000;
const STREAMS: usize = 1_000;
const IDLE: usize = 10_000;
const SLOW: usize = 5_000;
/// How long a well-behaved client is watched.
const WATCHED_FOR: Duration = Duration::from_secs(10);
/// Raises the node's system limits to allow all these connections.
const LIMITS: &str = "\n[limits]\nconnections = 20000\nupstream_connections = 2000\n";
const ALLOW: &str = r#"{ "version": "1", "default": "allow" }"#;

pub(super) fn run() -> Result<Vec<Row>, HarnessError> {
    println!("\none gate: {STREAMS} idle streams, {IDLE} idle connections, {SLOW} slow senders");
    let files = getrlimit(Resource::Nofile);
    let most = Rlimit { current: files.maximum, maximum: files.maximum };
    setrlimit(Resource::Nofile, most).map_err(HarnessError::of)?;
    let gateways = Gateways::start(1)?;
    let node = gateways.nodes.first();
    let node = node.ok_or_else(|| HarnessError::new("no node".into()))?;
    node.signal("-TERM")?;
    node.wait()?;
    let file = node.dir.join("tollbook.toml");
    nodes::scratch(&file, &(std::fs::read_to_string(&file)? + LIMITS))?;
    node.serve_ready()?;
    let holder = add_streaming_server(node)?;
    Ok(vec![
        first_event(node, &holder)?,
        idle_streams(node, &holder)?,
        idle_connections(node, &gateways)?,
        slow_senders(node, &gateways)?,
    ])
}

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

/// A streaming server. A call's event carries its send time. GET streams stay silent.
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
        if request.body.windows(12).any(|part| part == b"\"initialize\"") {
            let body = r#"{"jsonrpc":"2.0","id":1,"result":{"protocolVersion":"2025-11-25"}}"#;
            let head = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nMcp-Session-Id: s";
            let length = body.len();
            write!(stream, "{head}\r\nContent-Length: {length}\r\n\r\n{body}")?;
            continue;
        }
        stream.write_all(events.as_bytes())?;
        // Send the event separately from the headers, like a later event.
        std::thread::sleep(Duration::from_millis(2));
        write!(stream, ": sent {}\n\n", now_us())?;
        std::thread::sleep(Duration::from_millis(2));
        let last = r#"{"jsonrpc":"2.0","id":1,"result":{"content":[],"isError":false}}"#;
        return write!(stream, "data: {last}\n\n");
    }
}

fn first_event(node: &Node, holder: &GrantAccess) -> Result<Row, HarnessError> {
    let call = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"x"}}"#;
    let mut times = spread([]);
    let mut line = BufReader::new(TcpStream::connect(&node.data)?);
    for _ in 0..EVENTS {
        line.get_mut().write_all(request("POST", node, holder, None, call).as_bytes())?;
        let mut text = String::new();
        let mut sent = None;
        // Read to the end of the chunked body.
        while text != "0\r\n" {
            text.clear();
            if line.read_line(&mut text)? == 0 {
                return Err(HarnessError::new("a stream broke off".into()));
            }
            if let Some(at) = text.strip_prefix(": sent ") {
                let now = now_us();
                sent = at.trim().parse().ok().map(|at| now.saturating_sub(at));
            }
        }
        line.read_line(&mut text)?;
        times.saturating_record(sent.ok_or_else(|| HarnessError::new("no event came".into()))?);
    }
    let p50 = times.value_at_quantile(0.5);
    Ok(Row::aimed(
        "from a server's event to its client",
        format!("p50 {}, p99 {}", millis(p50), millis(times.value_at_quantile(0.99))),
        "p50 at most 1 ms",
        p50 <= 1_000,
    ))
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

fn idle_streams(node: &Node, holder: &GrantAccess) -> Result<Row, HarnessError> {
    let session = open_session(node, holder)?;
    let before = resident_kib(node)?;
    let open = (0..STREAMS).map(|_| open_stream(node, holder, &session));
    let open = open.collect::<Result<Vec<_>, _>>()?;
    let each = resident_kib(node)?.saturating_sub(before) / u64::try_from(STREAMS).unwrap_or(1);
    Ok(Row::aimed(
        &format!("memory of each of {} idle streams", open.len()),
        format!("{each} KiB"),
        "at most 64 KiB",
        each <= 64,
    ))
}

fn idle_connections(node: &Node, gateways: &Gateways) -> Result<Row, HarnessError> {
    let mut held = Vec::new();
    for _ in 0..IDLE {
        held.push(TcpStream::connect(&node.data)?);
    }
    let served = watch(gateways, Duration::from_secs(2))?;
    let is_open = |stream: &TcpStream| {
        stream.set_nonblocking(true).is_ok()
            && stream.peek(&mut [0]).is_err_and(|e| e.kind() == std::io::ErrorKind::WouldBlock)
    };
    let open = held.iter().filter(|stream| is_open(stream)).count();
    Ok(Row::aimed(
        "idle connections that hold while others call",
        format!("{open}; a call's p99 {}", millis(served)),
        &IDLE.to_string(),
        open == IDLE,
    ))
}

fn slow_senders(node: &Node, gateways: &Gateways) -> Result<Row, HarnessError> {
    let quiet = watch(gateways, WATCHED_FOR)?;
    let mut slow = Vec::new();
    for _ in 0..SLOW {
        slow.push(TcpStream::connect(&node.data)?);
    }
    let stop = AtomicBool::new(false);
    let beset = std::thread::scope(|scope| {
        scope.spawn(|| {
            for letter in "POST /mcp/ HTTP/1.1\r\nHost: slow".bytes().cycle() {
                for stream in &mut slow {
                    // Writes fail as the gateway closes these connections.
                    drop(stream.write_all(&[letter]));
                }
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                std::thread::sleep(Duration::from_secs(1));
            }
        });
        let beset = watch(gateways, WATCHED_FOR);
        stop.store(true, Ordering::Relaxed);
        beset
    })?;
    Ok(Row::aimed(
        &format!("a client's p99 while {SLOW} others send a byte a second"),
        format!("{}, {} times the quiet {}", millis(beset), ratio(beset, quiet), millis(quiet)),
        "at most 2 times",
        beset <= 2 * quiet,
    ))
}

/// The p99 of calls at a steady pace; all must be served.
fn watch(gateways: &Gateways, time: Duration) -> Result<u64, HarnessError> {
    let load = Load {
        begin: Instant::now(),
        addresses: &gateways.addresses(),
        holder: &gateways.holder,
        callers: 8,
        every: Some(Duration::from_millis(10)),
    };
    let samples = load.run_for(time);
    if samples.iter().any(|sample| sample.end != super::load::CallEnding::Served) {
        return Err(HarnessError::new("a call was not served".into()));
    }
    Ok(spread(samples.iter().map(|sample| sample.took_us)).value_at_quantile(0.99))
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

fn resident_kib(node: &Node) -> Result<u64, HarnessError> {
    let gone = || HarnessError::new("the node does not run".into());
    let pid = node.pid().ok_or_else(gone)?;
    let resident = field(&format!("/proc/{pid}/status"), "VmRSS")?;
    resident.split(' ').next().and_then(|kib| kib.parse().ok()).ok_or_else(gone)
}
