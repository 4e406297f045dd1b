//! Fills a node with years of day keys, for the check in `growth`.

mod growth;

use std::path::Path;

use clap::Args;
use uuid::Uuid;

use tollbook_control::dir::Dir;
use tollbook_daemon::offline::local_store::{OfflineCluster, storage};
use tollbook_state::CommandResult;
use tollbook_state::command::{Command, GrantId, GrantPut, SealedDayKey, ServerId, TokenHash};

pub(crate) use self::growth::run;
use super::machine::field;
use crate::cluster::nodes::Node;
use crate::cluster::now_us;
use crate::processes::HarnessError;

const DAY_US: u64 = 86_400_000_000;

/// Compares the memory of a start, a join and a backup with that for a fifth of the day keys
#[derive(Args)]
pub(crate) struct DayKeys {
    /// Grants, each with a user of its own
    #[arg(long, default_value_t = 5000)]
    grants: u32,
    /// Days with a key, for each grant
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=1024))]
    days: u32,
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
