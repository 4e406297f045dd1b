//! Load on a real gate: `loadtest compare` runs the sample MCP server and `tollbook serve` as
//! processes of their own and drives all ways in turns: direct, through nginx if there is one,
//! and through the gate with the book on. The figures to compare are the ratios within one run.
//! `loadtest chaos` runs three gates as one cluster under faults, `loadtest credentials` while
//! their credentials and keys change, `loadtest upgrade` while their program does. `loadtest speed`
//! measures them, `loadtest join` what they feel of a new member. `loadtest year` starts one on
//! what a busy year leaves behind.

#![expect(clippy::print_stdout, reason = "the table is this program's product")]

mod accounts;
mod chaos;
mod cluster;
mod drive;
mod fill;
mod mcp_proxy;
mod nginx;
mod peers;
mod speed;
mod year;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};

use tollbook_bench::chart::{self, Bar, LABELS};

use crate::chaos::{Chaos, Credentials, Upgrade};
use crate::drive::{Figures, Target};
use crate::nginx::Nginx;
use crate::peers::{Gate, PeerError, Upstream};
use crate::speed::{Join, Speed, Targets};
use crate::year::Year;

#[derive(Parser)]
#[command(about = "Load on a real gate", version)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Drives the sample server directly, through nginx and through the gate, in turns
    Compare {
        /// Connections, each with one call on its way
        #[arg(long, default_value_t = 16)]
        connections: usize,
        /// Seconds of one turn
        #[arg(long, default_value_t = 3)]
        seconds: u64,
        /// Turns of each way
        #[arg(long, default_value_t = 3)]
        turns: usize,
        /// Draw the medians there too
        #[arg(long, value_name = "FILE")]
        svg: Option<PathBuf>,
    },
    Chaos(Chaos),
    Credentials(Credentials),
    Upgrade(Upgrade),
    Speed(Speed),
    Join(Join),
    Targets(Targets),
    Year(Year),
    Fill(fill::Fill),
    /// A node that is told on stdin how much to commit; `speed` starts it
    #[command(hide = true)]
    Member {
        /// The node's directory
        #[arg(long, value_name = "D")]
        dir: PathBuf,
    },
    /// The sample MCP server alone; prints its address
    Upstream,
}

fn main() -> ExitCode {
    let done = match Args::parse().command {
        Command::Compare {
            connections,
            seconds,
            turns,
            svg,
        } => compare(connections, Duration::from_secs(seconds), turns)
            .and_then(|medians| svg.map_or(Ok(()), |file| draw(&file, &medians)))
            .map(|()| ExitCode::SUCCESS),
        Command::Chaos(chaos) => chaos::run(&chaos),
        Command::Credentials(asked) => chaos::credentials(&asked),
        Command::Upgrade(upgrade) => chaos::upgrade(&upgrade),
        Command::Speed(speed) => speed::run(&speed),
        Command::Targets(targets) => speed::targets(&targets),
        Command::Join(join) => speed::join(&join),
        Command::Fill(asked) => fill::run(&asked).map(|()| ExitCode::SUCCESS),
        Command::Year(year) => year::run(&year).map(|()| ExitCode::SUCCESS),
        Command::Member { dir } => speed::serve_member(&dir).map(|()| ExitCode::SUCCESS),
        Command::Upstream => peers::serve_upstream().map(|()| ExitCode::SUCCESS),
    };
    match done {
        Ok(code) => code,
        Err(error) => {
            println!("loadtest: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Calls a second.
struct Medians {
    direct: u64,
    gate: u64,
}

/// What the turns of one way came to.
#[derive(Default)]
struct Way {
    rates: Vec<u64>,
    /// CPU microseconds a call, of what stands in the way.
    costs: Vec<u64>,
}

impl Way {
    /// One turn. `cpu_us`: what the process in the way has used so far.
    fn turn(
        &mut self,
        name: &str,
        (target, connections, time): (Target, usize, Duration),
        cpu_us: impl Fn() -> Result<u64, PeerError>,
    ) -> Result<(), PeerError> {
        let before = cpu_us()?;
        let figures = drive::closed_loop(&[target], connections, time);
        let used = cpu_us()?.saturating_sub(before);
        show(name, &figures, used);
        self.rates.push(figures.per_second());
        self.costs
            .push(used.checked_div(figures.calls).unwrap_or_default());
        Ok(())
    }
}

fn compare(connections: usize, time: Duration, turns: usize) -> Result<Medians, PeerError> {
    let upstream = Upstream::start()?;
    let nginx = Nginx::start(&upstream)?;
    let gate = Gate::start(&upstream)?;
    let direct = upstream.target();
    println!(
        "{connections} connections, {turns} turns of {} s each way\n",
        time.as_secs()
    );
    println!(
        "{:>8}  {:>9}  {:>8}  {:>8}  {:>8}  {:>12}",
        "way", "calls/s", "p50 µs", "p99 µs", "errors", "CPU µs/call"
    );
    let (mut of_direct, mut of_nginx, mut of_gate) =
        (Way::default(), Way::default(), Way::default());
    let load = |target| (target, connections, time);
    for _ in 0..turns {
        of_direct.turn("direct", load(direct.clone()), || upstream.cpu_us())?;
        if let Some(nginx) = &nginx {
            of_nginx.turn("nginx", load(nginx.target()), || nginx.cpu_us())?;
        }
        of_gate.turn("gate", load(gate.target()), || gate.cpu_us())?;
    }
    let medians = Medians {
        direct: median(of_direct.rates),
        gate: median(of_gate.rates),
    };
    println!(
        "\nmedian: {} calls/s direct, {} through the gate: {:.2} of direct",
        medians.direct,
        medians.gate,
        ratio(medians.gate, medians.direct)
    );
    if nginx.is_some() {
        let (cost, of_nginx) = (median(of_gate.costs), median(of_nginx.costs));
        println!(
            "CPU of a call: {cost} µs, {:.1} times nginx's {of_nginx}",
            ratio(cost, of_nginx)
        );
    } else {
        println!("there is no nginx to compare with; `make bench` fetches it");
    }
    gate.stop_and_verify(&upstream)?;
    Ok(medians)
}

fn draw(file: &Path, medians: &Medians) -> Result<(), PeerError> {
    let bar = |label: &str, rate: u64, ours: bool| Bar {
        label: label.to_owned(),
        value: rate,
        shown: format!("{rate} calls/s"),
        ours,
    };
    let bars = [
        bar("through the gate", medians.gate, true),
        bar("direct", medians.direct, false),
    ];
    let title = "Calls a second, the book on (longer is better)";
    #[expect(clippy::disallowed_methods, reason = "a picture needs no durability")]
    std::fs::write(file, chart::svg(title, LABELS, &bars))?;
    Ok(())
}

fn show(way: &str, figures: &Figures, cpu_us: u64) {
    println!(
        "{way:>8}  {:>9}  {:>8}  {:>8}  {:>8}  {:>12}",
        figures.per_second(),
        figures.latency_us(0.5),
        figures.latency_us(0.99),
        figures.errors,
        cpu_us.checked_div(figures.calls).unwrap_or_default(),
    );
}

fn median(mut turns: Vec<u64>) -> u64 {
    turns.sort_unstable();
    turns.get(turns.len() / 2).copied().unwrap_or_default()
}

fn ratio(one: u64, other: u64) -> f64 {
    let whole = |figure: u64| f64::from(u32::try_from(figure).unwrap_or(u32::MAX));
    whole(one) / whole(other.max(1))
}
