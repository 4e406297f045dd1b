//! `loadtest chaos`: runs three real nodes under load, drops and delays their traffic through a
//! proxy, kills and pauses their processes, and checks invariants from outside.
//!
//! The seed determines the faults and their timing. The nodes' reaction also depends on scheduling,
//! so a failing seed often fails again, but not always.

#![expect(
    clippy::disallowed_methods,
    reason = "callers and faults live by the machine's clock, and scratch files need no durability"
)]

mod audit_log;
mod credentials;
mod disk;
mod faults;
mod invariants;
mod load;
mod payloads;
mod upgrade;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use tempfile::TempDir;

use self::audit_log::AuditRecords;
pub(crate) use self::credentials::{Credentials, credentials};
use self::disk::Disk;
use self::faults::Tally;
use self::invariants::Run;
use self::load::Revoked;
pub(crate) use self::upgrade::{Upgrade, upgrade};
use crate::cluster::client::{CallAnswer, Calls, GrantAccess};
use crate::cluster::nodes::{Node, Ports};
use crate::cluster::proxy::Proxy;
use crate::cluster::seed::RandomStream;
use crate::cluster::witness::Witness;
use crate::cluster::{CHECK_EVERY, NODES, client, clock, nodes, now_us, seed, witness};
use crate::processes::{HarnessError, executable};

/// How long every node may take to serve again after the faults end.
const HEALED_WITHIN: Duration = Duration::from_secs(60);
/// How long the latest checkpoint may take to reach every node once writes stop.
const SETTLED_WITHIN: Duration = Duration::from_secs(30);
/// The greedy grant reaches its limit during the faults, the steady one only after them.
const LIMITED: [(&str, bool); 2] = [("greedy", false), ("steady", true)];
/// How far the log's time may run ahead. A node follows a clock jump of ten seconds, and stamps the
/// log with a clock that is up to five seconds ahead of the others'.
const AHEAD_US: u64 = 15_000_000;
const FREE: &str = r#"{"version":"1","default":"deny","tools":{"count":{}}}"#;

/// Three nodes, a seed's faults, and what must hold of them
#[derive(Args)]
pub(crate) struct Chaos {
    /// What the faults are drawn from
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Seconds of faults
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Calls a month of each limited grant [default: 25 for each second, at least 1,000]
    #[arg(long)]
    limit: Option<u64>,
}

/// Runs the scenario. Fails if an invariant was violated.
pub(crate) fn run(chaos: &Chaos) -> Result<ExitCode, HarnessError> {
    let home = TempDir::with_prefix("tollbook-chaos-")?;
    let by_time = chaos.seconds.saturating_mul(25).max(1_000);
    let limit = chaos.limit.unwrap_or(by_time);
    println!(
        "seed {}, {} s of faults, a limit of {limit} calls a month for each of two grants",
        chaos.seed, chaos.seconds
    );
    let disks = disks(home.path())?;
    if disks.is_empty() {
        println!("left out: full disks, since nothing can be mounted (run it as root)");
    }
    if !clock::can_be_set() {
        println!("left out: clocks that are set, since `faketime` is not installed");
    }
    let outcome = play(chaos, limit, home.path(), &disks);
    let again = format!("chaos --seed {} --seconds {} --limit {limit}", chaos.seed, chaos.seconds);
    let failed = outcome.as_ref().map_or(true, |broken| !broken.is_empty());
    if failed {
        for disk in disks.into_iter() {
            disk.keep()?;
        }
    }
    Ok(conclude(home, outcome, &again))
}

/// Prints the violations. On failure, keeps the data directories and prints how to rerun.
fn conclude(home: TempDir, outcome: Result<Vec<String>, HarnessError>, again: &str) -> ExitCode {
    let violations = match outcome {
        Ok(violations) => violations,
        Err(error) => vec![format!("the run broke off: {error}")],
    };
    println!("violations {}", violations.len());
    if violations.is_empty() {
        return ExitCode::SUCCESS;
    }
    for line in violations {
        println!("  {line}");
    }
    println!("the nodes' directories are kept: {}", home.keep().display());
    println!("again: loadtest {again}");
    ExitCode::FAILURE
}

/// Mounts a disk for each node. Returns none if mounting is not permitted.
fn disks(home: &Path) -> Result<Vec<Disk>, HarnessError> {
    let mount = |place| Disk::mount(&nodes::dir(home, place));
    let disks: Result<Vec<_>, _> = (0..NODES).map(mount).collect();
    Ok(disks?.into_iter().flatten().collect())
}

