//! Kills the leader under load and measures how long until calls succeed again at the other nodes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::gateways::Gateways;
use super::load::{CallEnding, Load, Sample, count, since};
use super::table::{Row, millis, quantiles, spread};
use crate::cluster::CHECK_EVERY;
use crate::cluster::seed::RandomStream;
use crate::processes::HarnessError;

/// The interval between calls at one node.
const CALL_EVERY: Duration = Duration::from_millis(5);
/// More than the number of calls that become due at one node during an election.
const CALLERS: usize = 400;
/// How long to watch after a kill. Longer than any election should take.
const WATCHED_FOR: Duration = Duration::from_secs(4);
const READY_WITHIN: Duration = Duration::from_secs(60);
const TARGET_US: u64 = 1_500_000;

/// The results of one kill.
struct Killed {
    /// The time until both other nodes had served a call that was due after the leader died.
    back_us: u64,
    refused: usize,
    unknown: usize,
}

pub(super) fn run(kills: usize) -> Result<Vec<Row>, HarnessError> {
    println!("\n{kills} kills of the leader, 200 calls a second at each of the others");
    let gateways = Gateways::start(3)?;
    // Randomizes where in the heartbeat interval the kill happens.
    let mut seed = RandomStream::stream(1, 1);
    let mut times = Vec::new();
    let mut refused = 0;
    let mut unknown = 0;
    for _ in 0..kills {
        let leader = gateways.leader()?;
        let calm = Duration::from_millis(seed.between(300, 500));
        let killed = kill(&gateways, leader, calm)?;
        println!(
            "  {}: {} until calls succeed, {} refused, {} unknown",
            gateways.nodes.get(leader).map_or("", |node| &node.name),
            millis(killed.back_us),
            killed.refused,
            killed.unknown
        );
        times.push(killed.back_us);
        refused += killed.refused;
        unknown += killed.unknown;
    }
    let times = spread(times);
    let p99 = times.value_at_quantile(0.99);
    Ok(vec![
        Row::aimed(
            &format!("leader killed {kills} times: until calls succeed at both others"),
            quantiles(&times),
            "p99 at most 1500 ms",
            p99 <= TARGET_US,
        ),
        Row::plain(
            "calls at the others meanwhile: refused, outcome unknown",
            format!("{refused}, {unknown}"),
        ),
    ])
}

fn kill(gateways: &Gateways, leader: usize, calm: Duration) -> Result<Killed, HarnessError> {
    let begin = Instant::now();
    let stop = AtomicBool::new(false);
    let others: Vec<[&str; 1]> = gateways
        .addresses()
        .into_iter()
        .enumerate()
        .filter(|(at, _)| *at != leader)
        .map(|(_, address)| [address])
        .collect();
    let node = gateways.nodes.get(leader);
    let node = node.ok_or_else(|| HarnessError::new("no such node".into()))?;
    let (killed_us, dead_us, samples) = std::thread::scope(|scope| {
        let loads: Vec<_> = others
            .iter()
            .map(|address| {
                let stop = &stop;
                scope.spawn(move || {
                    let load = Load {
                        begin,
                        addresses: address,
                        holder: &gateways.holder,
                        callers: CALLERS,
                        every: Some(CALL_EVERY),
                    };
                    load.run(stop)
                })
            })
            .collect();
        std::thread::sleep(calm);
        let killed_us = since(begin);
        let died = node.kill();
        let dead_us = since(begin);
        std::thread::sleep(WATCHED_FOR);
        stop.store(true, Ordering::Relaxed);
        let samples = loads.into_iter().map(std::thread::ScopedJoinHandle::join);
        let samples: Vec<_> = samples.map(Result::unwrap_or_default).collect();
        died.map(|()| (killed_us, dead_us, samples))
    })?;
    node.serve()?
        .recv_timeout(READY_WITHIN)
        .map_err(|_| HarnessError::new("a killed node did not come back".into()))?;
    // Let the peers hear from the restarted node before the next leader is killed.
    std::thread::sleep(CHECK_EVERY);
    let back = |samples: &Vec<Sample>| {
        let served = samples
            .iter()
            .filter(|sample| sample.end == CallEnding::Served && sample.due_us >= dead_us);
        let ended = served.map(|sample| sample.due_us + sample.took_us);
        ended.min().map(|first| first.saturating_sub(killed_us))
    };
    let backs: Option<Vec<_>> = samples.iter().map(back).collect();
    let back_us = backs.and_then(|backs| backs.into_iter().max());
    let all = samples.concat();
    Ok(Killed {
        // No recovery within the watched time: report the maximum.
        back_us: back_us.unwrap_or(u64::MAX),
        refused: count(&all, CallEnding::Refused),
        unknown: count(&all, CallEnding::Unknown),
    })
}
