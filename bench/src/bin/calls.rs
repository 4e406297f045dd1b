//! How long `tollbook audit show` and `tollbook audit calls` search a large audit log. It times the
//! library that both use, from opening the log to the last row as JSON, with the files in the page
//! cache as far as memory allows.

#![expect(clippy::print_stdout, reason = "the table is this program's product")]

use std::env;
use std::error::Error;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::Path;
use std::process::ExitCode;

use tollbook_audit::layout::{SEGMENTS, segment_name};
use tollbook_audit::read::RecordView;
use tollbook_audit::{Frame, FrameOrigin, Head, Micros, PendingRecords};
use tollbook_bench::measure::wall_ns;
use tollbook_evidence::calls::{CallFilter, CallLine, CallLog, CallQuery, search};

const USAGE: &str = "usage: calls [RECORDS [USERS [DAYS]]]; the log is made in TMPDIR";
const START_US: u64 = 1_786_665_600_000_000;
const DAY_US: u64 = 86_400_000_000;
/// Calls that begin in one Raft entry. They end in the next one.
const CALLS_EACH: u64 = 8;
/// Rounds of each search. The median counts.
const ROUNDS: u64 = 9;
const HASH: &str = "5f2b51ca2fdc5baa31ec02e002f69aec5f2b51ca2fdc5baa31ec02e002f69aec";

/// The log's size. By default all of it falls on one day, and each user is in every block.
#[derive(Clone, Copy)]
struct Shape {
    calls: u64,
    users: u64,
    days: u64,
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("calls: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(), Box<dyn Error>> {
    let number = |at, default| match env::args().nth(at) {
        Some(text) => text.parse().ok().filter(|number| *number > 0).ok_or(USAGE),
        None => Ok(default),
    };
    let records: u64 = number(1, 20_000_000)?;
    let shape = Shape {
        calls: records.div_ceil(2 * CALLS_EACH) * CALLS_EACH,
        users: number(2, 200)?,
        days: number(3, 1)?,
    };
    let home = env::temp_dir().join(format!("tollbook-bench-{}", std::process::id()));
    let measured = make(&home, shape).and_then(|()| measure(&home, shape));
    fs::remove_dir_all(&home)?;
    measured
}

fn measure(home: &Path, shape: Shape) -> Result<(), Box<dyn Error>> {
    let by_id = |number| CallFilter { call: Some(shape.id(number)), ..CallFilter::default() };
    let of_user = |round: u64| CallFilter {
        user: Some(format!("User{}@example.com", round % shape.users)),
        since: Some(START_US + shape.days / 2 * DAY_US),
        until: Some(START_US + (shape.days / 2 + 1) * DAY_US),
        ..CallFilter::default()
    };
    let spread = |round: u64| round * (shape.calls - 1) / (ROUNDS - 1);
    let unknown = CallFilter { outcome: Some("open".to_owned()), ..CallFilter::default() };
    row("first search for an ID", &[timed(home, by_id(spread(4)))?]);
    row("building all summaries", &[timed(home, unknown)?]);
    let rounds = |filter: &dyn Fn(u64) -> CallFilter| {
        let all = (0..ROUNDS).map(|round| timed(home, filter(round)));
        all.collect::<Result<Vec<_>, _>>()
    };
    let found = rounds(&|round| by_id(spread(round) | 1))?;
    let misdated = rounds(&|round| by_id(spread(round) / 1000 * 1000))?;
    if found.iter().chain(&misdated).any(|(_, rows)| *rows != 1) {
        return Err("a call was not found".into());
    }
    row("one call by its ID", &found);
    row("the same with a wrong clock", &misdated);
    row("one user's calls of one day", &rounds(&of_user)?);
    let log = size(&home.join(SEGMENTS))?;
    let summaries = size(&home.join("cache"))?;
    println!(
        "{} records, {} users, {} days; log {} MB, summaries {} MB",
        2 * shape.calls,
        shape.users,
        shape.days,
        log / 1_000_000,
        summaries / 1_000_000
    );
    Ok(())
}

/// Nanoseconds and rows of one search.
fn timed(home: &Path, filter: CallFilter) -> Result<(u64, u64), Box<dyn Error>> {
    let query = CallQuery { approvals: filter.call.is_some(), filter, ..CallQuery::default() };
    let began = wall_ns();
    let mut rows = 0;
    let mut text = Vec::new();
    let mut log = CallLog::open(home, Some(home.join("cache")))?;
    search(&mut log, &query, None, &mut |line| {
        rows += u64::from(matches!(line, CallLine::Call(_)));
        text.clear();
        Ok(serde_json::to_writer(&mut text, &line)?)
    })?;
    Ok((wall_ns() - began, rows))
}

fn row(what: &str, rounds: &[(u64, u64)]) {
    let mut rounds = rounds.to_vec();
    rounds.sort_unstable();
    let at = |at: usize| rounds.get(at).copied().unwrap_or_default();
    let (median, rows) = at(rounds.len() / 2);
    let (worst, _) = at(rounds.len() - 1);
    let median = median as f64 / 1e9;
    let worst = worst as f64 / 1e9;
    println!("{what:<30} {median:>7.3} s  worst {worst:>7.3} s  {rows:>8} rows");
}

fn size(folder: &Path) -> io::Result<u64> {
    if !folder.exists() {
        return Ok(0);
    }
    let sizes = fs::read_dir(folder)?.map(|entry| Ok(entry?.metadata()?.len()));
    sizes.sum()
}

impl Shape {
    fn time(self, number: u64) -> u64 {
        START_US + number / CALLS_EACH * (self.days * DAY_US / (self.calls / CALLS_EACH + 1))
    }