/// Performs a whole run and returns the violations.
fn play(
    chaos: &Chaos,
    limit: u64,
    home: &Path,
    disks: &[Disk],
) -> Result<Vec<String>, HarnessError> {
    let witness = Witness::start()?;
    witness.note_arguments();
    let ports = Ports::free()?;
    let proxy = Proxy::start(ports.each_ref().map(|ports| ports.peer), chaos.seed)?;
    if clock::can_be_set() {
        for place in 0..NODES {
            clock::set(&nodes::dir(home, place), 0)?;
        }
    }
    let nodes = nodes::start(home, &ports, &executable()?, |node| proxy.advertised(node))?;
    let holders = set_up(&nodes, home, &witness, limit)?;
    let auditor = nodes.first().map(|node| payloads::auditor(node, home));
    let auditor = auditor.transpose()?.unwrap_or_default();
    let calls = Calls::default();
    let revoked = Revoked::default();
    let mut broken = Vec::new();
    let tally = under_faults(chaos, &nodes, disks, &proxy, &holders, &calls, &revoked)?;
    broken.extend(nodes.iter().filter_map(Node::ended));
    for holder in &holders {
        broken.extend(use_up(&calls, &nodes, holder, limit));
    }
    broken.extend(settle(&nodes)?);
    broken.extend(payloads::check(&nodes, &auditor, &witness)?);
    broken.extend(settle(&nodes)?);
    broken.extend(stop(&nodes)?);
    let run = gather(&nodes, &calls, &witness, revoked)?;
    show(&run, &tally, &proxy);
    broken.extend(check(&run, &holders, limit));
    Ok(broken)
}

/// Stops all nodes gracefully and verifies their audit logs.
fn stop(nodes: &[Node]) -> Result<Vec<String>, HarnessError> {
    let mut broken = Vec::new();
    for node in nodes {
        node.signal("-TERM")?;
    }
    for node in nodes {
        broken.extend(node.wait()?);
        broken.extend(verify(node)?);
    }
    Ok(broken)
}

/// Checks all invariants.
fn check(run: &Run, holders: &[GrantAccess], limit: u64) -> Vec<String> {
    let mut broken = Vec::new();
    for holder in holders {
        let label = &holder.label;
        broken.extend(invariants::no_more_than_the_limit(run, label, limit));
        broken.extend(invariants::all_of_the_limit(run, label, limit));
    }
    let promises = [
        invariants::an_intent_before_each_call,
        invariants::nothing_twice,
        invariants::no_call_after_a_revoke,
        invariants::every_answer_is_on_record,
        invariants::the_same_records,
        invariants::the_same_roots,
    ];
    for promise in promises {
        broken.extend(invariants::shortened(promise(run)));
    }
    broken
}

/// Creates the server, two policies and the two limited grants.
fn set_up(
    nodes: &[Node],
    home: &Path,
    witness: &Witness,
    limit: u64,
) -> Result<Vec<GrantAccess>, HarnessError> {
    let first = nodes.first().ok_or_else(|| HarnessError::new("no node".into()))?;
    first.command(&["server", "add", "witness", "--url", &witness.url])?;
    let limited = FREE.replace(
        "{}",
        &format!(
            r#"{{"limits":[{{"counter":"calls","window":"month","scope":"grant","max":{limit}}}]}}"#
        ),
    );
    for (name, text) in [("free", FREE), ("limited", &limited)] {
        let file = home.join(format!("{name}.json"));
        nodes::scratch(&file, text)?;
        first.command(&["policy", "apply", name, &file.to_string_lossy()])?;
    }
    let made = LIMITED.iter().map(|(label, _)| first.grant(label, "limited"));
    made.collect()
}

/// Makes calls at all nodes while injecting faults.
fn under_faults(
    chaos: &Chaos,
    nodes: &[Node],
    disks: &[Disk],
    proxy: &Proxy,
    holders: &[GrantAccess],
    calls: &Calls,
    revoked: &Revoked,
) -> Result<Tally, HarnessError> {
    let stop = AtomicBool::new(false);
    let end = Instant::now() + Duration::from_secs(chaos.seconds);
    let stream = |number| RandomStream::stream(chaos.seed, number);
    std::thread::scope(|scope| {
        for node in nodes {
            for (holder, (_, steady)) in holders.iter().zip(LIMITED) {
                let stop = &stop;
                scope.spawn(move || load::limited(calls, node, holder, steady, stop));
            }
        }
        scope.spawn(|| load::churn_grants(calls, nodes, revoked, stream(1), &stop));
        let weather = scope.spawn(|| faults::weather(proxy, stream(2), end));
        let befallen = faults::processes(nodes, disks, stream(3), end);
        let weather = weather.join();
        proxy.heal();
        stop.store(true, Ordering::Relaxed);
        let mut tally = befallen?;
        tally.extend(weather.unwrap_or_default());
        Ok(tally)
    })
}

