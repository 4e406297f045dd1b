//! Compares the parsers that could read a large result. Only the strict reader rejects duplicate
//! keys. The strict reader and simd-json each work on a copy, which is counted.

#![expect(clippy::print_stdout, reason = "the table is this program's product")]

use std::hint::black_box;

use serde::de::IgnoredAny;
use serde_json::{Value, json};
use simd_json::{Buffers, Tape, fill_tape};

use tollbook_bench::measure::interleaved;
use tollbook_mcp::inspect::{ServerMessage, inspect};
use tollbook_policy::parse_result;

fn rows(count: u32) -> Value {
    let row = |id: u32| json!({"id": id, "name": format!("user {id}"), "tags": ["a", "b"]});
    (0..count).map(row).collect()
}

/// Responses of about 32 KB.
fn responses() -> [(&'static str, String); 4] {
    let response = |result: Value| json!({"jsonrpc": "2.0", "id": 7, "result": result});
    let text = |text: String| response(json!({"content": [{"type": "text", "text": text}]}));
    let data = |count| response(json!({"structuredContent": {"rows": rows(count)}}));
    [
        ("one long string", text("x".repeat(32_768)).to_string()),
        ("JSON in a string", text(rows(560).to_string()).to_string()),
        ("many small values", data(700).to_string()),
        ("indented values", format!("{:#}", data(230))),
    ]
}

fn main() {
    println!("ns of CPU time for one response");
    let columns = ["classification", "strict reader", "simd-json", "serde_json"];
    let header = columns.map(|name| format!("{name:>16}")).concat();
    println!("{:20}{header}", "");
    for (shape, response) in responses() {
        let body = response.as_bytes();
        let mut copy = Vec::new();
        let mut buffers = Buffers::default();
        let mut tape = Tape::null();
        let figures = interleaved(&mut [
            &mut || {
                assert!(matches!(inspect(black_box(body)), ServerMessage::Response(_)));
            },
            &mut || assert!(parse_result(black_box(body)).is_some()),
            &mut || {
                copy.clear();
                copy.extend_from_slice(black_box(body));
                let mut filled = std::mem::replace(&mut tape, Tape(Vec::new())).reset();
                assert!(fill_tape(&mut copy, &mut buffers, &mut filled).is_ok());
                tape = filled.reset();
            },
            &mut || assert!(serde_json::from_slice::<IgnoredAny>(black_box(body)).is_ok()),
        ]);
        let cells: Vec<String> = figures.iter().map(|ns| format!("{ns:>16}")).collect();
        println!("{shape:20}{}", cells.concat());
    }
}
