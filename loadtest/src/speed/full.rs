//! Sustained maximum load. There must be no elections, and memory must stay flat.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;

use super::gateways::Gateways;
use super::load::{CallEnding, Load, count};
use super::machine::resident_kib;
use super::table::{Row, median, quantiles, spread};
use crate::processes::HarnessError;

/// The total across all nodes.
const CALLERS: usize = 96;
const MEMORY_CHECK_EVERY: Duration = Duration::from_secs(1);
/// The allowed memory growth from the second to the last fifth of the run, in percent.
const GROWTH_MAX: u64 = 10;

pub(super) fn run(seconds: u64) -> Result<Vec<Row>, HarnessError> {
    println!("\n{seconds} s of full load, {CALLERS} callers at three nodes");
    let gateways = Gateways::start(3)?;
    let before = term(&gateways)?;
    let load = Load {
        begin: Instant::now(),
        addresses: &gateways.addresses(),
        holder: &gateways.holder,
        callers: CALLERS,
        every: None,
    };
    let stop = AtomicBool::new(false);
    let (samples, held) = std::thread::scope(|scope| {
        let load = scope.spawn(|| load.run(&stop));
        let held = watch_memory(&gateways, seconds);
        stop.store(true, Ordering::Relaxed);
        let samples = load.join().unwrap_or_default();
        held.map(|held| (samples, held))
    })?;
    let elections = term(&gateways)?.saturating_sub(before);
    let served = count(&samples, CallEnding::Served);
    let rate = u64::try_from(served).unwrap_or(u64::MAX) / seconds.max(1);
    let early = held.len() / 5;
    let late = median(held.get(early * 4..).unwrap_or_default().to_vec());
    let early = median(held.get(early..early * 2).unwrap_or_default().to_vec());
    let growth = late.saturating_sub(early) * 100 / early.max(1);
    Ok(vec![
        Row::plain(
            &format!("{seconds} s of full load: calls a second, two commits each"),
            format!("{rate}; {}", quantiles(&spread(samples.iter().map(|s| s.took_us)))),
        ),
        Row::plain("not served", (samples.len() - served).to_string()),
        Row::aimed("elections meanwhile", elections.to_string(), "0", elections == 0),
        Row::aimed(
            "memory of the largest node, in the second and the last fifth",
            format!("{} MiB, {} MiB", early / 1024, late / 1024),
            "steady (10 %)",
            growth <= GROWTH_MAX,
        ),
    ])
}

/// Samples the largest node's resident memory every second, in KiB.
fn watch_memory(gateways: &Gateways, seconds: u64) -> Result<Vec<u64>, HarnessError> {
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut held = Vec::new();
    while Instant::now() < end {
        std::thread::sleep(MEMORY_CHECK_EVERY);
        let mut largest = 0;
        for node in &gateways.nodes {
            let ended = || HarnessError::new(format!("{} does not run", node.name));
            let pid = node.pid().ok_or_else(ended)?;
            largest = largest.max(resident_kib(pid)?);
        }
        held.push(largest);
    }
    Ok(held)
}

fn term(gateways: &Gateways) -> Result<u64, HarnessError> {
    let node = gateways.nodes.first();
    let node = node.ok_or_else(|| HarnessError::new("no node".into()))?;
    let status = node.command(&["cluster", "status", "--output", "json"])?;
    let status: Value = serde_json::from_str(&status).unwrap_or_default();
    let term = status.get("term").and_then(Value::as_u64);
    term.ok_or_else(|| HarnessError::new("a status without a term".into()))
}