/// Uses up the rest of the quota by calling the nodes in turn until each one denies.
fn use_up(calls: &Calls, nodes: &[Node], holder: &GrantAccess, limit: u64) -> Option<String> {
    let mut callers: Vec<_> = nodes.iter().map(|node| calls.at(&node.data)).collect();
    let mut end = Instant::now() + HEALED_WITHIN;
    let mut denied = 0;
    let mut made = 0;
    while denied < NODES {
        denied = 0;
        for (caller, node) in callers.iter_mut().zip(nodes) {
            loop {
                match caller.call(holder) {
                    CallAnswer::Done => {
                        made += 1;
                        end = Instant::now() + HEALED_WITHIN;
                    }
                    CallAnswer::Denied => denied += 1,
                    CallAnswer::Nothing | CallAnswer::Refused(_) | CallAnswer::Unsettled => {
                        if Instant::now() > end {
                            return Some(format!("{} does not serve after healing", node.name));
                        }
                        std::thread::sleep(CHECK_EVERY);
                        continue;
                    }
                }
                break;
            }
        }
        if made > limit {
            return Some(format!("`{}` is never denied", holder.label));
        }
    }
    println!("`{}`: {made} calls were left of its limit after healing", holder.label);
    None
}

/// Waits until all nodes hold the same newest checkpoint.
fn settle(nodes: &[Node]) -> Result<Option<String>, HarnessError> {
    let end = Instant::now() + SETTLED_WITHIN;
    loop {
        let mut newest = Vec::new();
        for node in nodes {
            newest.push(notes(&node.dir)?.pop_last());
        }
        if newest.iter().all(|note| note.is_some() && Some(note) == newest.first()) {
            return Ok(None);
        }
        if Instant::now() > end {
            let sizes = newest.iter().map(|note| note.as_ref().map(|note| note.0));
            let sizes: Vec<_> = sizes.collect();
            return Ok(Some(format!("the newest checkpoints differ: sizes {sizes:?}")));
        }
        std::thread::sleep(CHECK_EVERY);
    }
}

/// Runs `tollbook audit verify` on a node's audit log and returns any failure. Warnings are
/// accepted: an intent without an outcome yet, a held clock, or a stop record that no quorum was
/// left to sign.
fn verify(node: &Node) -> Result<Option<String>, HarnessError> {
    let verify = ["audit", "verify", "--json"];
    let done = Command::new(executable()?).args(verify).arg(&node.dir).output()?;
    let report: serde_json::Value = serde_json::from_slice(&done.stdout).unwrap_or_default();
    let verdict = report.get("verdict").and_then(serde_json::Value::as_str);
    let line = || format!("the book of {} does not verify: {report}", node.name);
    Ok((!matches!(verdict, Some("valid" | "exceptions"))).then(line))
}

/// The signed lines of a node's checkpoints, by size.
fn notes(dir: &Path) -> Result<BTreeMap<u64, String>, HarnessError> {
    let mut notes = BTreeMap::new();
    for entry in std::fs::read_dir(dir.join("log/checkpoints"))? {
        let path = entry?.path();
        if path.extension().is_none_or(|ending| ending != "note") {
            continue;
        }
        let text = std::fs::read_to_string(&path)?;
        let body: Vec<&str> = text.lines().take(3).collect();
        let size = body.get(1).and_then(|size| size.parse().ok());
        notes.insert(size.unwrap_or_default(), body.join("\n"));
    }
    Ok(notes)
}

fn gather(
    nodes: &[Node],
    calls: &Calls,
    witness: &Witness,
    revoked: Revoked,
) -> Result<Run, HarnessError> {
    let mut pages = Vec::new();
    let mut all_notes = Vec::new();
    for node in nodes {
        pages.push((node.name.clone(), audit_log::read(&node.dir)?));
        all_notes.push((node.name.clone(), notes(&node.dir)?));
    }
    let longest = pages.iter().max_by_key(|(_, pages)| pages.last_key_value().map(|last| *last.0));
    let audit_log =
        longest.map_or_else(AuditRecords::default, |(_, pages)| AuditRecords::of(pages));
    Ok(Run {
        made: calls.made(),
        seen: witness.seen(),
        ahead_us: if clock::can_be_set() { AHEAD_US } else { 0 },
        revoked: revoked.into_inner(),
        audit_log,
        pages,
        notes: all_notes,
    })
}

fn show(run: &Run, tally: &Tally, proxy: &Proxy) {
    println!("faults");
    for (name, count) in tally {
        println!("  {count:>6}  {name}");
    }
    let passed = proxy.passed();
    let dropped = passed.dropped.load(Ordering::Relaxed);
    println!("  {dropped:>6}  datagrams lost of {}", passed.datagrams.load(Ordering::Relaxed));
    let count = |wanted: fn(&CallAnswer) -> bool| {
        run.made.iter().filter(|call| wanted(&call.answer)).count()
    };
    println!("calls {}, of which the server saw {}", run.made.len(), run.seen.len());
    println!("  {:>6}  answered", count(|a| matches!(a, CallAnswer::Done)));
    println!("  {:>6}  denied", count(|a| matches!(a, CallAnswer::Denied)));
    println!("  {:>6}  refused", count(|a| matches!(a, CallAnswer::Refused(_))));
    println!("  {:>6}  unsettled", count(|a| matches!(a, CallAnswer::Unsettled)));
    println!("  {:>6}  without a reply", count(|a| matches!(a, CallAnswer::Nothing)));
    println!("grants revoked {}", run.revoked.len());
    for (name, pages) in &run.pages {
        println!("{name}: {} records", pages.len());
    }
}
