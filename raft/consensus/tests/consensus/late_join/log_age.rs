//! Old entries, and those of expired payloads, leave the Raft log of a quiet cluster. Time is
//! simulated.

use std::time::Duration;

use tokio::time::sleep;

use tollbook_raft::{FlushPolicy, MemberChange};
use tollbook_storage::Crash;

use super::{Nodes, on_time};

const ROTATE_EVERY: Duration = Duration::from_secs(100);
/// Two checks of the log's age, and a margin.
const EXPIRED_WITHIN: Duration = Duration::from_secs(11);

impl Nodes {
    /// Three voters that write too little for a purge by size.
    async fn quiet() -> Self {
        let replay = FlushPolicy { rotate_every: ROTATE_EVERY, ..FlushPolicy::default() };
        let nodes = Self { replay: Some(replay), ..Self::default() };
        let mut nodes = nodes.found().await;
        for node in [2, 3] {
            nodes.start(node).await;
            nodes.learn(node).await.unwrap();
            nodes.promote(node).await;
        }
        nodes.agree().await;
        nodes
    }

    fn first_entries(&self) -> [Option<u64>; 3] {
        [1, 2, 3].map(|node| self.disks[&node].first_log_index())
    }

    fn expire_everything(&self, node: u32) {
        let size = self.at(1).read(|state| state.head().unwrap().size());
        self.at(node).payloads().expire(size).unwrap();
    }

    /// Entries that snapshots let a node skip. A snapshot's last entry counts as applied.
    fn skipped_entries(&self, node: u32) -> u64 {
        let stats = self.at(node).stats();
        stats.applied_index + 1 - stats.entries
    }
}

#[test]
fn entries_stay_for_one_interval_and_leave_within_two() {
    on_time(async {
        let nodes = Nodes::quiet().await;
        sleep(ROTATE_EVERY + EXPIRED_WITHIN).await;
        assert_eq!(nodes.first_entries(), [Some(0); 3]);
        nodes.work(1, 1).await;
        let newest = nodes.at(1).stats().applied_index;
        sleep(ROTATE_EVERY).await;
        assert_eq!(nodes.first_entries(), [Some(newest); 3]);
        sleep(ROTATE_EVERY).await;
        assert_eq!(nodes.first_entries(), [None; 3]);

        let steps = nodes.disks[&1].steps();
        sleep(ROTATE_EVERY).await;
        assert_eq!(nodes.disks[&1].steps(), steps, "an idle node writes nothing");
        let transfer = MemberChange::Transfer { node: 2 };
        nodes.at(1).change(transfer).await.unwrap();
        nodes.work(3, 2).await;
        nodes.agree().await;
        assert_eq!([1, 2, 3].map(|node| nodes.skipped_entries(node)), [0; 3]);
    });
}

#[test]
fn expiry_empties_the_log_and_the_cluster_restarts_without_it() {
    on_time(async {
        let mut nodes = Nodes::quiet().await;
        for node in 1..=3 {
            nodes.expire_everything(node);
        }
        sleep(EXPIRED_WITHIN).await;
        assert_eq!(nodes.first_entries(), [None; 3]);
        for node in 1..=3 {
            let stats = nodes.at(node).stats();
            assert_eq!(stats.flushed_index, stats.applied_index);
            nodes.stop(node).await;
            nodes.disks[&node].crash(Crash::Power { seed: node.into() });
        }
        for node in 1..=3 {
            nodes.start(node).await;
        }
        nodes.work(2, 2).await;
        nodes.agree().await;

        // Payloads that expired earlier do not shorten the life of new entries.
        sleep(EXPIRED_WITHIN).await;
        nodes.work(2, 1).await;
        sleep(ROTATE_EVERY / 2).await;
        assert!(nodes.first_entries().iter().all(Option::is_some));
    });
}

#[test]
fn a_silent_member_does_not_retain_expired_entries_on_the_others() {
    on_time(async {
        let nodes = Nodes::quiet().await;
        nodes.wires.dead.lock().unwrap().insert(3);
        nodes.work(1, 5).await;
        nodes.expire_everything(1);
        nodes.expire_everything(2);
        sleep(2 * EXPIRED_WITHIN).await;
        assert_eq!(nodes.first_entries(), [None, None, Some(0)]);
        nodes.wires.dead.lock().unwrap().clear();
        nodes.caught_up(3).await;
        nodes.whole(3).await;
        nodes.agree().await;
        assert_eq!(nodes.skipped_entries(3), 4);
    });
}

#[test]
fn a_member_that_lags_for_seconds_needs_no_snapshot() {
    on_time(async {
        let nodes = Nodes::quiet().await;
        // Each round has a different timing relative to the leader's checks.
        for _ in 0..10 {
            nodes.wires.cut.lock().unwrap().insert(3);
            for _ in 0..8 {
                nodes.work(1, 1).await;
                nodes.expire_everything(1);
                sleep(Duration::from_secs(1)).await;
            }
            nodes.wires.cut.lock().unwrap().clear();
            nodes.caught_up(3).await;
        }
        assert_ne!(nodes.disks[&1].first_log_index(), Some(0));
        assert_eq!(nodes.skipped_entries(3), 0);
    });
}
