//! A node that commits decisions in-process, bypassing HTTP, policies and the upstream server. The
//! parent writes one command per line to stdin, and reads one line of JSON for each.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader, stdin};
use tokio::task::JoinSet;
use uuid::Uuid;

use tollbook_control::dir::Dir;
use tollbook_daemon::node::{Node, ServingNode, StartOptions};
use tollbook_state::command::{
    CallId, Charge, Command, DayKey, Decision, Element, GrantId, Intent, Micros, Outcome, Status,
    Window,
};
use tollbook_state::{Account, CommandResult, Counter, CounterKey};

use super::gateways::GRANT;
use super::load::since;
use super::table::spread;
use crate::processes::HarnessError;

/// The number of in-flight commands while the state is filled.
const AT_ONCE: usize = 4096;
/// Counters per command.
const COUNTERS: u64 = 256;
/// 2100-01-01, later than the end of any call's window.
const FAR: u64 = 4_102_444_800_000_000;

/// Runs the node in `dir` until stdin is closed.
pub(crate) fn serve(dir: &Path, snapshot_bytes_limit: Option<u64>) -> Result<(), HarnessError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        let dir = Dir::open(dir).map_err(HarnessError::of)?;
        let config = dir.config().map_err(HarnessError::of)?;
        let start = StartOptions { snapshot_bytes_limit, ..StartOptions::default() };
        let running = ServingNode::start(dir, config, start).await.map_err(HarnessError::of)?;
        println!("{}", json!("ready"));
        let mut lines = BufReader::new(stdin()).lines();
        while let Some(line) = lines.next_line().await? {
            let numbers: Vec<u64> = line.split(' ').flat_map(str::parse).collect();
            let word = line.split(' ').next().unwrap_or_default();
            let answer = match (word, &*numbers) {
                ("fill", [rows]) => fill(&running.node, *rows).await?,
                ("steady", [rate, seconds]) => steady(&running.node, *rate, *seconds).await?,
                (_, [clients, seconds]) => commits(&running.node, *clients, *seconds).await?,
                _ => return Err(HarnessError::new(format!("what is `{line}`?"))),
            };
            println!("{answer}");
        }
        running.stop().await;
        Ok(())
    })
}

/// Runs `clients` closed loops. Each starts a decision once its previous outcome is committed.
async fn commits(node: &Arc<Node>, clients: u64, seconds: u64) -> Result<String, HarnessError> {
    let template = Arc::new(intent(node)?);
    let begin = Instant::now();
    let time = Duration::from_secs(seconds);
    let mut under_way = JoinSet::new();
    for _ in 0..clients {
        let node = Arc::clone(node);
        let template = Arc::clone(&template);
        under_way.spawn(async move {
            let mut times = Vec::new();
            while begin.elapsed() < time {
                times.push(decide(&node, &template).await?);
            }
            Ok::<_, HarnessError>(times)
        });
    }
    let mut times = spread([]);
    while let Some(client) = under_way.join_next().await {
        for took in client.map_err(HarnessError::of)?? {
            times.saturating_record(took);
        }
    }
    Ok(json!({ "decisions": times.len(), "p50": at(&times, 0.5), "p99": at(&times, 0.99) })
        .to_string())
}

/// Commits an intent, then its outcome. Returns the intent's latency in microseconds.
async fn decide(node: &Node, template: &Intent) -> Result<u64, HarnessError> {
    let call = CallId(Uuid::now_v7().into_bytes());
    let mut intent = template.clone();
    for element in &mut intent.elements {
        element.call = call;
    }
    let begin = Instant::now();
    let result = node.cluster.commit(&Command::Intent(intent)).await;
    let took = since(begin);
    let CommandResult::Admitted(_) = result.map_err(HarnessError::of)? else {
        return Err(HarnessError::new("an intent was not admitted".into()));
    };
    let outcome = Outcome {
        call,
        status: Status::Ok,
        never_reached: false,
        bytes: 180,
        duration_us: 900,
        result_commitment: None,
    };
    let result = node.cluster.commit(&Command::Outcome(outcome)).await;
    let CommandResult::Recorded { .. } = result.map_err(HarnessError::of)? else {
        return Err(HarnessError::new("an outcome was not recorded".into()));
    };
    Ok(took)
}

/// The intent that the gateway would commit for a call under the grant.
fn intent(node: &Node) -> Result<Intent, HarnessError> {
    let made = node.cluster.read(|state| {
        let grant = state.grants.by_label(GRANT)?;
        Some(Intent {
            grant: grant.id,
            server: grant.server,
            grant_revision: grant.revision,
            server_revision: state.servers.get(&grant.server)?.revision,
            policy: Some(state.policies.get(grant.policy.as_deref()?)?.digest),
            client: "loadtest/1".into(),
            session: None,
            elements: vec![Element {
                call: CallId([0; 16]),
                method: "tools/call".into(),
                tool: Some("count".into()),
                tool_definition: None,
                decision: Decision::Allow { charges: vec![Charge { limit: 0, amount: Some(1) }] },
                argument_keys: vec!["number".into()],
                argument_keys_more: 0,
                commitments: Vec::new(),
                traceparent: Some(crate::cluster::client::traceparent(1)),
                rpc_id: Some([7; 32]),
            }],
        })
    });
    made.ok_or_else(|| HarnessError::new("the node knows no such grant".into()))
}

fn at(spread: &Histogram<u64>, quantile: f64) -> u64 {
    spread.value_at_quantile(quantile)
}

/// Half of the rows are counters, half are day keys.
async fn fill(node: &Arc<Node>, rows: u64) -> Result<String, HarnessError> {
    let grant = node.cluster.read(|state| state.grants.by_label(GRANT).map(|grant| grant.id));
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
    if matches!(result, CommandResult::Put { .. } | CommandResult::Recorded { .. }) {
        Ok(())
    } else {
        Err(HarnessError::new(format!("a row was not taken: {result:?}")))
    }
}

fn counters(grant: GrantId, part: u64) -> Command {
    let counter = |number| Counter {
        key: CounterKey {
            end: Micros(FAR),
            start: Micros(FAR - 1),
            window: Window::Month,
            account: Account::Grant(grant),
            counter: format!("counter-{number}").into(),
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
async fn steady(node: &Arc<Node>, rate: u64, seconds: u64) -> Result<String, HarnessError> {
    let template = Arc::new(intent(node)?);
    let mut under_way = JoinSet::new();
    let mut due = tokio::time::interval(Duration::from_micros(1_000_000 / rate.max(1)));
    for _ in 0..rate * seconds {
        due.tick().await;
        let node = Arc::clone(node);
        let template = Arc::clone(&template);
        under_way.spawn(async move {
            let begin = Instant::now();
            decide(&node, &template).await.map(|_| since(begin))
        });
    }
    let mut times = spread([]);
    let mut failed = 0;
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
