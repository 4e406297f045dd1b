//! Adds a member to a cluster with a large state under load. Measures how long it takes to serve,
//! and the impact on calls.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use tollbook_control::node::Node;
use tollbook_state::command::{Command, DayKey, GrantId, Micros, Window};
use tollbook_state::{Account, CommandResult, Counter, CounterKey};

use super::commits::Members;
use super::gateways::GRANT;
use super::load::since;
use super::member::{at, decide, intent};
use super::table::{Row, millis, print, ratio, spread};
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

/// The number of in-flight commands while the state is filled.
const AT_ONCE: usize = 4096;
/// Counters per command.
const COUNTERS: u64 = 256;
/// 2100-01-01, later than the end of any call's window.
const FAR: u64 = 4_102_444_800_000_000;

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
    let (usual, felt) = (highest(&before, "p99"), highest(&during, "p99"));
    let (term, later) = (highest(&before, "term"), highest(&during, "term"));
    let failed: u64 = during
        .iter()
        .filter_map(|a| a.get("failed")?.as_u64())
        .sum();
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
            format!(
                "{}, usually {}: {} times",
                millis(felt),
                millis(usual),
                ratio(felt, usual)
            ),
            "2 times",
            felt <= 2 * usual,
        ),
    ]))
}

/// Half of the rows are counters, half are day keys.
pub(super) async fn fill(node: &Arc<Node>, rows: u64) -> Result<String, HarnessError> {
    let grant = node
        .cluster
        .read(|state| state.grant_by_label(GRANT).map(|grant| grant.id));
    let grant = grant.ok_or_else(|| HarnessError::new("the node knows no such grant".into()))?;
    let counters = (0..rows / 2 / COUNTERS).map(|part| counters(grant, part));
    let keys = (0..rows / 2).map(|day| Command::DayKeyPut {
        grant,
        day: u32::try_from(day + 30_000).unwrap_or(u32::MAX),
        key: DayKey([7; 32]),
    });
    let mut under_way = JoinSet::new();
    for command in counters.chain(keys) {
        if under_way.len() >= AT_ONCE
            && let Some(done) = under_way.join_next().await
        {
            taken(done.map_err(HarnessError::of)?)?;
        }
        let node = Arc::clone(node);
        under_way.spawn(async move { node.cluster.commit(&command).await });
    }
    while let Some(done) = under_way.join_next().await {
        taken(done.map_err(HarnessError::of)?)?;
    }
    Ok(json!({ "rows": rows }).to_string())
}

fn taken(result: Result<CommandResult, impl std::fmt::Display>) -> Result<(), HarnessError> {
    let result = result.map_err(HarnessError::of)?;
    if matches!(
        result,
        CommandResult::Put { .. } | CommandResult::Recorded { .. }
    ) {
        Ok(())
    } else {
        Err(HarnessError::new(format!(
            "a row was not taken: {result:?}"
        )))
    }
}

fn counters(grant: GrantId, part: u64) -> Command {
    let counter = |number| Counter {
        key: CounterKey {
            end: Micros(FAR),
            start: Micros(FAR - 1),
            window: Window::Month,
            account: Account::Grant(grant),
            counter: format!("counter-{number}"),
        },
        used: 1,
    };
    let from = part * COUNTERS;
    Command::CountersPut {
        actor: "loadtest".into(),
        counters: (from..from + COUNTERS).map(counter).collect(),
    }
}

/// Runs an open loop: starts `rate` calls per second, regardless of earlier calls.
pub(super) async fn steady(
    node: &Arc<Node>,
    rate: u64,
    seconds: u64,
) -> Result<String, HarnessError> {
    let template = Arc::new(intent(node)?);
    let mut under_way = JoinSet::new();
    let mut due = tokio::time::interval(Duration::from_micros(1_000_000 / rate.max(1)));
    for _ in 0..rate * seconds {
        due.tick().await;
        let (node, template) = (Arc::clone(node), Arc::clone(&template));
        under_way.spawn(async move {
            let begin = Instant::now();
            decide(&node, &template).await.map(|_| since(begin))
        });
    }
    let (mut times, mut failed) = (spread([]), 0);
    while let Some(call) = under_way.join_next().await {
        match call.map_err(HarnessError::of)? {
            Ok(took) => times.saturating_record(took),
            Err(_) => failed += 1,
        }
    }
    let term = node.cluster.status().term;
    Ok(json!({
        "failed": failed, "term": term, "p50": at(&times, 0.5), "p99": at(&times, 0.99),
    })
    .to_string())
}