    /// One call in a thousand comes from a node whose clock is a year behind or ahead. So the time
    /// in an ID rules out no block.
    fn id(self, number: u64) -> String {
        let time = match number % 2000 {
            0 => self.time(number) - 365 * DAY_US,
            1000 => self.time(number) + 365 * DAY_US,
            _ => self.time(number),
        };
        let high = (time / 1000) >> 16;
        let low = (time / 1000) & 0xffff;
        format!("{high:08x}-{low:04x}-7000-8000-{number:012x}")
    }

    fn user(self, number: u64) -> u64 {
        (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % self.users
    }

    fn common(self, kind: &str, number: u64, t: u64) -> String {
        let call = self.id(number);
        let user = self.user(number);
        format!(
            "{{\"v\":2,\"k\":\"{kind}\",\"call\":\"{call}\",\"t\":{t},\"node\":1,\"gs\":{number},\
             \"grant\":\"Gr4nt{user:07}\""
        )
    }

    fn intent(self, number: u64, t: u64) -> String {
        let common = self.common("intent", number, t);
        let user = self.user(number);
        let tool = number % 23;
        format!(
            "{common},\"label\":\"bot-{user}\",\"owner\":\"user{user}@example.com\",\
             \"client\":\"agent/1.0\",\"server\":\"018f3a1e-0000-7000-8000-000000000001\",\
             \"server_name\":\"payments\",\"method\":\"tools/call\",\"tool\":\"tool_{tool}\",\
             \"verdict\":\"allow\",\"policy\":{{\"name\":\"refunds\",\"revision\":1,\
             \"digest\":\"{HASH}\"}},\"grant_revision\":1,\"server_revision\":1,\
             \"argument_keys\":[\"amount\",\"order\"],\"commitments\":[[\"args\",\"{HASH}\"]],\
             \"from\":\"192.0.2.7\"}}"
        )
    }

    fn outcome(self, number: u64, t: u64) -> String {
        let common = self.common("outcome", number, t);
        format!(
            "{common},\"status\":\"ok\",\"bytes\":512,\"duration_us\":1800,\
             \"result_commitment\":\"{HASH}\"}}"
        )
    }
}

/// Writes the segments. A search needs neither checkpoints nor a real first record.
fn make(home: &Path, shape: Shape) -> Result<(), Box<dyn Error>> {
    fs::create_dir_all(home.join(SEGMENTS))?;
    for record in [shape.intent(1, START_US), shape.outcome(1, START_US)] {
        RecordView::parse(record.as_bytes())?;
    }
    let mut entry =
        FrameOrigin { term: 1, log_index: 1, config_epoch: 1, node: 1, wall_us: Micros(START_US) };
    let genesis = br#"{"v":2,"k":"genesis"}"#.to_vec();
    let (mut head, frames) =
        Head::begin("bench.example/tollbook/0", &entry, PendingRecords::of(&[genesis]));
    let mut file = None;
    write(home, &mut file, frames)?;
    for first in (0..=shape.calls / CALLS_EACH).map(|entry| entry * CALLS_EACH) {
        let t = shape.time(first);
        (entry.log_index, entry.wall_us) = (entry.log_index + 1, Micros(t));
        let ending = (first.saturating_sub(CALLS_EACH)..first).map(|call| shape.outcome(call, t));
        let beginning = first..shape.calls.min(first + CALLS_EACH);
        let records = ending.chain(beginning.map(|call| shape.intent(call, t)));
        let records: Vec<_> = records.map(String::into_bytes).collect();
        write(home, &mut file, head.append(&entry, PendingRecords::of(&records)))?;
    }
    Ok(file.map_or(Ok(()), close)?)
}

fn write(home: &Path, open: &mut Option<BufWriter<File>>, frames: Vec<Frame>) -> io::Result<()> {
    for frame in frames {
        if frame.segment_offset == 0 {
            let name = segment_name(frame.segment_first_index);
            let file = File::create(home.join(SEGMENTS).join(name))?;
            let full = open.replace(BufWriter::with_capacity(1 << 20, file));
            full.map_or(Ok(()), close)?;
        }
        if let Some(file) = open {
            file.write_all(&frame.bytes)?;
        }
    }
    Ok(())
}

/// Synced, so that writing back does not compete with the searches.
fn close(file: BufWriter<File>) -> io::Result<()> {
    file.into_inner()?.sync_data()
}
