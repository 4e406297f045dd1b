//! Seeded fault injection: killed and paused processes, full disks, clock jumps and network faults.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::disk::Disk;
use super::nodes::{self, Node};
use super::seed::RandomStream;
use super::{CHECK_EVERY, NODES, clock};
use crate::cluster::proxy::{Link, Proxy};
use crate::processes::HarnessError;

/// How often each fault was injected.
pub(super) type Tally = BTreeMap<String, u64>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChaosFault {
    /// The clock jumps and is then restored.
    Clock,
    /// The node restarts with a wrong clock, then again with the right one.
    ClockAtStart,
    /// No space is left: the node's next write fails, and it stops itself.
    DiskFull,
    /// Free space is below the node's reserve: it rejects calls but keeps running.
    DiskLow,
    HandOver,
    Kill,
    Stop,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FaultTarget {
    All,
    Any,
    Leader,
}

/// The faults to draw from. Each entry is equally likely.
const FAULTS: [(ChaosFault, FaultTarget); 20] = [
    (ChaosFault::Kill, FaultTarget::Leader),
    (ChaosFault::Kill, FaultTarget::Leader),
    (ChaosFault::Kill, FaultTarget::Leader),
    (ChaosFault::Kill, FaultTarget::Any),
    (ChaosFault::Kill, FaultTarget::Any),
    (ChaosFault::Kill, FaultTarget::All),
    (ChaosFault::Stop, FaultTarget::Leader),
    (ChaosFault::Stop, FaultTarget::Leader),
    (ChaosFault::Stop, FaultTarget::Any),
    (ChaosFault::HandOver, FaultTarget::Any),
    (ChaosFault::HandOver, FaultTarget::Any),
    (ChaosFault::DiskFull, FaultTarget::Leader),
    (ChaosFault::DiskFull, FaultTarget::Any),
    (ChaosFault::DiskLow, FaultTarget::Leader),
    (ChaosFault::DiskLow, FaultTarget::Any),
    (ChaosFault::Clock, FaultTarget::Leader),
    (ChaosFault::Clock, FaultTarget::Leader),
    (ChaosFault::Clock, FaultTarget::Any),
    (ChaosFault::ClockAtStart, FaultTarget::Leader),
    (ChaosFault::ClockAtStart, FaultTarget::Any),
];

/// The largest clock jump in either direction, in seconds.
const CLOCK_S_MAX: u64 = 600;
/// A node follows clock jumps up to this size. After a larger one, it rejects calls.
const CLOCK_FOLLOWED_S: u64 = 10;
/// How long a node may take to detect and report a fault.
const SEEN_WITHIN: Duration = Duration::from_secs(10);
/// How long a process may take to exit after a failed write.
const GONE_WITHIN: Duration = Duration::from_secs(1);

/// Injects faults until `end`. All nodes are running again when it returns. Disk faults are skipped
/// without `disks`, and clock faults if clocks cannot be set.
pub(super) fn processes(
    nodes: &[Node],
    disks: &[Disk],
    mut seed: RandomStream,
    end: Instant,
) -> Result<Tally, HarnessError> {
    let mut tally = Tally::new();
    loop {
        pause(seed.between(500, 2_500), end);
        // Always draw these, so that the cluster's behaviour does not change the random sequence.
        let kind = seed.below(FAULTS.len());
        let any = seed.below(NODES);
        let held = seed.between(200, 4_000);
        let seconds = clock_seconds(&mut seed);
        if Instant::now() >= end {
            return Ok(tally);
        }
        // No node should have exited by itself. Check before the next fault hides an exit.
        if let Some(ended) = nodes.iter().find_map(Node::ended) {
            return Err(HarnessError::new(ended));
        }
        let Some(&(what, whom)) = FAULTS.get(kind) else {
            continue;
        };
        let place = match whom {
            FaultTarget::Leader => nodes::leader(nodes).unwrap_or(any),
            FaultTarget::All | FaultTarget::Any => any,
        };
        let Some(node) = nodes.get(place) else {
            continue;
        };
        let hold = || pause(held, end);
        let mut name = format!("{} {}", what.name(), whom.name());
        match (what, disks.get(place)) {
            (ChaosFault::Clock | ChaosFault::ClockAtStart, _) if !clock::can_be_set() => continue,
            (ChaosFault::Clock, _) => set_clock(node, seconds, hold)?,
            (ChaosFault::ClockAtStart, _) => start_under(node, seconds, hold)?,
            (ChaosFault::DiskFull | ChaosFault::DiskLow, None) => continue,
            (ChaosFault::DiskFull, Some(disk)) => {
                disk.leave(0)?;
                hold();
                if frees(node, disk)? {
                    name.push_str(", on which it stopped itself");
                }
            }
            (ChaosFault::DiskLow, Some(disk)) => {
                // Shrink repeatedly, since the node may have deleted files meanwhile.
                says(node, "disk_full", || disk.leave(30))?;
                hold();
                if frees(node, disk)? {
                    name.push_str(", then full: it stopped itself");
                }
            }
            // May fail because of concurrent network faults.
            (ChaosFault::HandOver, _) => drop(node.command(&["cluster", "transfer"])),
            (ChaosFault::Kill, _) => {
                let all = nodes.iter().enumerate();
                let chosen = all.filter(|(at, _)| whom == FaultTarget::All || *at == place);
                let chosen: Vec<&Node> = chosen.map(|(_, node)| node).collect();
                chosen.iter().try_for_each(|node| node.kill())?;
                hold();
                for node in chosen {
                    node.serve()?;
                }
            }
            (ChaosFault::Stop, _) => {
                node.signal("-STOP")?;
                hold();
                node.signal("-CONT")?;
            }
        }
        *tally.entry(name).or_default() += 1;
    }
}

impl ChaosFault {
    const fn name(self) -> &'static str {
        match self {
            Self::Clock => "clock set and set back,",
            Self::ClockAtStart => "start under a wrong clock,",
            Self::DiskFull => "full disk,",
            Self::DiskLow => "disk nearly full,",
            Self::HandOver => "leadership handed over,",
            Self::Kill => "kill -9,",
            Self::Stop => "stop,",
        }
    }
}

