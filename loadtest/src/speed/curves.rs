//! Measures one gateway's throughput by number of connections, body size and number of rules.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use tollbook_bench::chart::{self, Bar, LABELS};

use super::table::{Row, median, millis};
use crate::processes::{Gateway, HarnessError, Upstream};

const CONNECTIONS: [usize; 6] = [1, 4, 16, 64, 256, 1024];
/// Body sizes in bytes, with their labels.
const SIZES: [(usize, &str); 6] = [
    (400, "400 B"),
    (4 << 10, "4 KiB"),
    (16 << 10, "16 KiB"),
    (64 << 10, "64 KiB"),
    (256 << 10, "256 KiB"),
    (1 << 20, "1 MiB"),
];
/// A policy can have at most 100,000 values and keys, and each rule has ten.
const RULES: [usize; 4] = [10, 100, 1_000, 9_990];
/// The number of connections while another parameter varies.
const USUAL: usize = 64;
/// Rounds per measurement. The median counts.
const TURNS: usize = 5;

/// One chart.
struct Curve {
    file: &'static str,
    title: &'static str,
    bars: Vec<Bar>,
    rows: Vec<Row>,
}

impl Curve {
    const fn new(file: &'static str, title: &'static str) -> Self {
        Self { file, title, bars: Vec::new(), rows: Vec::new() }
    }

    fn add(&mut self, label: String, measured: (u64, u64)) {
        let (rate, p50_us) = measured;
        let shown = format!("{rate}/s, p50 {}", millis(p50_us));
        self.rows.push(Row::plain(&label, shown.clone()));
        self.bars.push(Bar { label, value: rate, shown, ours: true });
    }
}

pub(super) fn run(seconds: u64, figures: Option<&Path>) -> Result<Vec<Row>, HarnessError> {
    println!("\none gate: calls a second by connections, sizes and rules, {TURNS} turns of each");
    let upstream = Upstream::start()?;
    let gateway = Gateway::start(&upstream)?;
    let time = Duration::from_secs(seconds.min(2));
    let mut connections = Curve::new("connections.svg", "Calls a second, by connections");
    for count in CONNECTIONS {
        let label = format!("{count} connections");
        connections.add(label, measure(&gateway, count, None, time)?);
    }
    let mut sizes = Curve::new("bodies.svg", "Calls a second, by bytes of a call");
    for (bytes, name) in SIZES {
        sizes.add(format!("calls of {name}"), measure(&gateway, USUAL, Some(bytes), time)?);
    }
    let mut rules = Curve::new("rules.svg", "Calls a second, by rules for the called tool");
    for count in RULES {
        gateway.apply(&policy(count))?;
        rules.add(format!("{count} rules"), measure(&gateway, USUAL, None, time)?);
    }
    gateway.stop_and_verify(&upstream)?;
    let mut rows = Vec::new();
    for curve in [connections, sizes, rules] {
        if let Some(figures) = figures {
            std::fs::create_dir_all(figures)?;
            let picture = chart::svg(curve.title, LABELS, &curve.bars);
            std::fs::write(figures.join(curve.file), picture)?;
        }
        rows.extend(curve.rows);
    }
    Ok(rows)
}

/// Returns calls per second and p50 latency in microseconds.
fn measure(
    gateway: &Gateway,
    connections: usize,
    body_bytes: Option<usize>,
    time: Duration,
) -> Result<(u64, u64), HarnessError> {
    let connections = format!("--connections={connections}");
    let mut turns = Vec::new();
    for _ in 0..TURNS {
        let totals = gateway.load(&[&connections], body_bytes, time)?;
        turns.push((totals.per_second(), totals.p50_us()));
    }
    Ok(median(turns))
}

/// A policy with `rules` rules, all of which are evaluated for each call. None denies it.
fn policy(rules: usize) -> String {
    let mut text = String::new();
    for rule in 0..rules {
        let comma = if rule > 0 { "," } else { "" };
        let limit = 100 + rule;
        write!(
            text,
            r#"{comma}{{"conditions":[{{"path":"args.amount","op":"gt","value":{limit}}}]}}"#
        )
        .expect("writing to a `String` does not fail");
    }
    format!(
        r#"{{"version":"1","default":"deny","tools":{{"create_refund":{{"deny_if":[{text}]}}}}}}"#
    )
}
