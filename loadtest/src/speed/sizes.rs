//! Measures the latency that the gateway adds, by protocol version and argument size. Direct and
//! proxied calls alternate, one at a time.

use std::io::{BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Instant;

use tollbook_bench::chart::{self, Bar, LABELS};

use super::gateways::Gateways;
use super::table::{Row, millis, spread};
use crate::cluster::client::GrantAccess;
use crate::cluster::http;
use crate::processes::HarnessError;

const REVISIONS: [&str; 4] = ["2025-03-26", "2025-06-18", "2025-11-25", "2026-07-28"];
/// Argument sizes in bytes, with their labels.
const SIZES: [(usize, &str); 4] = [
    (100, "100 B"),
    (4 << 10, "4 KiB"),
    (64 << 10, "64 KiB"),
    (512 << 10, "512 KiB"),
];
/// The number of direct calls, and of proxied calls, for each version and size.
const CALLS: usize = 400;

/// A connection to the gateway or directly to the server.
struct TimedConnection {
    reader: BufReader<TcpStream>,
    address: String,
    path: String,
    token: String,
}

pub(super) fn run(figures: Option<&Path>) -> Result<Vec<Row>, HarnessError> {
    println!("\none gate: {CALLS} calls of each revision and size, directly and through it");
    let gateways = Gateways::start(1)?;
    let node = gateways.nodes.first();
    let node = node.ok_or_else(|| HarnessError::new("no node".into()))?;
    let GrantAccess { path, token, .. } = &gateways.holder;
    let mut through = TimedConnection::open(&node.data, path, token)?;
    let url = gateways.witness.url.trim_start_matches("http://");
    let address = url.split('/').next().unwrap_or(url);
    let mut direct = TimedConnection::open(address, "/mcp", "none")?;
    let (mut rows, mut bars) = (Vec::new(), Vec::new());
    for revision in REVISIONS {
        for (bytes, name) in SIZES {
            let (mut with, mut without) = (spread([]), spread([]));
            for _ in 0..CALLS {
                without.saturating_record(direct.call(revision, bytes)?);
                with.saturating_record(through.call(revision, bytes)?);
            }
            let [with, without] = [with, without].map(|times| times.value_at_quantile(0.5));
            let added = with.saturating_sub(without);
            rows.push(Row::plain(
                &format!("added to a call of {revision} with {name}"),
                format!("{} to {} (p50)", millis(added), millis(without)),
            ));
            bars.push(Bar {
                label: format!("{revision}, {name}"),
                value: added,
                shown: millis(added),
                ours: true,
            });
        }
    }
    if let Some(figures) = figures {
        let title = "What the gate adds to a call, its two records on disk included (p50)";
        std::fs::create_dir_all(figures)?;
        std::fs::write(figures.join("sizes.svg"), chart::svg(title, LABELS, &bars))?;
    }
    Ok(rows)
}

impl TimedConnection {
    fn open(address: &str, path: &str, token: &str) -> Result<Self, HarnessError> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        Ok(Self {
            reader: BufReader::new(stream),
            address: address.to_owned(),
            path: path.to_owned(),
            token: token.to_owned(),
        })
    }

    /// Microseconds from the first byte of the request to the last byte of the response.
    fn call(&mut self, revision: &str, bytes: usize) -> Result<u64, HarnessError> {
        let is_modern = revision == "2026-07-28";
        let (mut meta, mut mirrors) = (String::new(), "");
        if is_modern {
            meta = format!(r#","_meta":{{"io.modelcontextprotocol/protocolVersion":"{revision}","#,)
                + r#""io.modelcontextprotocol/clientCapabilities":{}}"#;
            mirrors = "Mcp-Method: tools/call\r\nMcp-Name: count\r\n";
        }
        let text = "x".repeat(bytes);
        let call = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"count","#;
        let body = format!(r#"{call}"arguments":{{"number":1,"text":"{text}"}}{meta}}}}}"#);
        let Self {
            address,
            path,
            token,
            ..
        } = self;
        let head = format!(
            "POST {path} HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\n\
             Content-Type: application/json\r\nAccept: application/json, text/event-stream\r\n\
             MCP-Protocol-Version: {revision}\r\n{mirrors}Content-Length: {}\r\n\r\n",
            body.len()
        );
        let request = [head.as_bytes(), body.as_bytes()].concat();
        let began = Instant::now();
        self.reader.get_mut().write_all(&request)?;
        let answer = http::read(&mut self.reader)?;
        let took = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
        let served = br#""isError":false"#;
        if answer.body.windows(served.len()).any(|part| part == served) {
            Ok(took)
        } else {
            Err(HarnessError::new(format!(
                "a call was not served: {}",
                answer.first
            )))
        }
    }
}
