//! Generates an audit log, and measures how long it takes to verify it and to prove one record.
//! `--make` only generates it, for the tests.

#![expect(clippy::print_stdout, reason = "the figures are this program's product")]

use std::env;
use std::error::Error;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use tollbook_audit::dir::{self, RecordToProve, TileWriter, VerifyOptions};
use tollbook_audit::layout::{CHECKPOINT, CHECKPOINTS, SEGMENTS, TRUST, note_name, segment_name};
use tollbook_audit::note::LogKey;
use tollbook_audit::record::RecordedDenial;
use tollbook_audit::record::{
    AdminRecord, GenesisRecord, IntentRecord, RecordVersion, RecordedDecision,
};
use tollbook_audit::report::Strictness;
use tollbook_audit::trust::single_signer_text;
use tollbook_audit::{Common, Frame, FrameOrigin, Head, Micros, PendingRecords, Record};
use tollbook_bench::measure::{thread_ns, wall_ns};

const ORIGIN: &str = "bench.example/tollbook/00000000-0000-0000-0000-000000000000";
const USAGE: &str = "usage: audit_log [RECORDS], or audit_log --make DIR RECORDS";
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
        [] => measure("1000000"),
        [records] => measure(records),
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

fn measure(records: &str) -> Result<(), Box<dyn Error>> {
    let records = records.parse().map_err(|_| USAGE)?;
    let folder = tempfile::tempdir()?;
    let log = Log::make(folder.path(), records)?;
    println!("{} records, {} MB", log.records, log.bytes / 1_000_000);
    log.verification()?;
    log.memory()?;
    log.proofs()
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
        let mut gs = 0;
        while gs < records {
            entry.log_index += 1;
            entry.wall_us.0 += 50;
            let batch = (1..=RECORDS_EACH).map(|at| denied(&entry, gs + at));
            let batch: Vec<Vec<u8>> = batch.collect();
            gs += RECORDS_EACH;
            let frames = head.append(&entry, PendingRecords::of(&batch));
            bytes += write(dir, &mut file, frames)?;
        }
        bytes += sign(dir, &mut file, &key, &mut head, &entry)?;
        if let Some((_, mut file)) = file {
            file.flush()?;
        }
        Ok(Self { dir: dir.to_owned(), records: head.size(), bytes })
    }

    fn verification(&self) -> Result<(), Box<dyn Error>> {
        let options = VerifyOptions { jobs: NonZero::new(1), ..VerifyOptions::default() };
        let mut best = u64::MAX;
        for _ in 0..ROUNDS {
            let began = thread_ns();
            let report = dir::verify(&self.dir, &options);
            best = best.min(thread_ns() - began);
            if report.exit_code(Strictness::Lenient) != 0 {
                return Err(report.to_string().into());
            }
        }
        println!("verification on one core: {} ms of CPU time", best / 1_000_000);
        Ok(())
    }

    fn memory(&self) -> Result<(), Box<dyn Error>> {
        let mut command = Command::new(env::current_exe()?);
        command.arg("--memory").arg(&self.dir);
        if command.status()?.success() { Ok(()) } else { Err("the verification failed".into()) }
    }

    fn proofs(&self) -> Result<(), Box<dyn Error>> {
        TileWriter::open(&self.dir)?.extend(self.records, u64::MAX)?;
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
