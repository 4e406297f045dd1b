//! Measures one client's calls to three nodes whose syncs and round trips take a known time, and
//! compares them with the least that a call's two commits need.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::gateways::Gateways;
use super::load::{CallEnding, Load, count};
use super::table::{Row, millis, quantiles, ratio, spread};
use crate::cluster::NODES;
use crate::cluster::nodes::{self, Ports};
use crate::cluster::proxy::{Link, Proxy};
use crate::processes::{HarnessError, executable};

const SYNC_US: u64 = 1_000;
const ROUND_TRIPS_US: [u64; 2] = [1_000, 10_000];
const TARGET_PERCENT: u64 = 120;
const SLOW_SYNC: &str = include_str!("../../gateways/slow_sync.c");

pub(super) fn run(seconds: u64) -> Result<Vec<Row>, HarnessError> {
    println!("\none client of three nodes whose syncs take {}", millis(SYNC_US));
    // In memory, so that the delay is all that a sync takes.
    let home = TempDir::with_prefix_in("tollbook-latency-", "/dev/shm")?;
    let scripts = TempDir::with_prefix("tollbook-latency-")?;
    let ports = Ports::free()?;
    let proxy = Proxy::start(ports.each_ref().map(|ports| ports.peer), 1)?;
    let slow = with_slow_syncs(scripts.path())?;
    let nodes = nodes::start(home.path(), &ports, &slow, |node| proxy.advertised(node))?;
    let gateways = Gateways::of(home, nodes)?;
    let mut rows = Vec::new();
    for round_trip in ROUND_TRIPS_US {
        for (from, to) in (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to))) {
            proxy.set(from, to, Link { delay_us: round_trip / 2, ..Link::default() });
        }
        let leader = gateways.leader()?;
        // A commit needs a round trip to a follower, and its sync. The leader's own overlaps those.
        // A follower's proposal first has to reach the leader, and its result to come back.
        for (role, node, trips) in [("the leader", leader, 1), ("a follower", leader + 1, 2)] {
            let what = format!("a call at {role}, round trips of {}", millis(round_trip));
            let least_us = 2 * (trips * round_trip + SYNC_US);
            rows.push(measure(&gateways, node % NODES, &what, least_us, seconds)?);
        }
    }
    Ok(rows)
}

fn measure(
    gateways: &Gateways,
    node: usize,
    what: &str,
    least_us: u64,
    seconds: u64,
) -> Result<Row, HarnessError> {
    let addresses = gateways.addresses();
    let load = Load {
        begin: Instant::now(),
        addresses: addresses.get(node..=node).unwrap_or_default(),
        holder: &gateways.holder,
        callers: 1,
        every: None,
    };
    let calls = load.run_for(Duration::from_secs(seconds));
    if calls.is_empty() || count(&calls, CallEnding::Served) < calls.len() {
        return Err(HarnessError::new(format!("{what}: not all calls were served")));
    }
    let times = spread(calls.iter().map(|call| call.took_us));
    let median = times.value_at_quantile(0.5);
    Ok(Row::aimed(
        what,
        format!("{}; {} times the least", quantiles(&times), ratio(median, least_us)),
        &format!("p50 at most {} times {}", ratio(TARGET_PERCENT, 100), millis(least_us)),
        median * 100 <= least_us * TARGET_PERCENT,
    ))
}

/// Writes a script that runs `tollbook` with delayed syncs.
fn with_slow_syncs(folder: &Path) -> Result<PathBuf, HarnessError> {
    let [source, library, script] =
        ["slow_sync.c", "slow_sync.so", "run"].map(|it| folder.join(it));
    nodes::scratch(&source, SLOW_SYNC)?;
    let flags = ["-O", "-shared", "-fPIC", "-o"];
    if !Command::new("cc").args(flags).args([&library, &source]).status()?.success() {
        return Err(HarnessError::new("`cc` could not compile the delay of syncs".into()));
    }
    let variables = format!("LD_PRELOAD='{}' SYNC_DELAY_US={SYNC_US}", library.display());
    let text = format!("#!/bin/sh\n{variables} exec '{}' \"$@\"\n", executable()?.display());
    nodes::scratch(&script, &text)?;
    std::fs::set_permissions(&script, Permissions::from_mode(0o700))?;
    Ok(script)
}
