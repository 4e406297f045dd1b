//! `loadtest targets`: what one gate does beside what it is compared with, and whether that is what
//! was aimed at.
//!
//! Whoever is measured has a core alone, and callers and servers share another, so that nobody's
//! figures rest on what the others leave. All are driven in turns within one run; medians count.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use clap::Args;
use rustix::thread::{CpuSet, sched_setaffinity};
use tempfile::TempDir;

use tollbook_bench::chart::{self, Bar, LABELS};

use super::etcd::Etcd;
use super::machine;
use super::table::{self, Row, millis, ratio, spread};
use super::{commits, credentials, load::since, registrations, rehearsal, tools};
use crate::drive::{self, Target};
use crate::mcp_proxy::McpProxy;
use crate::nginx::Nginx;
use crate::peers::{self, Gate, PeerError, Upstream, program};

/// What is on the disk of most machines, but never written to one.
const MEMORY: &str = "/dev/shm";
const CONNECTIONS: usize = 64;
/// What a call may need beside its two syncs, in microseconds.
const CALL_US: u64 = 150;
/// After a start, before a node's memory is looked at.
const IDLE_FOR: Duration = Duration::from_secs(3);
const IDLE_KIB_MAX: u64 = 40 << 10;
const P99_US_MAX: u64 = 5_000;
/// Records of the log that is verified, of half a kilobyte each.
const VERIFIED_RECORDS: &str = "400000";

/// One gate's figures beside nginx, etcd and mcp-proxy, each with its target
#[derive(Args)]
pub(crate) struct Targets {
    /// Seconds of one turn
    #[arg(long, default_value_t = 2)]
    seconds: u64,
    /// Turns of each
    #[arg(long, default_value_t = 5)]
    turns: usize,
    /// An earlier build's `tollbook`, to compare with
    #[arg(long, value_name = "PROGRAM")]
    before: Option<PathBuf>,
    /// Draw the calls a second there too
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Only what tool control and rehearsals cost
    #[arg(long)]
    tools: bool,
}

/// Prints the table. A missed target is a finding and no failure: it rests on the machine, too.
pub(crate) fn run(targets: &Targets) -> Result<ExitCode, PeerError> {
    machine::print()?;
    let mut rows = vec![tools::memory()?];
    if targets.tools {
        apart()?;
        rows.push(tools::rate(CONNECTIONS)?);
        rows.extend(rehearsal::run()?);
        table::print(&rows);
        return Ok(ExitCode::SUCCESS);
    }
    rows.extend([idle()?, verification(targets.turns)?]);
    rows.extend(credentials::run()?);
    rows.push(commits::three(targets.seconds)?);
    apart()?;
    rows.extend(registrations::run()?);
    for (connections, tenths_max) in [(16, 45), (CONNECTIONS, 35)] {
        rows.push(targets.cost(connections, tenths_max)?);
    }
    rows.extend(targets.rates()?);
    rows.push(targets.alone()?);
    rows.push(tools::rate(CONNECTIONS)?);
    rows.extend(rehearsal::run()?);

    table::print(&rows);
    Ok(ExitCode::SUCCESS)
}

/// Leaves the last core to whoever is measured.
fn apart() -> Result<(), PeerError> {
    let cores = std::thread::available_parallelism()?.get();
    if cores < 2 {
        return Ok(());
    }
    let mut others = CpuSet::new();
    (0..cores - 1).for_each(|core| others.set(core));
    sched_setaffinity(None, &others).map_err(PeerError::of)?;
    peers::measure_on(cores - 1);
    Ok(())
}

