//! `loadtest speed`: measures the latency of three real nodes, and how soon they act on a leader's
//! death, a lock or a revocation. Each part has its own cluster. A final table compares the results
//! with their targets.

#![expect(clippy::disallowed_methods, reason = "measurements live by the machine's clock")]

mod day_keys;
mod gateways;
mod kills;
mod latency;
mod load;
mod locks;
mod machine;
mod member;
mod revokes;
mod streams;
mod table;

use std::process::ExitCode;

use clap::{Args, ValueEnum};

pub(crate) use self::day_keys::{DayKeys, run as day_keys};
pub(crate) use self::member::serve as serve_member;

use self::table::Row;
use crate::processes::HarnessError;

/// Three nodes under load: failover, revocations, locks and latency
#[derive(Args)]
pub(crate) struct Speed {
    /// Only these, in this order [default: all]
    #[arg(value_enum)]
    parts: Vec<Part>,
    /// How often the leader is killed
    #[arg(long, default_value_t = 50)]
    kills: usize,
    /// Grants that are revoked
    #[arg(long, default_value_t = 1_000)]
    revokes: usize,
    /// Locks that are placed
    #[arg(long, default_value_t = 500)]
    locks: usize,
    /// Seconds of each latency measurement
    #[arg(long, default_value_t = 10)]
    seconds: u64,
}

/// What can be measured alone.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The leader is killed again and again
    Kills,
    /// Grants are revoked at random nodes
    Revokes,
    /// Locks are placed at each node in turn, under full load
    Locks,
    /// One client at the leader and at a follower, with a known disk and network
    Latency,
}

/// Runs the selected parts. Fails if a target was missed.
pub(crate) fn run(speed: &Speed) -> Result<ExitCode, HarnessError> {
    machine::print()?;
    let parts = if speed.parts.is_empty() { Part::value_variants() } else { &speed.parts };
    let mut rows: Vec<Row> = Vec::new();
    for part in parts {
        let found = match part {
            Part::Kills => kills::run(speed.kills),
            Part::Revokes => revokes::run(speed.revokes),
            Part::Locks => locks::run(speed.locks),
            Part::Latency => latency::run(speed.seconds),
        };
        // Continue after an error, so that the other parts' results, which take long, are not lost.
        rows.extend(found.unwrap_or_else(|error| vec![Row::broken(&error)]));
    }
    Ok(table::print(&rows))
}