impl FaultTarget {
    const fn name(self) -> &'static str {
        match self {
            Self::All => "all three",
            Self::Any => "any node",
            Self::Leader => "the leader",
        }
    }
}

/// Draws a clock jump. Half are small enough for the node to follow.
fn clock_seconds(seed: &mut RandomStream) -> i64 {
    let most = if seed.chance(50) { CLOCK_FOLLOWED_S - 1 } else { CLOCK_S_MAX };
    let seconds = i64::try_from(seed.between(1, most)).unwrap_or_default();
    if seed.chance(50) { seconds } else { -seconds }
}

fn set_clock(node: &Node, seconds: i64, hold: impl FnOnce()) -> Result<(), HarnessError> {
    clock::set(&node.dir, seconds)?;
    if seconds.unsigned_abs() > CLOCK_FOLLOWED_S {
        says(node, "clock", || Ok(()))?;
    }
    hold();
    clock::set(&node.dir, 0)?;
    Ok(())
}

fn start_under(node: &Node, seconds: i64, hold: impl FnOnce()) -> Result<(), HarnessError> {
    node.kill()?;
    clock::set(&node.dir, seconds)?;
    node.serve()?;
    hold();
    node.kill()?;
    clock::set(&node.dir, 0)?;
    node.serve()?;
    Ok(())
}

/// Restores a disk's space. Returns whether the node had stopped itself and was restarted.
fn frees(node: &Node, disk: &Disk) -> Result<bool, HarnessError> {
    let end = Instant::now() + GONE_WITHIN;
    disk.free()?;
    while Instant::now() < end {
        if node.ended().is_some() {
            node.serve()?;
            return Ok(true);
        }
        std::thread::sleep(CHECK_EVERY);
    }
    Ok(false)
}

/// Repeats `cause` until the node reports `reason` for not being ready, or exits.
fn says(
    node: &Node,
    reason: &str,
    cause: impl Fn() -> Result<(), HarnessError>,
) -> Result<(), HarnessError> {
    let end = Instant::now() + SEEN_WITHIN;
    while Instant::now() < end {
        cause()?;
        if node.ended().is_some() || node.unready().contains(reason) {
            return Ok(());
        }
        std::thread::sleep(CHECK_EVERY);
    }
    Err(HarnessError::new(format!(
        "{} does not say `{reason}`, but `{}`",
        node.name,
        node.unready()
    )))
}

/// Injects network faults until `end`. The network is healed when it returns.
pub(super) fn weather(proxy: &Proxy, mut seed: RandomStream, end: Instant) -> Tally {
    let mut tally = Tally::new();
    while Instant::now() < end {
        pause(seed.between(300, 2_000), end);
        let place = seed.below(NODES);
        let other = (place + 1 + seed.below(NODES - 1)) % NODES;
        let cut = Link { cut: true, ..Link::default() };
        let all = (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to)));
        let of_one = all.clone().filter(|(from, to)| (*from == place) != (*to == place));
        let (name, link, links): (_, _, Vec<_>) = match seed.below(7) {
            0 => ("cut one way", cut, vec![(place, other)]),
            1 => ("cut both ways", cut, vec![(place, other), (other, place)]),
            2 => ("cut off from all", cut, of_one.collect()),
            3 => {
                let loss = seed.between(5, 40);
                ("loss", Link { loss, ..Link::default() }, all.collect())
            }
            4 => {
                let delay_us = seed.between(2_000, 150_000);
                ("delay", Link { delay_us, ..Link::default() }, of_one.collect())
            }
            5 => {
                let reorder = seed.between(10, 50);
                ("reorder", Link { reorder, ..Link::default() }, all.collect())
            }
            _ => {
                let duplicate = seed.between(10, 50);
                ("duplicate", Link { duplicate, ..Link::default() }, all.collect())
            }
        };
        *tally.entry(name.to_owned()).or_default() += 1;
        for (from, to) in links {
            proxy.set(from, to, link);
        }
        pause(seed.between(500, 5_000), end);
        proxy.heal();
    }
    tally
}

/// Waits some milliseconds, but not beyond `end`.
fn pause(millis: u64, end: Instant) {
    let left = end.saturating_duration_since(Instant::now());
    std::thread::sleep(Duration::from_millis(millis).min(left));
}
