//! Describes the machine, which is needed to compare results.

use std::fs::File;
use std::io::Write;
use std::time::Instant;

use super::table::{quantiles, spread};
use crate::processes::HarnessError;

/// The number of syncs to time.
const SYNCS: usize = 500;
/// About the size of a Raft entry with one intent.
const BYTES: usize = 1024;

/// Prints the cores, CPU model, memory, load average and disk sync latency.
pub(super) fn print() -> Result<(), HarnessError> {
    let cores = std::thread::available_parallelism()?;
    let model = field("/proc/cpuinfo", "model name")?;
    let memory = field("/proc/meminfo", "MemTotal")?;
    let load = std::fs::read_to_string("/proc/loadavg")?;
    let load = load.split(' ').next().unwrap_or_default();
    println!("machine: {cores} cores of {model}, {memory} of memory, load {load} before the run");
    println!("disk: fdatasync of {BYTES} appended bytes: {}", quantiles(&spread(syncs()?)));
    Ok(())
}

/// How long an append and its sync take, in microseconds, on the disk that the nodes use.
fn syncs() -> Result<Vec<u64>, HarnessError> {
    let dir = tempfile::tempdir()?;
    let mut file = File::create(dir.path().join("syncs"))?;
    let mut times = Vec::with_capacity(SYNCS);
    for _ in 0..SYNCS {
        let begin = Instant::now();
        file.write_all(&[7; BYTES])?;
        file.sync_data()?;
        times.push(u64::try_from(begin.elapsed().as_micros()).unwrap_or(u64::MAX));
    }
    Ok(times)
}

/// The value of the first line of a file in `/proc` that begins with `name`.
pub(super) fn field(file: &str, name: &str) -> Result<String, HarnessError> {
    let text = std::fs::read_to_string(file)?;
    let line = text.lines().find(|line| line.starts_with(name));
    let value = line.and_then(|line| line.split_once(':'));
    Ok(value.map_or("?", |(_, value)| value.trim()).to_owned())
}
