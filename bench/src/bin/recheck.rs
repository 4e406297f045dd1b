//! How fast `tollbook audit recheck` is: builds an honest export of many calls, and checks it on
//! one thread and on all cores, each in a process whose CPU time and memory are counted alone.

#![expect(clippy::print_stdout, reason = "the figures are this program's product")]

#[path = "../../../node/auditor/evidence/tests/evidence/recheck/signed_log.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod signed_log;

use std::error::Error;
use std::num::NonZero;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use rustix::time::{ClockId, clock_gettime};

use tollbook_audit::Micros;
use tollbook_audit::dir::VerifyOptions;
use tollbook_audit::record::Reservation;
use tollbook_bench::measure::wall_ns;
use tollbook_evidence::package::read_identities;
use tollbook_evidence::recheck::{RecheckResult, recheck};

use self::signed_log::{START, SignedLog, TestCall, write_identity};

const GRANTS: u64 = 100;
const POLICY: &str = r#"{"version": "1", "default": "deny", "tools": {"refund": {
  "schema": "closed",
  "require": [{"conditions": [{"path": "args.amount", "op": "gt", "value": 0}]}],
  "deny_if": [{"conditions": [{"path": "args.amount", "op": "gt", "value": 5000}]}],
  "limits": [{"counter": "sum", "window": "day", "scope": "grant", "max": 1000000000000,
              "increment_from": "args.amount"}]}}}"#;
const TOOL: &str = r#"{"name": "refund", "inputSchema": {"type": "object", "required": ["amount"],
  "properties": {"amount": {"type": "integer"}, "order": {"type": "string"},
                 "reason": {"type": "string"}}}}"#;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["--check", dir, threads] => check(Path::new(dir), threads.parse()?),
        [] => measure(1_000_000),
        [calls] => measure(calls.parse()?),
        _ => Err("usage: recheck [CALLS]".into()),
    }
}

fn measure(calls: u64) -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let dir = folder.path();
    let mut log = SignedLog::new(&dir.join("node"), POLICY);
    log.accept_tool(TOOL);
    let grant_of = |number: u64| format!("Grant{:07}", number % GRANTS);
    for number in 0..GRANTS {
        log.create_grant(&grant_of(number), &format!("user{number}@example.com"), "");
    }
    let reason = "The parcel arrived damaged. ".repeat(13);
    for number in 0..calls {
        let grant = &grant_of(number);
        let amount = 1_000 + number % 4_000;
        // 414 bytes.
        let arguments =
            &format!(r#"{{"amount":{amount},"order":"A-{number:012}","reason":"{reason}"}}"#);
        let reservations = &[Reservation {
            counter: "sum",
            window: "day",
            scope: "grant",
            window_start: Micros(START),
            amount,
        }];
        let id = log.intent(TestCall {
            grant,
            tool: "refund",
            arguments,
            reservations,
            ..TestCall::default()
        });
        log.outcome((grant, &id), "ok", &[], &[]);
    }
    let seconds = (log.now() - START) as f64 / 1e6;
    println!(
        "exporting {calls} calls of {GRANTS} grants, made in {seconds:.3} s of the log's time"
    );
    log.export(&dir.join("export"), None, &write_identity(&dir.join("key")));
    for threads in [NonZero::<usize>::MIN, std::thread::available_parallelism()?] {
        let mut check = Command::new(env::current_exe()?);
        check.arg("--check").arg(dir).arg(threads.to_string());
        if !check.status()?.success() {
            return Err("the recheck failed".into());
        }
    }
    Ok(())
}

fn check(dir: &Path, threads: NonZero<usize>) -> Result<(), Box<dyn Error>> {
    let options = VerifyOptions { jobs: Some(threads), ..VerifyOptions::default() };
    let began = wall_ns();
    let key = read_identities(&dir.join("key"))?;
    let report = recheck(&dir.join("export"), &options, Some(&key), &mut |_| ())?;
    let elapsed = (wall_ns() - began) as f64 / 1e9;
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    let seconds = cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9;
    if report.result() != RecheckResult::Enforced {
        return Err(report.to_string().into());
    }
    let calls = report.totals.map_or(0, |totals| totals.confirmed);
    let status = fs::read_to_string("/proc/self/status")?;
    let memory = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    println!(
        "threads: {threads}; {calls} calls verified, decrypted and confirmed in {elapsed:.2} s, \
         with {seconds:.2} s of CPU: {:.0} calls a second",
        calls as f64 / elapsed
    );
    println!("peak memory: {}", memory.unwrap_or_default().trim());
    Ok(())
}
