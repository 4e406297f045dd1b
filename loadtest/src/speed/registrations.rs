//! Measures the cost of unauthenticated client registrations: Raft entries, memory and call
//! latency.

use std::io::{self, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::machine;
use super::table::{Row, median, millis, ratio};
use crate::cluster::{http, nodes};
use crate::processes::{Gateway, HarnessError, Upstream};

const REGISTRATIONS: u32 = 100_000;
const TURNS: u32 = 10;
/// Ten times the rate that a node accepts by default.
const REGISTER_EVERY: Duration = Duration::from_micros(500);
/// Time for the node to sign the records of the setup.
const SETTLED_AFTER: Duration = Duration::from_secs(3);

pub(super) fn run() -> Result<[Row; 2], HarnessError> {
    println!("one node: {REGISTRATIONS} registrations alone, and as many beside calls");
    let upstream = Upstream::start()?;
    let sso = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let settings =
        [("TOLLBOOK_PEOPLE_LISTEN", &*sso), ("TOLLBOOK_PEOPLE_REQUESTS_PER_SECOND", "100000")];
    let home = TempDir::new()?;
    let file = home.path().join("sign-in.json");
    let gateway = Gateway::start_with(home, &upstream, &settings)?;
    let provider = json!({
        "issuer": provider()?, "client_id": "gate", "owner": "email", "networks": ["127.0.0.0/8"],
    });
    let rules = json!({ "version": "1", "provider": provider, "grants": [] });
    nodes::scratch(&file, &rules.to_string())?;
    gateway.command(&["sso", "apply", &file.to_string_lossy()])?;
    std::thread::sleep(SETTLED_AFTER);
    let rows = [growth(&gateway, &sso)?, delay(&gateway, &sso)?];
    gateway.stop_and_verify(&upstream)?;
    Ok(rows)
}

fn growth(gateway: &Gateway, sso: &str) -> Result<Row, HarnessError> {
    let entries = || {
        let status = gateway.command(&["cluster", "status", "--output", "json"])?;
        let status: Value = status.parse().map_err(HarnessError::of)?;
        let applied = status.pointer("/nodes/0/applied").and_then(Value::as_u64);
        applied.ok_or_else(|| HarnessError::new(format!("no count of entries in {status}")))
    };
    let before = entries()?;
    let kib = machine::resident_kib(gateway.pid())?;
    register(sso, REGISTRATIONS, Duration::ZERO)?;
    let more = entries()? - before;
    let kib = machine::resident_kib(gateway.pid())?.saturating_sub(kib);
    Ok(Row::aimed(
        "100,000 registrations of clients: what grows",
        format!("{more} entries, {kib} KiB of memory"),
        "0 entries",
        more == 0,
    ))
}

fn delay(gateway: &Gateway, sso: &str) -> Result<Row, HarnessError> {
    let count = REGISTRATIONS / TURNS;
    let p99 = || gateway.steady_p99_us(REGISTER_EVERY * count);
    let mut quiet = Vec::new();
    let mut beside = Vec::new();
    for _ in 0..TURNS {
        quiet.push(p99()?);
        beside.push(std::thread::scope(|scope| {
            let calls = scope.spawn(p99);
            register(sso, count, REGISTER_EVERY)?;
            calls.join().map_err(|_| HarnessError::of("the callers failed"))?
        })?);
    }
    let quiet = median(quiet);
    let beside = median(beside);
    Ok(Row::aimed(
        "p99 of calls with 2,000 registrations a second, and without",
        format!("{}, {}: {} times", millis(beside), millis(quiet), ratio(beside, quiet)),
        "1.5 times",
        beside * 2 < quiet * 3,
    ))
}

/// Registers `count` clients, one at each interval `every`. Fails if any is rejected.
fn register(sso: &str, count: u32, every: Duration) -> Result<(), HarnessError> {
    let mut line = BufReader::new(TcpStream::connect(sso)?);
    let begin = Instant::now();
    for number in 0..count {
        std::thread::sleep((every * number).saturating_sub(begin.elapsed()));
        let body = format!(r#"{{"redirect_uris":["http://localhost/{number}"]}}"#);
        let request = format!(
            "POST /register HTTP/1.1\r\nHost: {sso}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        line.get_mut().write_all(request.as_bytes())?;
        let status = http::read(&mut line)?.first;
        if !status.contains(" 201 ") {
            return Err(HarnessError::new(format!("a registration was refused: {status}")));
        }
    }
    Ok(())
}

/// Starts a mock identity provider and returns its URL. It serves the metadata and the empty key
/// set that `sso apply` fetches.
fn provider() -> io::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}", listener.local_addr()?);
    let body = json!({
        "issuer": url, "authorization_endpoint": url, "token_endpoint": url, "jwks_uri": url,
        "keys": [],
    });
    let answer = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{body}");
    std::thread::spawn(move || {
        listener.incoming().try_for_each(|stream| {
            let mut line = BufReader::new(stream?);
            http::read(&mut line)?;
            line.get_mut().write_all(answer.as_bytes())
        })
    });
    Ok(url)
}
