//! Checks that a start, a join and a backup take the same memory with five times the day keys.

use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use super::{DayKeys, fill, peak_mb, process_peak_mb};
use crate::cluster::nodes::Node;
use crate::processes::{HarnessError, executable};
use crate::speed::gateways::Gateways;

/// The joining node's snapshot limit, for each grant. Forty days of keys take more.
const LIMIT_BYTES_PER_GRANT: u64 = 2048;
/// Allows for the allocator and for indexes. Four million keys in memory take 200 MB.
const GROWTH_MB_MAX: u64 = 32;
const STEP_WITHIN: Duration = Duration::from_mins(15);
const SAMPLE_EVERY: Duration = Duration::from_millis(20);
/// Makes the leader log `SNAPSHOT_SENT` once the receiver has installed a snapshot.
const LOG_LEVEL: &str = "info,openraft::replication::snapshot_transmitter=info";
const SNAPSHOT_SENT: &str = "finished sending full_snapshot";

pub(crate) fn run(size: &DayKeys) -> Result<ExitCode, HarnessError> {
    let fifth = DayKeys { days: size.days.div_ceil(5), ..*size };
    let young = measure(&fifth)?;
    let old = measure(size)?;
    let keys = |size: &DayKeys| u64::from(size.grants) * u64::from(size.days);
    println!("{:<32}{:>10}{:>10}", "peak memory in MB, by day keys", keys(&fifth), keys(size));
    let mut passes = true;
    for ((step, young_mb), (_, old_mb)) in young.into_iter().zip(old) {
        let grows = old_mb > young_mb + GROWTH_MB_MAX;
        println!("{step:<32}{young_mb:>10}{old_mb:>10}{}", if grows { "  GROWS" } else { "" });
        passes &= !grows;
    }
    Ok(ExitCode::from(u8::from(!passes)))
}

/// The peak memory of each step. The first node's peak includes its earlier steps.
fn measure(size: &DayKeys) -> Result<Vec<(&'static str, u64)>, HarnessError> {
    let gateways = Gateways::start(1)?;
    let node = gateways.nodes.first().ok_or_else(|| HarnessError::of("no node"))?;
    node.kill()?;
    tokio::runtime::Runtime::new()?.block_on(fill(&node.dir, size))?;
    node.change_log_level(LOG_LEVEL);
    node.serve_ready()?;
    let limit = LIMIT_BYTES_PER_GRANT * u64::from(size.grants);
    Ok(vec![
        ("start", peak_mb(node)?),
        ("backup: the command", back_up(&node.dir)?),
        ("backup: the node", peak_mb(node)?),
        ("join: the new node", join(node, &gateways.newcomer()?, limit)?),
        ("join: the leader", peak_mb(node)?),
    ])
}

fn back_up(dir: &Path) -> Result<u64, HarnessError> {
    let mut command = Command::new(executable()?);
    command.args(["backup", "create"]).arg(dir.with_file_name("backup")).arg("--dir").arg(dir);
    peak_until(command, |child| match child.try_wait()? {
        Some(status) if !status.success() => Err(HarnessError::of("the backup failed")),
        status => Ok(status.is_some()),
    })
}

fn join(leader: &Node, newcomer: &Node, limit: u64) -> Result<u64, HarnessError> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["member", "--snapshot-limit", &limit.to_string(), "--dir"]).arg(&newcomer.dir);
    peak_until(command, |child| match child.try_wait()? {
        Some(status) => Err(HarnessError::new(format!("the new node ended with {status}"))),
        None => Ok(leader.times_logged(SNAPSHOT_SENT)? > 0),
    })
}

/// Runs a process until `is_done`, and returns its peak memory.
fn peak_until(
    mut command: Command,
    is_done: impl Fn(&mut Child) -> Result<bool, HarnessError>,
) -> Result<u64, HarnessError> {
    // A member runs for as long as its stdin is open.
    let mut child = command.stdin(Stdio::piped()).spawn()?;
    let begin = Instant::now();
    let mut peak = 0;
    let result = loop {
        std::thread::sleep(SAMPLE_EVERY);
        // A process that has ended reports no memory, so the sample before that counts.
        peak = process_peak_mb(child.id()).unwrap_or(peak);
        match is_done(&mut child) {
            Ok(false) if begin.elapsed() < STEP_WITHIN => {}
            Ok(false) => break Err(HarnessError::new(format!("{command:?} took too long"))),
            done => break done.map(|_| peak),
        }
    };
    child.kill()?;
    child.wait()?;
    result
}
