//! Measures writing and verifying the audit log, compared with `openssl dgst -sha256` and `b3sum`
//! on the same bytes. Uses CPU time because the machine is shared, and wall time for two threads.

#![expect(clippy::print_stdout, reason = "the table is this program's product")]

use std::env;
use std::error::Error;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use tollbook_audit::dir::{self, RecordToProve, TileWriter, VerifyOptions};
use tollbook_audit::layout::{CHECKPOINT, CHECKPOINTS, SEGMENTS, TRUST, note_name, segment_name};
use tollbook_audit::note::LogKey;
use tollbook_audit::record::RecordedDenial;
use tollbook_audit::record::{
    AdminRecord, GenesisRecord, IntentRecord, RecordVersion, RecordedDecision,
};
use tollbook_audit::report::Strictness;
use tollbook_audit::trust::single_signer_text;
use tollbook_audit::verify::Depth;
use tollbook_audit::{Common, Frame, FrameOrigin, Head, Micros, PendingRecords, Record};
use tollbook_bench::chart::{Bar, LONG_LABELS, svg};
use tollbook_bench::measure::{thread_ns, wall_ns};

const ORIGIN: &str = "bench.example/tollbook/00000000-0000-0000-0000-000000000000";
const USAGE: &str = "usage: audit_log [RECORDS] [--svg FILE], or audit_log --make DIR RECORDS";
/// Records per Raft entry.
const RECORDS_EACH: u64 = 64;
const GRANT: &str = "Gr4nt0000001";
const SERVER: &str = "018f3a1e-0000-7000-8000-000000000001";
/// The number of proofs to time.
const PROOFS: u64 = 1_000;
/// Rounds per measurement. The best one counts, because the machine is shared.
const ROUNDS: usize = 3;

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let done = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        // Runs in a separate process, so that its memory is measured alone.
        ["--memory", dir] => verify_alone(Path::new(dir)),
        // Only generates a large audit log, for use elsewhere.
        ["--make", dir, records] => {
            records.parse().map_err(Into::into).and_then(|records| make(Path::new(dir), records))
        }
        [] => measure("1000000", None),
        ["--svg", file] => measure("1000000", Some(file)),
        [records] => measure(records, None),
        [records, "--svg", file] => measure(records, Some(file)),
        _ => Err(USAGE.into()),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("audit_log: {error}");
            ExitCode::FAILURE
        }
    }
}

fn measure(records: &str, picture: Option<&str>) -> Result<(), Box<dyn Error>> {
    let records = records.parse().map_err(|_| USAGE)?;
    let folder = env::temp_dir().join(format!("tollbook-bench-{}", std::process::id()));
    let made = Log::make(&folder, records).and_then(|log| log.print());
    fs::remove_dir_all(&folder)?;
    let bars = made?;
    if let Some(file) = picture {
        let title = "Megabytes of an audit log a second, one core (longer is better)";
        put(Path::new(file), &svg(title, LONG_LABELS, &bars))?;
    }
    Ok(())
}

fn make(dir: &Path, records: u64) -> Result<(), Box<dyn Error>> {
    let log = Log::make(dir, records)?;
    TileWriter::open(dir)?.extend(log.records, u64::MAX)?;
    Ok(())
}

/// An audit log on disk, generated for the benchmark.
struct Log {
    dir: PathBuf,
    records: u64,
    bytes: u64,
    sealing: u64,
}

impl Log {
    /// Generates an audit log with at least `records` records.
    fn make(dir: &Path, records: u64) -> Result<Self, Box<dyn Error>> {
        fs::create_dir_all(dir.join(SEGMENTS))?;
        fs::create_dir_all(dir.join(CHECKPOINTS))?;
        let key = LogKey::from_seed(ORIGIN, &[7; 32])?;
        put(&dir.join(TRUST), &single_signer_text(&key.verifier()))?;
        let mut entry = FrameOrigin {
            term: 1,
            log_index: 1,
            config_epoch: 1,
            node: 1,
            wall_us: Micros(1_786_700_000_000_000),
        };
        let verifier = key.verifier().to_string();
        let genesis = Record::Genesis(GenesisRecord {
            origin: ORIGIN,
            log_key: &verifier,
            members: &[(1, "n1")],
            software: "bench",
            prior: None,
        });
        let begun = [
            encoded(&entry, None, &genesis),
            published(&entry, "server_put", SERVER),
            published(&entry, "grant_put", GRANT),
        ];
        let (mut head, frames) = Head::begin(ORIGIN, &entry, PendingRecords::of(&begun));
        let mut file = None;
        let mut bytes = write(dir, &mut file, frames)?;
        bytes += sign(dir, &mut file, &key, &mut head, &entry)?;
        let mut sealing = 0;
        let mut gs = 0;
        while gs < records {
            entry.log_index += 1;
            entry.wall_us.0 += 50;
            let batch = (1..=RECORDS_EACH).map(|at| denied(&entry, gs + at));
            let batch: Vec<Vec<u8>> = batch.collect();
            gs += RECORDS_EACH;
            let began = thread_ns();
            let frames = head.append(&entry, PendingRecords::of(&batch));
            sealing += thread_ns() - began;
            bytes += write(dir, &mut file, frames)?;
        }
        bytes += sign(dir, &mut file, &key, &mut head, &entry)?;
        if let Some((_, mut file)) = file {
            file.flush()?;
        }
        Ok(Self { dir: dir.to_owned(), records: head.size(), bytes, sealing })
    }

