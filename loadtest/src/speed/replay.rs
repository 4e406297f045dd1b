//! Measures how long a replay of stored calls takes, and its impact on concurrent calls.

use std::time::{Duration, Instant};

use tempfile::TempDir;

use tollbook_api::ReplayReport;

use super::load::since;
use super::table::{Row, median, millis, ratio};
use crate::cluster::nodes::scratch;
use crate::processes::{Gateway, HarnessError, POLICY, Upstream};

const CALLS: u64 = 100_000;
const TURNS: usize = 15;
/// The replay command starts on the clients' core, so its startup is excluded from the measurement.
const COMMAND_STARTS_IN: Duration = Duration::from_millis(100);
/// Shorter than a replay, so that all calls of a turn overlap with one.
const TURN: Duration = Duration::from_secs(1);

pub(super) fn run() -> Result<[Row; 2], HarnessError> {
    println!("one node: keeps {CALLS} calls, and rehearses them under load");
    let upstream = Upstream::start()?;
    let home = TempDir::new()?;
    let draft = home.path().join("draft.json");
    scratch(&draft, &POLICY.replace("100", "10"))?;
    let gateway = Gateway::start_with(home, &upstream, &[("TOLLBOOK_REHEARSAL_KEEP", "7d")])?;
    let mut kept = 0;
    while kept < CALLS {
        kept += gateway.load(&["--connections=64"], None, TURN)?.calls;
    }
    let p99 = || gateway.steady_p99_us(TURN);
    let mut times = Vec::new();
    let mut ratios = Vec::new();
    for _ in 0..TURNS {
        let alone = p99()?;
        let (said, beside) = std::thread::scope(|scope| {
            let beside = scope.spawn(|| {
                std::thread::sleep(COMMAND_STARTS_IN);
                p99()
            });
            let begin = Instant::now();
            let said = gateway.command(&[
                "policy",
                "replay",
                "refunds",
                &draft.to_string_lossy(),
                "--output=json",
            ]);
            times.push(since(begin));
            (said, beside.join())
        });
        let found: ReplayReport = serde_json::from_str(&said?).map_err(HarnessError::of)?;
        if found.denied.count < kept || found.passed.count + found.unknown.count > 0 {
            return Err(HarnessError::of("the draft did not deny every call"));
        }
        ratios.push(
            beside.map_err(|_| HarnessError::of("the callers failed"))?? * 1000 / alone.max(1),
        );
    }
    gateway.stop_and_verify(&upstream)?;
    let time = median(times);
    let thousandths = median(ratios);
    Ok([
        Row::aimed(
            "a rehearsal of over 100,000 kept calls",
            millis(time),
            "10 s",
            time <= 10_000_000,
        ),
        Row::aimed(
            "p99 of calls beside it",
            format!("{} times", ratio(thousandths, 1000)),
            "1.5 times",
            thousandths <= 1500,
        ),
    ])
}
