//! `loadtest upgrade`: a rolling upgrade of three nodes from the previous build, under load. Uses
//! the same clients, witness and invariants as `loadtest chaos`.

mod features;
mod snapshots;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::Value;
use tempfile::TempDir;

use tollbook_state::command::MAX_CLUSTER_VERSION;

use super::faults::Tally;
use super::invariants::{self, Run};
use super::load::{self, Revoked};
use super::{HEALED_WITHIN, LIMITED, check, conclude, gather, set_up, settle, show, stop, use_up};
use crate::cluster::CHECK_EVERY;
use crate::cluster::client::{CallAnswer, Calls, GrantAccess};
use crate::cluster::nodes::{self, Node, Ports};
use crate::cluster::proxy::Proxy;
use crate::cluster::witness::Witness;
use crate::processes::{HarnessError, executable};

/// The cluster version after the upgrade. The previous build can have the same one.
const NEWEST_VERSION: Option<u64> = Some(MAX_CLUSTER_VERSION as u64);
/// Seconds that the old binary may take to reject an upgraded data directory.
const REFUSED_WITHIN_S: &str = "20";
/// Part of the error that it must print.
const REFUSAL: &str = "use a newer version";
/// The pause between calls of the client that may use any node.
const ANY_NODE_PAUSE: Duration = Duration::from_millis(5);

/// Three nodes of an older build, upgraded one by one under load
#[derive(Args)]
pub(crate) struct Upgrade {
    /// The `tollbook` of that build
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    /// Calls a day of each limited grant
    #[arg(long, default_value_t = 1_000)]
    limit: u64,
}

/// Runs the scenario. Fails if an invariant was violated.
pub(crate) fn upgrade(upgrade: &Upgrade) -> Result<ExitCode, HarnessError> {
    let home = TempDir::with_prefix("tollbook-upgrade-")?;
    let outcome = play(upgrade, home.path());
    let from = upgrade.from.display();
    let limit = upgrade.limit;
    let again = format!("upgrade --from {from} --limit {limit}");
    Ok(conclude(home, outcome, &again))
}

fn play(upgrade: &Upgrade, home: &Path) -> Result<Vec<String>, HarnessError> {
    let witness = Witness::start()?;
    let ports = Ports::free()?;
    let proxy = Proxy::start(ports.each_ref().map(|ports| ports.peer), 1)?;
    let nodes = nodes::start(home, &ports, &upgrade.from, |node| proxy.advertised(node))?;
    let holders = set_up(&nodes, home, &witness, upgrade.limit)?;
    let first = nodes.first().ok_or_else(|| HarnessError::new("no node".into()))?;
    let free = first.grant("free", "free")?;
    // A call to a starting node waits until that is ready, which takes longer with a snapshot.
    let calls = Calls::with_timeout(HEALED_WITHIN);
    let raises_version = version(&nodes) != NEWEST_VERSION;
    let mut broken =
        under_load(&nodes, &calls, &holders, &free, || one_by_one(&nodes, &calls, &free))?;
    broken.extend(nodes.iter().filter_map(Node::ended));
    let asking = features::write(first, &calls)?;
    for holder in &holders {
        broken.extend(use_up(&calls, &nodes, holder, upgrade.limit));
    }
    broken.extend(settle(&nodes)?);
    broken.extend(stop(&nodes)?);
    let run = gather(&nodes, &calls, &witness, Revoked::default())?;
    show(&run, &Tally::default(), &proxy);
    broken.extend(check(&run, &holders, upgrade.limit));
    broken.extend(invariants::shortened(no_call_lost(&run)));
    broken.extend(digests(&run));
    if raises_version {
        broken.extend(no_way_back(&upgrade.from, &nodes)?);
    } else {
        println!("the cluster's version has not risen, so the older program must serve again");
        for node in &nodes {
            node.change_stdio(&upgrade.from);
        }
    }
    broken.extend(restart(&nodes, &calls, &free, &asking)?);
    Ok(broken)
}

