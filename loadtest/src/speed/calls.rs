//! Compares complete calls through one gateway with puts to one etcd, both as JSON over HTTP/1.1.

use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::etcd::Etcd;
use super::gateways::Gateways;
use super::load::{CallEnding, Load, count};
use super::table::{Row, ratio};
use crate::processes::HarnessError;

const CALLERS: usize = 64;
/// Rounds for each system. The median counts.
const TURNS: usize = 5;

pub(super) fn run(seconds: u64) -> Result<Vec<Row>, HarnessError> {
    println!("\ncalls through a gate, puts to etcd's JSON gateway, {TURNS} turns of {seconds} s");
    let home = TempDir::with_prefix("tollbook-etcd-")?;
    let etcd = Etcd::start(home.path(), 1)?;
    let gateways = Gateways::start(1)?;
    let time = Duration::from_secs(seconds);
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..TURNS {
        let calls = calls(&gateways, time)? / seconds.max(1);
        let puts = etcd.json_puts(CALLERS, time)?.len();
        let puts = u64::try_from(puts).unwrap_or(u64::MAX) / seconds.max(1);
        println!("  calls {calls}/s, puts {puts}/s");
        ours.push(calls);
        theirs.push(puts);
    }
    ours.sort_unstable();
    theirs.sort_unstable();
    let median = |rates: &[u64]| rates.get(rates.len() / 2).copied().unwrap_or_default();
    let ours = median(&ours);
    let theirs = median(&theirs);
    Ok(vec![
        Row::aimed(
            "one gate over HTTP, 64 callers: whole calls beside etcd's puts as JSON",
            format!("{ours}/s, {theirs}/s: {} times", ratio(ours, theirs)),
            "1 times etcd",
            ours >= theirs,
        )
        .beside_etcd("whole calls over HTTP".to_owned(), ours, theirs),
    ])
}

/// Runs the load for `time` and returns the number of calls served.
fn calls(gateways: &Gateways, time: Duration) -> Result<u64, HarnessError> {
    let load = Load {
        begin: Instant::now(),
        addresses: &gateways.addresses(),
        holder: &gateways.holder,
        callers: CALLERS,
        every: None,
    };
    let samples = load.run_for(time);
    let served = count(&samples, CallEnding::Served);
    if served < samples.len() {
        return Err(HarnessError::new("a call was not served".into()));
    }
    Ok(u64::try_from(served).unwrap_or(u64::MAX))
}
