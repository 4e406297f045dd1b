//! Adds a member to a cluster with a large state under load. Measures how long it takes to serve,
//! and the impact on calls.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::Value;

use super::commits::Members;
use super::table::{Row, millis, print, ratio};
use crate::cluster::CHECK_EVERY;
use crate::processes::HarnessError;

/// A node joins three that have a large state and are called
#[derive(Args)]
pub(crate) struct Join {
    /// Rows of the state
    #[arg(long, default_value_t = 2_000_000)]
    rows: u64,
    /// Calls a second, of all nodes together
    #[arg(long, default_value_t = 500)]
    rate: u64,
    /// Seconds of calls before the node joins
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Seconds within which it must serve
    #[arg(long, default_value_t = 60)]
    within: u64,
}

/// Runs the benchmark. Fails if a target was missed.
pub(crate) fn run(join: &Join) -> Result<ExitCode, HarnessError> {
    super::machine::print()?;
    let mut members = Members::start(3)?;
    let begin = Instant::now();
    println!("\nfilling the state with {} rows", join.rows);
    members.fill(join.rows)?;
    println!("  in {} s", begin.elapsed().as_secs());
    let each = join.rate / 3;
    let before = members.ask(&format!("steady {each} {}", join.seconds))?;
    members.tell(&format!("steady {each} {}", join.within))?;
    let newcomer = members.gateways.newcomer()?;
    let begin = Instant::now();
    let ready = newcomer.serve_ready().and_then(|()| {
        let end = begin + Duration::from_secs(join.within);
        while Instant::now() < end {
            // Promotion is rejected until the new member has caught up.
            let first = members.gateways.nodes.first();
            let promote = ["cluster", "promote", &newcomer.name];
            drop(first.map(|first| first.command(&promote)));
            if newcomer.unready().contains("\"ready\":true") {
                return Ok(());
            }
            std::thread::sleep(CHECK_EVERY);
        }
        Err(HarnessError::new(newcomer.unready()))
    });
    let took = begin.elapsed();
    let during = members.answers()?;
    let highest = |answers: &[Value], key: &str| {
        let figures = answers.iter().filter_map(|a| a.get(key)?.as_u64());
        figures.max().unwrap_or_default()
    };
    let usual = highest(&before, "p99");
    let felt = highest(&during, "p99");
    let term = highest(&before, "term");
    let later = highest(&during, "term");
    let failed: u64 = during.iter().filter_map(|a| a.get("failed")?.as_u64()).sum();
    let state = format!("{} rows, {} calls/s", join.rows, join.rate);
    Ok(print(&[
        Row::aimed(
            &format!("{state}: until a new member serves"),
            match &ready {
                Ok(()) => format!("{} s", took.as_secs()),
                Err(error) => format!("not after {} s: {error}", took.as_secs()),
            },
            &format!("{} s", join.within),
            ready.is_ok(),
        ),
        Row::aimed(
            "meanwhile: changes of the leader; calls that failed",
            format!("{}; {failed}", later - term),
            "0; 0",
            later == term && failed == 0,
        ),
        Row::aimed(
            "meanwhile: p99 of a call's commits",
            format!("{}, usually {}: {} times", millis(felt), millis(usual), ratio(felt, usual)),
            "2 times",
            felt <= 2 * usual,
        ),
    ]))
}