/// Makes calls at all nodes while `work` runs. One grant reaches its limit, one stays below it, and
/// one has no limit.
fn under_load(
    nodes: &[Node],
    calls: &Calls,
    holders: &[GrantAccess],
    free: &GrantAccess,
    work: impl FnOnce() -> Result<Vec<String>, HarnessError>,
) -> Result<Vec<String>, HarnessError> {
    let end = AtomicBool::new(false);
    let limited = holders.iter().zip(LIMITED.map(|(_, steady)| steady));
    let callers: Vec<_> = limited.chain([(free, false)]).collect();
    std::thread::scope(|scope| {
        for node in nodes {
            for (holder, steady) in callers.iter().copied() {
                let end = &end;
                scope.spawn(move || load::limited(calls, node, holder, steady, end));
            }
        }
        let balanced = scope.spawn(|| call_any_node(nodes, calls, free, &end));
        let done = work();
        end.store(true, Ordering::Relaxed);
        let failed = balanced.join().map_err(|_| HarnessError::new("a client panicked".into()))?;
        Ok([done?, invariants::shortened(failed)].concat())
    })
}

/// Calls each node in turn until `end`, and returns the failures. Like a load balancer, it tries
/// each other node once after a 408, a 503 or no response. A call without a response may have
/// run, so [`no_call_lost`] checks that this was safe.
fn call_any_node(
    nodes: &[Node],
    calls: &Calls,
    grant: &GrantAccess,
    end: &AtomicBool,
) -> Vec<String> {
    let mut callers = Vec::from_iter(nodes.iter().map(|node| calls.at(&node.data)));
    let mut count = 0_u64;
    let mut failed = Vec::new();
    while !end.load(Ordering::Relaxed) {
        let mut answers = callers.iter_mut().map(|caller| caller.call(grant));
        let may_retry = |it: &_| matches!(it, CallAnswer::Nothing | CallAnswer::Refused(408 | 503));
        match answers.find(|it| !may_retry(it)) {
            Some(CallAnswer::Done) => {}
            Some(answer) => failed.push(format!("a call to any node ended as {answer:?}")),
            None => failed.push("no node accepted a call".to_owned()),
        }
        count += 1;
        callers.rotate_left(1);
        std::thread::sleep(ANY_NODE_PAUSE);
    }
    println!("calls to any node: {count}, of which {} failed", failed.len());
    failed
}

/// Upgrades each node as described in docs/how-to/upgrade.md, and checks the cluster after each.
fn one_by_one(
    nodes: &[Node],
    calls: &Calls,
    free: &GrantAccess,
) -> Result<Vec<String>, HarnessError> {
    let mut broken = Vec::new();
    broken.extend(all_serve(nodes, calls, free));
    let before = version(nodes);
    let new = executable()?;
    for node in nodes {
        node.change_log_level(snapshots::LOG_LEVEL);
    }
    for (place, node) in nodes.iter().enumerate() {
        let began = Instant::now();
        node.command(&["cluster", "drain"])?;
        node.signal("-TERM")?;
        broken.extend(node.wait()?);
        node.change_stdio(&new);
        node.serve_ready()?;
        broken.extend(all_serve(nodes, calls, free));
        broken.extend(same_audit_logs(nodes)?);
        println!("{} upgraded, all serve after {} ms", node.name, began.elapsed().as_millis());
        if place == 0 {
            snapshots::exchange(nodes)?;
            broken.extend(all_serve(nodes, calls, free));
        }

        if place + 1 < nodes.len() && version(nodes) != before {
            broken.push(format!("the version rose before {} nodes", nodes.len()));
        }
    }
    let end = Instant::now() + HEALED_WITHIN;
    while version(nodes) != NEWEST_VERSION {
        if Instant::now() > end {
            broken.push("the version did not rise after the last node".to_owned());
            return Ok(broken);
        }
        std::thread::sleep(CHECK_EVERY);
    }
    println!("the cluster's version: {before:?}, then {:?}", version(nodes));
    // Keep checking on the new version, long enough for a few checkpoints.
    for _ in 0..10 {
        broken.extend(all_serve(nodes, calls, free));
        std::thread::sleep(CHECK_EVERY * 3);
    }
    Ok(broken)
}

/// The cluster's version, from the first node that responds.
fn version(nodes: &[Node]) -> Option<u64> {
    nodes.iter().find_map(|node| {
        let status = node.command(&["cluster", "status", "--output", "json"]);
        let status: Value = serde_json::from_str(&status.ok()?).ok()?;
        status.get("version")?.as_u64()
    })
}

