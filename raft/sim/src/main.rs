//! `tollbook-sim`: runs seeds and reports those that violate an invariant.

use std::env;
use std::fs;
use std::num::NonZero;
use std::ops::Range;
use std::path::Path;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use tollbook_sim::{Fault, Outcome, Setting, run};

const USAGE: &str = "tollbook-sim --seeds A..B | --seed N [--trace]
    [--nodes N] [--faults clocks,crashes,disks,members,network,pauses]
tollbook-sim --planted [PART OF A NAME] (built with the feature `planted`)";

/// The parsed command line.
struct Arguments {
    seeds: Range<u64>,
    setting: Setting,
    trace: bool,
    /// The options other than the seed that are needed to reproduce a run.
    more: String,
}

/// Totals over all seeds.
#[derive(Default)]
struct RunTotals {
    done: u64,
    failed: u64,
    attempts: usize,
    records: usize,
    us: u64,
}

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    #[cfg(feature = "planted")]
    if let Some((first, part)) = arguments.split_first()
        && first == "--planted"
    {
        return planted(&part.concat());
    }
    let Some(asked) = parse(&arguments) else {
        say(USAGE);
        return ExitCode::from(2);
    };
    let RunTotals { done, failed, attempts, records, us } = run_all(&asked);
    let simulated = Duration::from_micros(us).as_secs();
    say(&format!(
        "{done} seeds, {simulated} s simulated, {attempts} commands, {records} records, \
         {failed} failed"
    ));
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs one seed at a time on each available core. A run stays on one thread and shares nothing
/// with the others, so its trace does not depend on them.
fn run_all(asked: &Arguments) -> RunTotals {
    let count = asked.seeds.end - asked.seeds.start;
    let left = Mutex::new(asked.seeds.clone());
    let sum = Mutex::new(RunTotals::default());
    let take = || left.lock().next();
    let work = || {
        while let Some(seed) = take() {
            let outcome = run_named(seed, asked);
            report(seed, asked, &outcome);
            let mut sum = sum.lock();
            sum.done += 1;
            sum.failed += u64::from(outcome.violation.is_some());
            sum.attempts += outcome.attempts;
            sum.records += outcome.records;
            sum.us += outcome.us;
            if sum.done % 50 == 0 {
                say(&format!("{} of {count} seeds, {} failed", sum.done, sum.failed));
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(work);
        }
    });
    sum.into_inner()
}

/// Runs a seed on a thread named after it. A panic may abort the process, and then only its message
/// identifies the seed.
fn run_named(seed: u64, asked: &Arguments) -> Outcome {
    let work = || run(seed, &asked.setting, asked.trace.then_some(say));
    thread::scope(|scope| {
        let named = thread::Builder::new().name(format!("seed {seed}"));
        let running = named.spawn_scoped(scope, work).expect("a thread starts");
        running.join().expect("the simulator does not panic")
    })
}

/// Reports which invariant detects each planted bug whose name contains `part`.
#[cfg(feature = "planted")]
fn planted(part: &str) -> ExitCode {
    say(&format!("{:<20} {:<13} {:>5}  what was found", "bug", "invariant", "seeds"));
    let mut missed = 0;
    for tollbook_sim::PlantedBugResult { bug, found } in tollbook_sim::find(part) {
        let bug = format!("{bug:?}");
        match found {
            Some((violation, seeds)) => say(&format!(
                "{bug:<20} {:<13} {seeds:>5}  {}",
                violation.invariant, violation.what
            )),
            None => {
                missed += 1;
                say(&format!("{bug:<20} not found in {} seeds", tollbook_sim::SEEDS_LIMIT));
            }
        }
    }
    if missed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints a violation, and saves its seed in a file that the tests run.
fn report(seed: u64, asked: &Arguments, outcome: &Outcome) {
    let Some(violation) = &outcome.violation else {
        return;
    };
    let command = format!("cargo run -p tollbook-sim -- --seed {seed}{}", asked.more);
    say(&format!("seed {seed}: {violation}\n    {command} --trace"));
    if asked.trace {
        return;
    }
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("seeds/{seed}.txt"));
    let text = format!("{seed}{}\n{violation}\n", asked.more);
    if let Err(error) = fs::File::create(&file)
        .and_then(|mut file| std::io::Write::write_all(&mut file, text.as_bytes()))
    {
        say(&format!("    `{}` cannot be written: {error}", file.display()));
    }
}

fn parse(arguments: &[String]) -> Option<Arguments> {
    let mut asked =
        Arguments { seeds: 0..0, setting: Setting::default(), trace: false, more: String::new() };
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--trace" => asked.trace = true,
            "--seed" => {
                let seed: u64 = arguments.next()?.parse().ok()?;
                asked.seeds = seed..seed + 1;
            }
            "--seeds" => {
                let (begin, end) = arguments.next()?.split_once("..")?;
                asked.seeds = begin.parse().ok()?..end.parse().ok()?;
            }
            "--nodes" => {
                let nodes = arguments.next()?;
                asked.setting.nodes = Some(nodes.parse().ok()?);
                asked.more = format!("{} --nodes {nodes}", asked.more);
            }
            "--faults" => {
                let faults = arguments.next()?;
                let named = |name| Fault::ALL.into_iter().find(|fault| fault.name() == name);
                asked.setting.faults = faults.split(',').map(named).collect::<Option<_>>()?;
                asked.more = format!("{} --faults {faults}", asked.more);
            }
            _ => return None,
        }
    }
    (!asked.seeds.is_empty()).then_some(asked)
}

#[expect(clippy::print_stderr, reason = "a program's one way to say something")]
fn say(line: &str) {
    eprintln!("{line}");
}
