//! Load and failure tests of real nodes. `loadtest/gateways` compares them with other gateways.
//! `loadtest chaos` runs a three-node cluster under faults, `loadtest credentials` under credential
//! and key changes, and `loadtest upgrade` through a rolling upgrade. `loadtest speed` measures the
//! cluster, and `loadtest day-keys` checks that a node's memory does not grow with its age.

#![expect(clippy::print_stdout, reason = "the table is this program's product")]

mod chaos;
mod cluster;
mod fill;
mod processes;
mod speed;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::chaos::{Chaos, Credentials, Upgrade};
use crate::speed::{DayKeys, Speed};

#[derive(Parser)]
#[command(about = "Load on a real gate", version)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Chaos(Chaos),
    Credentials(Credentials),
    Upgrade(Upgrade),
    Speed(Speed),
    DayKeys(DayKeys),
    Fill(fill::Fill),
    /// A node with a lower limit for snapshots; `day-keys` starts it
    #[command(hide = true)]
    Member {
        /// The node's directory
        #[arg(long, value_name = "D")]
        dir: PathBuf,
        /// The largest snapshot that the node installs, not counting day keys
        #[arg(long, value_name = "BYTES")]
        snapshot_limit: u64,
    },
    /// The sample MCP server alone; prints its address
    Upstream,
}

fn main() -> ExitCode {
    let done = match Args::parse().command {
        Command::Chaos(chaos) => chaos::run(&chaos),
        Command::Credentials(asked) => chaos::credentials(&asked),
        Command::Upgrade(upgrade) => chaos::upgrade(&upgrade),
        Command::Speed(speed) => speed::run(&speed),
        Command::DayKeys(size) => speed::day_keys(&size),
        Command::Fill(asked) => fill::run(&asked).map(|()| ExitCode::SUCCESS),
        Command::Member { dir, snapshot_limit } => {
            speed::serve_member(&dir, snapshot_limit).map(|()| ExitCode::SUCCESS)
        }
        Command::Upstream => processes::serve_upstream().map(|()| ExitCode::SUCCESS),
    };
    match done {
        Ok(code) => code,
        Err(error) => {
            println!("loadtest: {error}");
            ExitCode::FAILURE
        }
    }
}