    /// Prints the table and returns the bars for the chart.
    fn print(&self) -> Result<Vec<Bar>, Box<dyn Error>> {
        let mean = self.bytes / self.records;
        println!("{} records, {mean} bytes each with their frames", self.records);
        self.row("sealing: frames, chain and tree", self.sealing);
        let full = self.verified(Depth::Full, 1, thread_ns)?;
        self.row("full verification", full);
        let one = self.verified(Depth::Full, 1, wall_ns)?;
        let two = self.verified(Depth::Full, 2, wall_ns)?;
        self.row("full verification, --jobs 2", two);
        let chain = self.verified(Depth::Chain, 1, thread_ns)?;
        self.row("chain only", chain);
        let openssl = self.other("openssl", &["dgst", "-sha256"])?;
        self.row("openssl dgst -sha256", openssl);
        let b3sum = self.other("b3sum", &["--num-threads", "1"]);
        match &b3sum {
            Ok(time) => self.row("b3sum, one thread", *time),
            Err(error) => println!("b3sum: {error}"),
        }
        println!("full verification: {:.2} x openssl", ratio(openssl, full));
        println!("two threads: {:.2} x one", ratio(one, two));
        if let Ok(b3sum) = b3sum {
            println!("chain only: {:.2} x b3sum", ratio(b3sum, chain));
        }
        self.memory()?;
        self.proofs()?;
        let ours = [("sealing", self.sealing), ("verifying", full), ("chain only", chain)];
        let others = [("openssl sha256", Some(openssl)), ("b3sum", b3sum.ok())];
        let ours = ours.into_iter().map(|(label, ns)| self.bar(label, ns, true));
        let others = others.into_iter().filter_map(|(label, ns)| Some((label, ns?)));
        let others = others.map(|(label, ns)| self.bar(label, ns, false));
        Ok(ours.chain(others).collect())
    }

    fn bar(&self, label: &str, ns: u64, ours: bool) -> Bar {
        let value = self.bytes.saturating_mul(1_000) / ns.max(1);
        Bar { label: label.to_owned(), value, shown: format!("{value} MB/s"), ours }
    }

    fn row(&self, what: &str, ns: u64) {
        let bytes = self.bytes as f64;
        let records = self.records as f64;
        println!(
            "{what:<34} {:>6.2} GB/s  {:>6.2} M records/s",
            bytes / ns as f64,
            records / ns as f64 * 1e3
        );
    }

    fn verified(&self, depth: Depth, jobs: usize, clock: fn() -> u64) -> Result<u64, String> {
        let options = VerifyOptions { depth, jobs: NonZero::new(jobs), ..VerifyOptions::default() };
        let mut best = u64::MAX;
        for _ in 0..ROUNDS {
            let began = clock();
            let report = dir::verify(&self.dir, &options);
            best = best.min(clock() - began);
            if report.exit_code(Strictness::Lenient) != 0 {
                return Err(report.to_string());
            }
        }
        Ok(best)
    }

    /// The CPU time that an external command takes to read all segments.
    fn other(&self, executable: &str, arguments: &[&str]) -> Result<u64, Box<dyn Error>> {
        let segments = dir::segments(&self.dir)?.into_iter().map(segment_name);
        let files = segments.map(|name| self.dir.join(SEGMENTS).join(name));
        let files: Vec<PathBuf> = files.collect();
        let mut best = u64::MAX;
        for _ in 0..ROUNDS {
            let mut command = Command::new(executable);
            command.args(arguments).args(&files).stdout(Stdio::null());
            let began = children_ns()?;
            if !command.status()?.success() {
                return Err("it failed".into());
            }
            best = best.min(children_ns()? - began);
        }
        Ok(best)
    }

    fn memory(&self) -> Result<(), Box<dyn Error>> {
        let mut command = Command::new(env::current_exe()?);
        command.arg("--memory").arg(&self.dir);
        if command.status()?.success() { Ok(()) } else { Err("the verification failed".into()) }
    }

    fn proofs(&self) -> Result<(), Box<dyn Error>> {
        let began = thread_ns();
        let mut tiles = TileWriter::open(&self.dir)?;
        tiles.extend(self.records, u64::MAX)?;
        self.row("tiles of all records", thread_ns() - began);
        let mut times = Vec::new();
        for number in 0..PROOFS {
            // A pseudo-random index.
            let index = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % self.records;
            let began = wall_ns();
            dir::prove(&self.dir, &RecordToProve::Index(index))?;
            times.push(wall_ns() - began);
        }
        times.sort_unstable();
        let at = |percent| {
            let time = times.get(times.len() * percent / 100);
            time.map_or(0, |ns| ns / 1_000)
        };
        println!("proof of one record: p50 {} us, p99 {} us", at(50), at(99));
        Ok(())
    }
}

