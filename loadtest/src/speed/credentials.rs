//! Measures a node's startup time and memory with nearly the maximum number of credentials.

use std::io::{BufReader, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::load::since;
use super::machine;
use super::table::{Row, millis};
use crate::cluster::http;
use crate::cluster::nodes::{self, Node, Ports};
use crate::processes::{HarnessError, executable};

/// The limit is 10,000, and the gateway's own keys count towards it.
const CREDENTIALS: usize = 9_900;
/// The wait between starting a node and measuring its memory.
const IDLE_FOR: Duration = Duration::from_secs(1);

pub(super) fn run() -> Result<[Row; 2], HarnessError> {
    println!("one node: starts without credentials, and with {CREDENTIALS}");
    let home = TempDir::new()?;
    let [ports, ..] = Ports::free()?;
    let peer = format!("127.0.0.1:{}", ports.peer);
    let node = nodes::make(home.path(), 0, None, &ports, &executable()?, &peer)?;
    node.serve_ready()?;
    let (empty_us, empty_kib) = starts(&node)?;
    fill(&node)?;
    let (full_us, full_kib) = starts(&node)?;
    let later = full_us.saturating_sub(empty_us);
    let more = full_kib.saturating_sub(empty_kib);
    let what = |cost: &str| format!("{CREDENTIALS} credentials of 100 bytes: {cost}");
    Ok([
        Row::aimed(&what("later start"), millis(later), "500 ms", later <= 500_000),
        Row::aimed(
            &what("more memory"),
            format!("{} MiB", more >> 10),
            "30 MB",
            more << 10 <= 30_000_000,
        ),
    ])
}

/// The medians of five starts: microseconds until ready, and resident memory in KiB.
fn starts(node: &Node) -> Result<(u64, u64), HarnessError> {
    let mut times = [0; 5];
    let mut sizes = [0; 5];
    for (time, size) in times.iter_mut().zip(&mut sizes) {
        node.signal("-TERM")?;
        if let Some(trouble) = node.wait()? {
            return Err(HarnessError::new(trouble));
        }
        let begin = Instant::now();
        node.serve_ready()?;
        *time = since(begin);
        std::thread::sleep(IDLE_FOR);
        *size = machine::resident_kib(node.pid().unwrap_or_default())?;
    }
    times.sort_unstable();
    sizes.sort_unstable();
    Ok((times[2], sizes[2]))
}

fn fill(node: &Node) -> Result<(), HarnessError> {
    let token = std::fs::read_to_string(node.dir.join("admin.token"))?;
    let mut line = BufReader::new(TcpStream::connect(&node.admin)?);
    for number in 0..CREDENTIALS {
        let body = format!(r#"{{"value":"{number:0100}"}}"#);
        let request = format!(
            "PUT /api/v1/credentials/c{number} HTTP/1.1\r\nHost: 127.0.0.1\r\n\
             Authorization: Bearer {}\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n{body}",
            token.trim(),
            body.len()
        );
        line.get_mut().write_all(request.as_bytes())?;
        let status = http::read(&mut line)?.first;
        if !status.contains(" 200 ") {
            return Err(HarnessError::new(format!("a credential was not set: {status}")));
        }
    }
    Ok(())
}
