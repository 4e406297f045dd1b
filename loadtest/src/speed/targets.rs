//! `loadtest targets`: what credentials, registrations, tool control and policy replay cost, each
//! with its target.
//!
//! The measured process has its own core, and clients and servers share the rest, so that they do
//! not compete for CPU time. Alternatives are measured alternately in one run, and medians count.

use std::process::ExitCode;

use clap::Args;
use rustix::thread::{CpuSet, sched_setaffinity};

use super::{credentials, machine, registrations, replay, table, tools};
use crate::processes::{self, HarnessError};

const CONNECTIONS: usize = 64;

/// What single features cost, each with its target
#[derive(Args)]
pub(crate) struct Targets {
    /// Only what tool control and replays cost
    #[arg(long)]
    tools: bool,
}

/// Prints the table. A missed target is reported but is not a failure, since it depends on the
/// machine.
pub(crate) fn run(targets: &Targets) -> Result<ExitCode, HarnessError> {
    machine::print()?;
    let mut rows = vec![tools::memory()?];
    if !targets.tools {
        rows.extend(credentials::run()?);
    }
    apart()?;
    if !targets.tools {
        rows.extend(registrations::run()?);
    }
    rows.push(tools::rate(CONNECTIONS)?);
    rows.extend(replay::run()?);

    let _whether_met = table::print(&rows);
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