fn put(path: &Path, text: &str) -> std::io::Result<()> {
    File::create(path)?.write_all(text.as_bytes())
}

fn ratio(other: u64, ours: u64) -> f64 {
    other as f64 / ours as f64
}

/// CPU nanoseconds of the child processes that were waited for, at a resolution of 10 ms: `cutime`
/// and `cstime` in proc(5).
fn children_ns() -> Result<u64, Box<dyn Error>> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let (_, fields) = stat.rsplit_once(')').ok_or("no field")?;
    let ticks = fields.split_whitespace().skip(13).take(2).map(str::parse);
    let ticks: Vec<u64> = ticks.collect::<Result<_, _>>()?;
    Ok(ticks.iter().sum::<u64>() * 10_000_000)
}

fn verify_alone(dir: &Path) -> Result<(), Box<dyn Error>> {
    let report = dir::verify(dir, &VerifyOptions::default());
    let status = fs::read_to_string("/proc/self/status")?;
    let most = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    println!("memory of a verification: {}", most.unwrap_or_default().trim());
    match report.exit_code(Strictness::Lenient) {
        0 => Ok(()),
        _ => Err(report.to_string().into()),
    }
}

/// The open segment: the index of its first record, and its file.
type Open = Option<(u64, BufWriter<File>)>;

/// Signs a checkpoint of the whole log. Returns the size of the seal's frame.
fn sign(
    dir: &Path,
    open: &mut Open,
    key: &LogKey,
    head: &mut Head,
    entry: &FrameOrigin,
) -> Result<u64, Box<dyn Error>> {
    let sealed = head.seal(entry, RecordVersion::One, None).ok_or("nothing to seal")?;
    let note = key.sign(&sealed.checkpoint);
    put(&dir.join(CHECKPOINTS).join(note_name(head.size())), &note)?;
    put(&dir.join(CHECKPOINT), &note)?;
    Ok(write(dir, open, vec![sealed.frame])?)
}

fn write(dir: &Path, open: &mut Open, frames: Vec<Frame>) -> std::io::Result<u64> {
    let mut bytes = 0;
    for frame in frames {
        let segment = frame.segment_first_index;
        if open.as_ref().is_none_or(|(open, _)| *open != segment) {
            if let Some((_, mut file)) = open.take() {
                file.flush()?;
            }
            let file = File::create(dir.join(SEGMENTS).join(segment_name(segment)))?;
            *open = Some((segment, BufWriter::with_capacity(1 << 20, file)));
        }
        if let Some((_, file)) = open {
            file.write_all(&frame.bytes)?;
        }
        bytes += frame.bytes.len() as u64;
    }
    Ok(bytes)
}

fn encoded(entry: &FrameOrigin, call: Option<&str>, record: &Record<'_>) -> Vec<u8> {
    let mut out = Vec::with_capacity(600);
    let common = Common { version: RecordVersion::One, call, t: entry.wall_us, node: entry.node };
    record.encode(&common, &mut out);
    out
}

/// An admin record that creates the server or grant that the calls refer to.
fn published(entry: &FrameOrigin, action: &str, target: &str) -> Vec<u8> {
    let admin = AdminRecord {
        actor: "init",
        action,
        target,
        name: target,
        revision: 1,
        before: None,
        after: None,
        fields: &[],
    };
    encoded(entry, None, &Record::Admin(admin))
}

/// A denied intent of about 500 bytes, which is a typical size.
fn denied(entry: &FrameOrigin, gs: u64) -> Vec<u8> {
    let call = format!("019a5d2c-0000-7000-8000-{gs:012x}");
    let intent = IntentRecord {
        request: None,
        payload: None,
        shadow: None,
        context: tollbook_audit::record::RecordedContext::default(),
        sender: None,
        gs,
        grant: GRANT,
        label: "ci-bot",
        owner: Some("ops@example.com"),
        client: "agent/1.0",
        session: None,
        server: SERVER,
        server_name: "payments",
        method: "tools/call",
        tool: Some("refund"),
        tool_definition: None,
        verdict: RecordedDecision::Deny(RecordedDenial {
            rule: "/tools/refund/deny_if/args.amount-gt",
            pointer: Some("/tools/refund/deny_if/0"),
            reason: None,
            message: None,
        }),
        policy: None,
        grant_revision: 1,
        server_revision: 1,
        reservations: &[],
        argument_keys: &["amount", "order", "reason"],
        argument_keys_more: 0,
        commitments_more: 0,
        commitments: &[],
        clear: &[],
        traceparent: None,
        rpc_id: None,
        from: None,
        resumes: None,
        sign_in: None,
    };
    encoded(entry, Some(&call), &Record::Intent(intent))
}
