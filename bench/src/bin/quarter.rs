//! `quarter [CALLS]`: generates a quarter of calls with planted findings. Then `recheck --against`
//! and `reconcile` must find exactly those, each in a process whose memory is counted alone.

#![expect(clippy::print_stdout, reason = "the figures are this program's product")]

#[path = "../../../node/auditor/evidence/tests/evidence/recheck/quarter.rs"]
mod quarter;
#[path = "../../../node/auditor/evidence/tests/evidence/recheck/signed_log.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod signed_log;

use std::error::Error;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use tollbook_bench::measure::wall_ns;

const COMMANDS: [&str; 2] = ["recheck --against", "reconcile"];

fn main() -> Result<(), Box<dyn Error>> {
    let words = Vec::from_iter(env::args().skip(1));
    if let [command, dir, planted] = &words[..] {
        return measure(command, Path::new(dir), planted);
    }
    let calls = words.first().map_or(Ok(200_000), |calls| calls.parse())?;
    let dir = tempfile::tempdir()?;
    println!("{calls} calls and rows");
    for (command, planted) in COMMANDS.into_iter().zip(quarter::generate(dir.path(), calls)) {
        let mut child = Command::new(env::current_exe()?);
        if !child.arg(command).arg(dir.path()).arg(format!("{planted:?}")).status()?.success() {
            return Err(format!("`{command}` failed").into());
        }
    }
    Ok(())
}

fn measure(command: &str, dir: &Path, planted: &str) -> Result<(), Box<dyn Error>> {
    let began = wall_ns();
    let (_, found) = if command == "reconcile" {
        quarter::reconcile_ledger(dir)
    } else {
        quarter::test_policy(dir)
    };
    let ms = (wall_ns() - began) / 1_000_000;
    if format!("{found:?}") != planted {
        return Err(format!("planted {planted}, but found {found:?}").into());
    }
    let status = fs::read_to_string("/proc/self/status")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or_default();
    let count = found.values().flatten().count();
    println!("{command:18} {ms:>7} ms {:>12}, exactly the {count} planted findings", peak.trim());
    Ok(())
}
