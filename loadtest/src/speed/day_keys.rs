//! Starts a node that has years of day keys, and checks that it still captures and erases.

mod growth;

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::Value;
use uuid::Uuid;

use tollbook_control::dir::Dir;
use tollbook_daemon::offline::local_store::{OfflineCluster, storage};
use tollbook_state::CommandResult;
use tollbook_state::command::{Command, GrantId, GrantPut, SealedDayKey, ServerId, TokenHash};

use super::gateways::Gateways;
use super::machine::field;
use crate::cluster::client::{CallAnswer, NodeConnection};
use crate::cluster::nodes::{Node, scratch};
use crate::cluster::now_us;
use crate::processes::{HarnessError, tollbook};

const STARTS_WITHIN: Duration = Duration::from_secs(10);
const MEMORY_MB_MAX: u64 = 300;
const DAY_US: u64 = 86_400_000_000;

/// Measures the start and the memory of a node with a key for each grant and day
#[derive(Args)]
pub(crate) struct DayKeys {
    /// Grants, each with a user of its own
    #[arg(long, default_value_t = 10_000)]
    grants: u32,
    /// Days with a key, for each grant
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=1024))]
    days: u32,
    /// Compare the memory of a start, a join and a backup with that for a fifth of the days
    #[arg(long)]
    growth: bool,
}

pub(crate) fn run(size: &DayKeys) -> Result<ExitCode, HarnessError> {
    if size.growth {
        return growth::run(size);
    }
    let gateways = Gateways::start(1)?;
    let node = gateways.nodes.first().ok_or_else(|| HarnessError::of("no node"))?;
    node.kill()?;
    tokio::runtime::Runtime::new()?.block_on(fill(&node.dir, size))?;
    let begin = Instant::now();
    node.serve_ready()?;
    let started = begin.elapsed();
    println!("started in {started:.1?}, of at most {STARTS_WITHIN:?}");

    let answer = NodeConnection::to(&node.data).call(4711, &gateways.holder);
    let token = node.dir.with_file_name("auditor.token");
    scratch(&token, &node.command(&["role", "add", "auditor", "--role", "auditor"])?)?;
    let token = format!("--token-file={}", token.display());
    let calls = node.command(&["audit", "calls", "--arg=number=4711", "--output=jsonl", &token])?;
    let captures = answer == CallAnswer::Done && calls.lines().count() == 1;
    println!("captured and decrypted a call: {captures}");

    let erased =
        node.command(&["audit", "erase", "--user=user-0", "--until=today", "--output=json"])?;
    let erased: Value = serde_json::from_str(&erased).map_err(HarnessError::of)?;
    let erased = erased.get("records").and_then(Value::as_array).map_or(0, Vec::len);
    println!("erased {erased} of one user's {} keys", size.days);
    println!("peak memory so far: {} MB", peak_mb(node)?);

    let begin = Instant::now();
    let backup = node.dir.with_file_name("backup");
    tollbook(&[
        "backup",
        "create",
        &backup.to_string_lossy(),
        "--dir",
        &node.dir.to_string_lossy(),
    ])?;
    let megabytes = backup.join("state").metadata()?.len() / 1_000_000;
    println!("backed up {megabytes} MB of state in {:.1?}", begin.elapsed());
    let peak = peak_mb(node)?;
    println!("peak memory: {peak} MB, of at most {MEMORY_MB_MAX}");
    let works = captures && erased == size.days as usize;
    let passes = works && started <= STARTS_WITHIN && peak <= MEMORY_MB_MAX;
    Ok(ExitCode::from(u8::from(!passes)))
}

fn peak_mb(node: &Node) -> Result<u64, HarnessError> {
    process_peak_mb(node.pid().ok_or_else(|| HarnessError::of("the node has ended"))?)
}

fn process_peak_mb(pid: u32) -> Result<u64, HarnessError> {
    let peak = field(&format!("/proc/{pid}/status"), "VmHWM")?;
    let kib: u64 = peak.trim_end_matches(" kB").parse().map_err(HarnessError::of)?;
    Ok(kib * 1024 / 1_000_000)
}

async fn fill(root: &Path, size: &DayKeys) -> Result<(), HarnessError> {
    let dir = Dir::open(root).map_err(HarnessError::of)?;
    let config = dir.config().map_err(HarnessError::of)?;
    let store = storage(&dir).map_err(HarnessError::of)?;
    let alone = OfflineCluster::start(&dir, &config, store, |why| println!("{why}")).await;
    let alone = alone.map_err(HarnessError::of)?;
    let today = u32::try_from(now_us() / DAY_US).map_err(HarnessError::of)?;
    for number in 0..size.grants {
        let label = format!("{number:012}");
        let grant = GrantId(label.as_bytes().try_into().map_err(HarnessError::of)?);
        let put = Command::GrantPut(GrantPut {
            actor: "loadtest".into(),
            grant,
            label,
            owner: Some(format!("user-{number}")),
            server: ServerId::ALL,
            policy: None,
            token: TokenHash(random_bytes()),
            not_before: None,
            expires: None,
            expected: 0,
        });
        let key = || SealedDayKey { generation: 1, bytes: random_bytes() };
        let keys = (today - size.days..today).map(|day| (day, key())).collect();
        let keys = Command::SealedKeysPut { grant, keys, replaces: false };
        for result in alone.commit(&[put, keys]).await.map_err(HarnessError::of)? {
            if !matches!(result, CommandResult::Put { .. }) {
                return Err(HarnessError::of(result));
            }
        }
        if (number + 1) % 1000 == 0 {
            println!("stored the keys of {} of {} grants", number + 1, size.grants);
        }
    }
    alone.close().await;
    Ok(())
}

/// Like real keys, these do not compress.
fn random_bytes() -> [u8; 32] {
    tollbook_audit::commitment::commit(&[0; 32], Uuid::now_v7().as_bytes())
}
