//! `loadtest speed`: measures three real nodes, and the impact on clients of a node's death, a
//! restart or a revocation. Each part has its own cluster. A final table compares the results with
//! their targets.

#![expect(
    clippy::disallowed_methods,
    reason = "measurements live by the machine's clock, and pictures need no durability"
)]

mod calls;
mod commits;
mod credentials;
mod curves;
mod day_keys;
mod etcd;
mod full;
mod gateways;
mod joins;
mod kills;
mod latency;
mod load;
mod locks;
mod machine;
mod member;
mod registrations;
mod replay;
mod restarts;
mod revokes;
mod streams;
mod table;
mod targets;
mod tools;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, ValueEnum};

pub(crate) use self::day_keys::{DayKeys, run as day_keys};
pub(crate) use self::joins::{Join, run as join};
pub(crate) use self::member::serve as serve_member;

use self::table::Row;
pub(crate) use self::targets::{Targets, run as targets};
use crate::processes::HarnessError;

/// Three nodes under load: times without a leader, restarts, revocations, against etcd
#[derive(Args)]
pub(crate) struct Speed {
    /// Only these, in this order [default: all]
    #[arg(value_enum)]
    parts: Vec<Part>,
    /// How often the leader is killed
    #[arg(long, default_value_t = 50)]
    kills: usize,
    /// How often all three nodes are restarted in turn
    #[arg(long, default_value_t = 10)]
    restarts: usize,
    /// Grants that are revoked
    #[arg(long, default_value_t = 1_000)]
    revokes: usize,
    /// Locks that are placed
    #[arg(long, default_value_t = 500)]
    locks: usize,
    /// Seconds of full load
    #[arg(long, default_value_t = 600)]
    full_seconds: u64,
    /// Seconds of each turn beside etcd, and of each latency
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Draw pictures into this folder
    #[arg(long, value_name = "DIR")]
    figures: Option<PathBuf>,
}

/// What can be measured alone.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The leader is killed again and again
    Kills,
    /// One leader's death, then rolling restarts
    Restarts,
    /// Grants are revoked at random nodes
    Revokes,
    /// Locks are placed at each node in turn, under full load
    Locks,
    /// As many calls as there can be, for long
    Full,
    /// One client at the leader and at a follower, with a known disk and network
    Latency,
    /// Commits in process beside puts to etcd
    Commits,
    /// Calls over HTTP beside puts to etcd's JSON gateway
    Calls,
    /// Many who hold on to one gate: streams, idle connections, slow senders
    Streams,
    /// Calls a second by connections, sizes and rules
    Curves,
}

/// Runs the selected parts. Fails if a target was missed.
pub(crate) fn run(speed: &Speed) -> Result<ExitCode, HarnessError> {
    machine::print()?;
    let parts = if speed.parts.is_empty() { Part::value_variants() } else { &speed.parts };
    let mut rows: Vec<Row> = Vec::new();
    for part in parts {
        let found = match part {
            Part::Kills => kills::run(speed.kills),
            Part::Restarts => restarts::run(speed.restarts, speed.figures.as_deref()),
            Part::Revokes => revokes::run(speed.revokes),
            Part::Locks => locks::run(speed.locks),
            Part::Full => full::run(speed.full_seconds),
            Part::Latency => latency::run(speed.seconds),
            Part::Commits => commits::run(speed.seconds),
            Part::Calls => calls::run(speed.seconds),
            Part::Streams => streams::run(),
            Part::Curves => curves::run(speed.seconds, speed.figures.as_deref()),
        };
        // Continue after an error, so that the other parts' results, which take long, are not lost.
        rows.extend(found.unwrap_or_else(|error| vec![Row::broken(&error)]));
    }
    if let Some((figures, picture)) = speed.figures.as_ref().zip(table::picture(&rows)) {
        std::fs::create_dir_all(figures)?;
        std::fs::write(figures.join("etcd.svg"), picture)?;
    }
    Ok(table::print(&rows))
}
