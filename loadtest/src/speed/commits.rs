//! Compares durable decisions with etcd's durable puts, alternating on the same machine and disk.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use super::etcd::Etcd;
use super::gateways::Gateways;
use super::table::{Row, median, millis, ratio, spread};
use crate::processes::HarnessError;

/// Rounds for each system. The median counts.
const TURNS: usize = 5;
const CLIENTS: [usize; 2] = [64, 1024];

/// Nodes that generate commits in-process. See the `member` module.
pub(super) struct Members {
    children: Vec<(Child, ChildStdin, BufReader<ChildStdout>)>,
    /// The nodes' data directories.
    pub(super) gateways: Gateways,
}

impl Members {
    pub(super) fn start(count: usize) -> Result<Self, HarnessError> {
        let gateways = Gateways::start(count)?;
        for node in &gateways.nodes {
            node.signal("-TERM")?;
        }
        let mut children = Vec::new();
        for node in &gateways.nodes {
            if let Some(bad) = node.wait()? {
                return Err(HarnessError::new(bad));
            }
            let mut child = Command::new(std::env::current_exe()?)
                .args(["member", "--dir"])
                .arg(&node.dir)
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()?;
            let pipes = child.stdin.take().zip(child.stdout.take());
            let (input, output) = pipes.ok_or_else(|| HarnessError::new("no pipes".into()))?;
            children.push((child, input, BufReader::new(output)));
        }
        for (_, _, output) in &mut children {
            // Wait for its `ready` line.
            read(output)?;
        }
        Ok(Self { children, gateways })
    }

    /// Sends a line to all members at once and returns their responses.
    pub(super) fn ask(&mut self, line: &str) -> Result<Vec<Value>, HarnessError> {
        self.tell(line)?;
        self.answers()
    }

    /// Adds `rows` rows to the state.
    pub(super) fn fill(&mut self, rows: u64) -> Result<(), HarnessError> {
        let (_, input, output) =
            self.children.first_mut().ok_or_else(|| HarnessError::new("no member".into()))?;
        writeln!(input, "fill {rows}")?;
        read(output).map(drop)
    }

    /// Sends a line to all members. Read their responses before sending another.
    pub(super) fn tell(&mut self, line: &str) -> Result<(), HarnessError> {
        for (_, input, _) in &mut self.children {
            writeln!(input, "{line}")?;
        }
        Ok(())
    }

    pub(super) fn answers(&mut self) -> Result<Vec<Value>, HarnessError> {
        let answers = self.children.iter_mut().map(|(_, _, output)| read(output));
        answers.collect()
    }
}

fn read(output: &mut BufReader<ChildStdout>) -> Result<Value, HarnessError> {
    let mut answer = String::new();
    output.read_line(&mut answer)?;
    serde_json::from_str(&answer).map_err(|_| HarnessError::new("a member ended early".into()))
}

impl Drop for Members {
    fn drop(&mut self) {
        for (child, _, _) in &mut self.children {
            // Their data is discarded after the run.
            drop(child.kill());
            drop(child.wait());
        }
    }
}

/// The results of one round: operations per second, and p50 and p99 latency.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    rate: u64,
    p50_us: u64,
    p99_us: u64,
}

impl Turn {
    fn shown(self) -> String {
        format!("{}/s (p50 {}, p99 {})", self.rate, millis(self.p50_us), millis(self.p99_us))
    }
}

/// Compares one node with one etcd member, then three with three.
pub(super) fn run(seconds: u64) -> Result<Vec<Row>, HarnessError> {
    let mut rows = Vec::new();
    for count in [1, 3] {
        println!(
            "\ncommits of {count} in process, puts to {count} etcd, {TURNS} turns of {seconds} s"
        );
        let home = TempDir::with_prefix("tollbook-etcd-")?;
        let etcd = Etcd::start(home.path(), count)?;
        let mut members = Members::start(count)?;
        for clients in CLIENTS {
            let (ours, theirs) = turns(&mut members, count, &etcd, clients, seconds)?;
            println!("  {clients} clients: decisions {}", ours.shown());
            println!("  {clients} clients: etcd's puts {}", theirs.shown());
            rows.push(row(count, clients, ours, theirs));
        }
    }
    Ok(rows)
}

/// Measures both systems alternately and returns their medians.
fn turns(
    members: &mut Members,
    count: usize,
    etcd: &Etcd,
    clients: usize,
    seconds: u64,
) -> Result<(Turn, Turn), HarnessError> {
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..TURNS {
        ours.push(decisions(members, clients / count, seconds)?);
        theirs.push(puts(etcd, clients, seconds)?);
    }
    Ok((median(ours), median(theirs)))
}

/// Each decision is two commits: its intent, and its outcome.
fn row(count: usize, clients: usize, ours: Turn, theirs: Turn) -> Row {
    let commits = ours.rate * 2;
    let (least, wanted, target) = match (count, clients) {
        (1, _) => (0, 3, "3 times etcd"),
        (_, 1024) => (10_000, 2, "10000/s, 2 times etcd"),
        _ => (0, 2, "2 times etcd"),
    };
    Row::aimed(
        &format!("{count} in process, {clients} clients: durable commits beside etcd's puts"),
        format!(
            "{commits}/s ({} decisions), {}/s: {} times",
            ours.rate,
            theirs.rate,
            ratio(commits, theirs.rate)
        ),
        target,
        commits >= least && commits >= wanted * theirs.rate,
    )
    .beside_etcd(format!("{count} in process, {clients} clients"), commits, theirs.rate)
}

fn decisions(members: &mut Members, clients: usize, seconds: u64) -> Result<Turn, HarnessError> {
    let answers = members.ask(&format!("{clients} {seconds}"))?;
    let all = |key: &str| {
        let figures = answers.iter().filter_map(|a| a.get(key).and_then(Value::as_u64));
        figures.collect::<Vec<_>>()
    };
    Ok(Turn {
        rate: all("decisions").iter().sum::<u64>() / seconds.max(1),
        p50_us: all("p50").into_iter().max().unwrap_or_default(),
        p99_us: all("p99").into_iter().max().unwrap_or_default(),
    })
}

fn puts(etcd: &Etcd, clients: usize, seconds: u64) -> Result<Turn, HarnessError> {
    let times = spread(etcd.puts(clients, Duration::from_secs(seconds))?);
    Ok(Turn {
        rate: times.len() / seconds.max(1),
        p50_us: times.value_at_quantile(0.5),
        p99_us: times.value_at_quantile(0.99),
    })
}
