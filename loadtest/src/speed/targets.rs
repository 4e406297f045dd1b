//! `loadtest targets`: what verification, credentials, commits, registrations, tool control and
//! policy replay cost, each with its target.
//!
//! The measured process has its own core, and clients and servers share the rest, so that they do
//! not compete for CPU time. Alternatives are measured alternately in one run, and medians count.

use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Instant;

use clap::Args;
use rustix::thread::{CpuSet, sched_setaffinity};
use tempfile::TempDir;

use super::machine;
use super::table::{self, Row};
use super::{commits, credentials, load::since, registrations, replay, tools};
use crate::processes::{self, HarnessError};

const CONNECTIONS: usize = 64;
/// The number of records in the audit log to verify, each about 500 bytes.
const VERIFIED_RECORDS: &str = "400000";

/// What single features cost, each with its target
#[derive(Args)]
pub(crate) struct Targets {
    /// Seconds of one turn
    #[arg(long, default_value_t = 2)]
    seconds: u64,
    /// Turns of each
    #[arg(long, default_value_t = 5)]
    turns: usize,
    /// Only what tool control and rehearsals cost
    #[arg(long)]
    tools: bool,
}

/// Prints the table. A missed target is reported but is not a failure, since it depends on the
/// machine.
pub(crate) fn run(targets: &Targets) -> Result<ExitCode, HarnessError> {
    machine::print()?;
    let mut rows = vec![tools::memory()?];
    if targets.tools {
        apart()?;
        rows.push(tools::rate(CONNECTIONS)?);
        rows.extend(replay::run()?);
        table::print(&rows);
        return Ok(ExitCode::SUCCESS);
    }
    rows.push(verification(targets.turns)?);
    rows.extend(credentials::run()?);
    rows.push(commits::three(targets.seconds)?);
    apart()?;
    rows.extend(registrations::run()?);
    rows.push(tools::rate(CONNECTIONS)?);
    rows.extend(replay::run()?);

    table::print(&rows);
    Ok(ExitCode::SUCCESS)
}

/// Reserves the last core for the measured process.
fn apart() -> Result<(), HarnessError> {
    let cores = std::thread::available_parallelism()?.get();
    if cores < 2 {
        return Ok(());
    }
    let mut others = CpuSet::new();
    (0..cores - 1).for_each(|core| others.set(core));
    sched_setaffinity(None, &others).map_err(HarnessError::of)?;
    processes::measure_on(cores - 1);
    Ok(())
}

/// How fast a log is verified with all cores.
fn verification(turns: usize) -> Result<Row, HarnessError> {
    let beside = |name: &str| Ok::<_, HarnessError>(std::env::current_exe()?.with_file_name(name));
    let home = TempDir::with_prefix("tollbook-verified-")?;
    let log = home.path().join("log");
    let run = |executable: PathBuf, arguments: &[&str]| {
        let mut command = Command::new(&executable);
        let done = command.args(arguments).arg(&log).output();
        let done = done.map_err(|error| {
            HarnessError::new(format!(
                "{}: {error}; run `make build`",
                executable.display()
            ))
        })?;
        if done.status.success() {
            return Ok(());
        }
        let said = String::from_utf8_lossy(&done.stdout);
        Err(HarnessError::new(format!(
            "{}: {said}",
            executable.display()
        )))
    };
    let made = Command::new(beside("book")?)
        .arg("--make")
        .arg(&log)
        .arg(VERIFIED_RECORDS)
        .status()?;
    if !made.success() {
        return Err(HarnessError::new("`book --make` failed".into()));
    }
    let mut bytes = 0;
    for segment in std::fs::read_dir(log.join(tollbook_audit::layout::SEGMENTS))? {
        bytes += segment?.metadata()?.len();
    }
    let mut rates = Vec::new();
    for _ in 0..turns {
        let begin = Instant::now();
        run(beside("tollbook-verify")?, &[])?;
        rates.push(bytes / since(begin).max(1));
    }
    let rate = median(rates);
    Ok(Row::aimed(
        "verification, all cores",
        format!("{rate} MB/s"),
        "1000 MB/s",
        rate >= 1_000,
    ))
}

pub(super) fn median(mut turns: Vec<u64>) -> u64 {
    turns.sort_unstable();
    turns.get(turns.len() / 2).copied().unwrap_or_default()
}