/// Checks that a call succeeds at each node.
fn all_serve(nodes: &[Node], calls: &Calls, free: &GrantAccess) -> Option<String> {
    let end = Instant::now() + HEALED_WITHIN;
    for node in nodes {
        let mut caller = calls.at(&node.data);
        while caller.call(free) != CallAnswer::Done {
            if Instant::now() > end {
                return Some(format!("{} does not serve", node.name));
            }
            std::thread::sleep(CHECK_EVERY);
        }
    }
    None
}

/// Checks that each segment has the same bytes on all nodes, up to the shorter length.
fn same_audit_logs(nodes: &[Node]) -> Result<Vec<String>, HarnessError> {
    let mut known: BTreeMap<_, (&str, Vec<u8>)> = BTreeMap::new();
    let mut broken = Vec::new();
    for node in nodes {
        for entry in std::fs::read_dir(node.dir.join("log/seg"))? {
            let entry = entry?;
            let bytes = std::fs::read(entry.path())?;
            let name = entry.file_name();
            let Some((other, theirs)) = known.get(&name) else {
                known.insert(name, (&node.name, bytes));
                continue;
            };
            if theirs.iter().zip(&bytes).any(|(one, other)| one != other) {
                let name = name.display();
                let node = &node.name;
                broken.push(format!("segment {name} of {node} is not that of {other}"));
            }
        }
    }
    Ok(broken)
}

/// A call without a response was not admitted, so it is safe to retry. Source: the clients against
/// the audit log.
fn no_call_lost(run: &Run) -> Vec<String> {
    let lost = run.made.iter().filter(|call| match call.answer {
        CallAnswer::Nothing => run.audit_log.intents.contains_key(&call.number),
        CallAnswer::Unsettled => true,
        CallAnswer::Denied | CallAnswer::Done | CallAnswer::Refused(_) => false,
    });
    lost.map(|call| format!("call {} was admitted and has no answer", call.number)).collect()
}

/// A seal is preceded by a state digest if and only if the version has been raised. Source: each
/// node's files.
fn digests(run: &Run) -> Vec<String> {
    let mut broken = Vec::new();
    for (name, pages) in &run.pages {
        let mut risen = false;
        let mut digests = 0;
        let mut last = String::new();
        for (index, bytes) in pages {
            let record: Value = serde_json::from_slice(bytes).unwrap_or_default();
            let text = |key: &str| record.get(key).and_then(Value::as_str).unwrap_or_default();
            if text("k") == "seal" {
                let has = last == "state";
                digests += u64::from(has);
                if has != risen {
                    broken.push(format!("seal {index} of {name} has a digest: {has}"));
                }
            }
            risen |= text("action") == "version";
            text("k").clone_into(&mut last);
        }
        println!("{name}: {digests} checkpoints with the state's digest");
        if digests == 0 {
            broken.push(format!("no checkpoint of {name} has the state's digest"));
        }
    }
    invariants::shortened(broken)
}

/// Checks that the old binary rejects each data directory with a reason.
fn no_way_back(older: &Path, nodes: &[Node]) -> Result<Vec<String>, HarnessError> {
    let mut broken = Vec::new();
    for node in nodes {
        let tried = Command::new("timeout")
            .arg(REFUSED_WITHIN_S)
            .arg(older)
            .args(["serve", "--dir"])
            .arg(&node.dir)
            .output()?;
        let said = String::from_utf8_lossy(&tried.stderr);
        if tried.status.success() || !said.contains(REFUSAL) {
            let name = &node.name;
            broken.push(format!("the older program on {name} says: {said}"));
        }
    }
    println!("the older program refuses all directories: {}", broken.is_empty());
    Ok(broken)
}

/// Starts the stopped nodes, and checks that they serve and have lost nothing.
fn restart(
    nodes: &[Node],
    calls: &Calls,
    free: &GrantAccess,
    asking: &GrantAccess,
) -> Result<Vec<String>, HarnessError> {
    let mut broken = Vec::new();
    // Start all before waiting, since a node is only ready with a quorum.
    let started: Result<Vec<_>, _> = nodes.iter().map(Node::serve).collect();
    for ready in started? {
        let late = |_| HarnessError::new("a node was not ready after the restart".into());
        ready.recv_timeout(HEALED_WITHIN).map_err(late)?;
    }
    broken.extend(all_serve(nodes, calls, free));
    for node in nodes {
        broken.extend(features::are_kept(node, calls, asking)?);
    }
    broken.extend(settle(nodes)?);
    broken.extend(stop(nodes)?);
    broken.extend(same_audit_logs(nodes)?);
    Ok(broken)
}
