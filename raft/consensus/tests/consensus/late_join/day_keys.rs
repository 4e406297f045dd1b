//! The limit of a snapshot applies only to the rows that a node loads.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use tollbook_state::command::{GrantId, SealedDayKey};
use tollbook_state::{DiskDayKey, codec};
use tollbook_storage::{Engine, Memory};

use super::{Nodes, on_time};

const GRANT: GrantId = GrantId([b'a'; 12]);
/// Enough keys for three chunks.
const DAYS: u32 = 40_000;

const fn key_of(day: u32) -> SealedDayKey {
    SealedDayKey { generation: day, bytes: [7; 32] }
}

/// One node with many day keys, and its use of the limit.
async fn aged() -> (Nodes, u64) {
    let mut nodes = Nodes::one().await;
    nodes.stop(1).await;
    let engine = Memory::open(&nodes.disks[&1]).unwrap();
    let applied = engine.applied().unwrap().unwrap();
    let row = |day| (DiskDayKey::row_key(GRANT, day), Some(codec::encode(&key_of(day))));
    engine.apply(applied.index, &applied.mark, &Vec::from_iter((0..DAYS).map(row))).unwrap();
    engine.flush().unwrap();
    nodes.start(1).await;
    sleep(Duration::from_secs(1)).await;
    let used = nodes.at(1).replica().stored().snapshot_bytes();
    assert!((1..16 << 10).contains(&used), "{used}");
    (nodes, used)
}

#[test]
fn a_node_joins_with_day_keys_far_above_the_snapshot_limit() {
    on_time(async {
        let (mut nodes, used) = aged().await;
        // The new member adds a little to the state.
        nodes.snapshot_bytes_limit = Some(used + 1024);
        nodes.start(2).await;
        nodes.learn(2).await.unwrap();
        nodes.caught_up(2).await;
        for day in [0, DAYS / 2, DAYS - 1] {
            assert_eq!(nodes.at(2).replica().stored().day_key(GRANT, day).unwrap(), key_of(day));
        }
    });
}

#[test]
fn a_snapshot_whose_other_rows_pass_the_limit_is_not_installed() {
    on_time(async {
        let mut nodes = Nodes::one().await;
        nodes.snapshot_bytes_limit = Some(16);
        nodes.start(2).await;
        let joined = async {
            nodes.learn(2).await.unwrap();
            nodes.caught_up(2).await;
        };
        timeout(Duration::from_secs(2), joined).await.unwrap_err();
        assert!(nodes.at(2).read(|state| state.head().is_none()));
    });
}