impl Targets {
    fn time(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    /// CPU time of a call, with the log in memory, beside nginx's.
    fn cost(&self, connections: usize, tenths_max: u64) -> Result<Row, PeerError> {
        let what = format!("CPU time of a call beside nginx's, {connections} connections");
        let upstream = Upstream::start()?;
        let memory = || {
            let memory = Path::new(MEMORY);
            if memory.is_dir() {
                TempDir::new_in(memory)
            } else {
                TempDir::new()
            }
        };
        let gate = Gate::start_in(memory()?, &program()?, &upstream)?;
        let Some(nginx) = Nginx::start(&upstream)? else {
            return Ok(Row::plain(&what, "nginx is missing".into()));
        };
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..self.turns {
            let of = |target, cpu: &dyn Fn() -> Result<u64, PeerError>| {
                let before = cpu()?;
                let figures = drive::closed_loop(&[target], connections, self.time());
                let used = cpu()?.saturating_sub(before);
                Ok::<_, PeerError>(used / figures.calls.max(1))
            };
            theirs.push(of(nginx.target(), &|| nginx.cpu_us())?);
            ours.push(of(gate.target(), &|| gate.cpu_us())?);
        }
        let (ours, theirs) = (median(ours), median(theirs));
        gate.stop_and_verify(&upstream)?;
        Ok(Row::aimed(
            &what,
            format!("{ours} µs, {theirs} µs: {} times", ratio(ours, theirs)),
            &format!("{}.{} times", tenths_max / 10, tenths_max % 10),
            ours * 10 <= theirs * tenths_max,
        ))
    }

    /// Calls a second with two synced commits each, beside those who do less.
    fn rates(&self) -> Result<Vec<Row>, PeerError> {
        let upstream = Upstream::start()?;
        let gate = Gate::start(&upstream)?;
        let before = self.before.as_deref();
        let before = before.map(|program| Gate::start_in(TempDir::new()?, program, &upstream));
        let before = before.transpose()?;
        let proxy = McpProxy::start(&upstream)?;
        let proxied = proxy.as_ref().map(|proxy| proxy.targets(CONNECTIONS));
        let proxied = proxied.transpose()?;
        let home = TempDir::with_prefix("tollbook-etcd-")?;
        let etcd = Etcd::start(home.path(), 1)?;
        let rate = |targets: &[Target]| {
            let figures = drive::closed_loop(targets, CONNECTIONS, self.time());
            if figures.errors > 0 {
                let why = format!("{} of {} calls failed", figures.errors, figures.calls);
                return Err(PeerError::new(why));
            }
            Ok(figures.per_second())
        };
        let (mut ours, mut earlier, mut of_proxy, mut of_etcd) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for _ in 0..self.turns {
            ours.push(rate(&[gate.target()])?);
            if let Some(before) = &before {
                earlier.push(rate(&[before.target()])?);
            }
            if let Some(proxied) = &proxied {
                of_proxy.push(rate(proxied)?);
            }
            let puts = etcd.json_puts(CONNECTIONS, self.time())?.len();
            of_etcd.push(u64::try_from(puts).unwrap_or(u64::MAX) / self.seconds.max(1));
        }
        self.draw(&[
            ("Tollbook", &ours),
            ("the build before", &earlier),
            ("etcd, puts as JSON", &of_etcd),
            ("mcp-proxy", &of_proxy),
        ])?;
        let ours = median(ours);
        let beside = |whom: &str, theirs: Vec<u64>, tenths: u64| {
            let what = format!("calls a second, 64 connections, beside {whom}");
            if theirs.is_empty() {
                return Row::plain(&what, "not there to compare with".into());
            }
            let theirs = median(theirs);
            Row::aimed(
                &what,
                format!("{ours}, {theirs}: {} times", ratio(ours, theirs)),
                &format!("{}.{} times", tenths / 10, tenths % 10),
                ours * 10 >= theirs * tenths,
            )
        };
        let rows = vec![
            beside("the build before", earlier, 25),
            beside("etcd's puts as JSON", of_etcd, 20),
            beside("`mcp-proxy`, which records nothing", of_proxy, 20),
            self.half_load((&gate, &upstream), ours),
        ];
        if let Some(before) = before {
            before.stop_and_verify(&upstream)?;
        }
        gate.stop_and_verify(&upstream)?;
        Ok(rows)
    }

    /// The first one is ours.
    fn draw(&self, all: &[(&str, &[u64])]) -> std::io::Result<()> {
        let Some(file) = &self.svg else {
            return Ok(());
        };
        let measured = all.iter().filter(|(_, turns)| !turns.is_empty());
        let bars = measured.enumerate().map(|(place, (who, turns))| {
            let value = median(turns.to_vec());
            Bar {
                label: (*who).to_owned(),
                value,
                shown: format!("{value}/s"),
                ours: place == 0,
            }
        });
        let title = "Calls a second on one core, 64 connections (longer is better)";
        std::fs::write(file, chart::svg(title, LABELS, &bars.collect::<Vec<_>>()))
    }

    /// How long calls take that come at half of what the gate can do, and how long they take
    /// without it: callers and server are not alone on their cores.
    fn half_load(&self, (gate, upstream): (&Gate, &Upstream), rate: u64) -> Row {
        let every = Duration::from_micros(2_000_000 / rate.max(1));
        let (mut through, mut direct) = (Vec::new(), Vec::new());
        let p99 = |target: &Target| {
            let figures = drive::paced(target, (CONNECTIONS, every), self.time());
            figures.latency_us(0.99)
        };
        for _ in 0..self.turns {
            direct.push(p99(&upstream.target()));
            through.push(p99(&gate.target()));
        }
        let (through, direct) = (median(through), median(direct));
        Row::aimed(
            "p99 of a call at half of that load",
            format!("{}; without the gate {}", millis(through), millis(direct)),
            "5 ms",
            through <= P99_US_MAX,
        )
    }

    /// What the gate adds to the call of one client, beside what it cannot do without.
    fn alone(&self) -> Result<Row, PeerError> {
        let upstream = Upstream::start()?;
        let gate = Gate::start(&upstream)?;
        let (mut added, mut bounds) = (Vec::new(), Vec::new());
        for _ in 0..self.turns {
            let p50 = |target| drive::closed_loop(&[target], 1, self.time()).latency_us(0.5);
            let (direct, through) = (p50(upstream.target()), p50(gate.target()));
            added.push(through.saturating_sub(direct));
            let sync = spread(machine::syncs()?).value_at_quantile(0.5);
            bounds.push(2 * sync + CALL_US);
        }
        let (added, bound) = (median(added), median(bounds));
        gate.stop_and_verify(&upstream)?;
        Ok(Row::aimed(
            "one client: p50 that the gate adds to a call",
            millis(added),
            &format!("2 syncs + 150 µs = {}", millis(bound)),
            added <= bound,
        ))
    }
}

/// What a node holds that nobody calls.
fn idle() -> Result<Row, PeerError> {
    let upstream = Upstream::start()?;
    let gate = Gate::start(&upstream)?;
    std::thread::sleep(IDLE_FOR);
    let kib = machine::resident_kib(gate.pid())?;
    Ok(Row::aimed(
        "memory of a node without calls",
        format!("{} MiB", kib >> 10),
        "40 MiB",
        kib <= IDLE_KIB_MAX,
    ))
}

/// How fast a log is verified with all cores.
fn verification(turns: usize) -> Result<Row, PeerError> {
    let beside = |name: &str| Ok::<_, PeerError>(std::env::current_exe()?.with_file_name(name));
    let home = TempDir::with_prefix("tollbook-verified-")?;
    let log = home.path().join("log");
    let run = |program: PathBuf, arguments: &[&str]| {
        let mut command = Command::new(&program);
        let done = command.args(arguments).arg(&log).output();
        let done = done.map_err(|error| {
            PeerError::new(format!("{}: {error}; run `make build`", program.display()))
        })?;
        if done.status.success() {
            return Ok(());
        }
        let said = String::from_utf8_lossy(&done.stdout);
        Err(PeerError::new(format!("{}: {said}", program.display())))
    };
    let made = Command::new(beside("book")?)
        .arg("--make")
        .arg(&log)
        .arg(VERIFIED_RECORDS)
        .status()?;
    if !made.success() {
        return Err(PeerError::new("`book --make` failed".into()));
    }
    let mut bytes = 0;
    for segment in std::fs::read_dir(log.join(tollbook_audit::layout::SEGMENTS))? {
        bytes += segment?.metadata()?.len();
    }
    let mut rates = Vec::new();
    for _ in 0..turns {
        let begin = Instant::now();
        run(beside("tollbook-verify")?, &[])?;
        rates.push(bytes / since(begin).max(1));
    }
    let rate = median(rates);
    Ok(Row::aimed(
        "verification, all cores",
        format!("{rate} MB/s"),
        "1000 MB/s",
        rate >= 1_000,
    ))
}

pub(super) fn median(mut turns: Vec<u64>) -> u64 {
    turns.sort_unstable();
    turns.get(turns.len() / 2).copied().unwrap_or_default()
}
