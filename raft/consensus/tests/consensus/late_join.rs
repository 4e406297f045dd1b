//! Tests nodes that join after the Raft log has been purged. They get a snapshot, the open segment,
//! and then the whole audit log, byte for byte.

mod day_keys;
mod log_age;
mod payloads;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use tollbook_raft::{ChangeError, Cluster, ClusterOptions, FlushPolicy, MemberChange, Peer};
use tollbook_state::command::{Command, Genesis, Micros, PolicyDigest, PolicyPut};
use tollbook_storage::{Crash, Disk, Memory};

use crate::wires::InMemoryNetwork;

#[derive(Default)]
struct Nodes {
    wires: InMemoryNetwork,
    nodes: BTreeMap<u32, (Cluster, JoinHandle<()>)>,
    disks: BTreeMap<u32, Disk>,
    clock: Arc<AtomicU64>,
    starts: u64,
    /// Replaces the usual options, which purge every few entries.
    replay: Option<FlushPolicy>,
    snapshot_bytes_limit: Option<u64>,
    /// A node's disk failed. A real node's process would end there.
    failed: Arc<Notify>,
}

/// The clock advances 25 minutes per entry, so a segment lasts three entries.
const TICK_US: u64 = 1_500_000_000;

fn peer(node: u32) -> Peer {
    Peer { name: format!("node-{node}"), peer_address: format!("peer-{node}"), ..Peer::default() }
}

impl Nodes {
    /// One node with many audit log segments and a mostly purged Raft log.
    async fn one() -> Self {
        Self::default().found().await
    }

    async fn found(self) -> Self {
        let mut nodes = self;
        nodes.start(1).await;
        let genesis = Command::Genesis(Genesis {
            origin: "test/tollbook/1".into(),
            log_key: "key".into(),
            members: vec![(1, "node-key".into())],
            software: "test".into(),
            prior: None,
        });
        nodes.at(1).commit(&genesis).await.unwrap();
        nodes.work(1, 60).await;
        assert!(nodes.disks[&1].segments().len() > 15);
        nodes
    }

    async fn start(&mut self, node: u32) {
        self.starts += 1;
        let disk = self.disks.entry(node).or_default();
        let clock = Arc::clone(&self.clock);
        let clock = Arc::new(move || Micros(clock.load(Ordering::Relaxed)));
        let mut options = ClusterOptions::new(node, self.starts, clock);
        options.start = self.starts;
        options.cluster = "test/tollbook/1".into();
        options.begins = node == 1;
        options.peer = peer(node);
        options.replay = self.replay.unwrap_or_else(|| FlushPolicy {
            bytes: u64::MAX,
            entries: 5,
            keep: 2,
            held: 3,
            ..FlushPolicy::default()
        });
        if let Some(limit) = self.snapshot_bytes_limit {
            options.snapshot_bytes_limit = limit;
        }
        options.transport = self.wires.at(node.into());
        let (mine, failed) = (disk.clone(), Arc::clone(&self.failed));
        options.on_failure = Arc::new(move |failure| {
            assert!(mine.is_dead(), "node {node}: {failure:?}");
            failed.notify_one();
        });
        let memory = Memory::open(disk).unwrap();
        let (cluster, run) = Cluster::start_on_current_runtime(options, memory).await.unwrap();
        self.nodes.insert(node, (cluster, tokio::spawn(run)));
    }

    async fn stop(&mut self, node: u32) {
        let (cluster, run) = self.nodes.remove(&node).unwrap();
        cluster.shutdown().await;
        run.await.unwrap();
    }

    fn at(&self, node: u32) -> &Cluster {
        &self.nodes[&node].0
    }

    async fn work(&self, node: u32, commands: usize) {
        for command in 0..commands {
            self.clock.fetch_add(TICK_US, Ordering::Relaxed);
            let actor = format!("{node}: {command} of {}", self.starts);
            let command = Command::ClockAccept { actor };
            self.at(node).commit(&command).await.unwrap();
        }
    }

    fn learn(&self, node: u32) -> impl Future<Output = Result<(), ChangeError>> + use<> {
        let leader = self.at(1).clone();
        let peer = peer(node);
        let node = node.into();
        async move { leader.change(MemberChange::AddLearner { node, peer }).await }
    }

    /// Promotes a node once it has caught up.
    async fn promote(&self, node: u32) {
        self.caught_up(node).await;
        let promote = MemberChange::Promote { node: node.into() };
        self.at(1).change(promote).await.unwrap();
    }

    async fn caught_up(&self, node: u32) {
        let index = self.at(1).status().applied.unwrap();
        let mut applied = self.at(node).applied();
        applied.wait_for(|progress| progress.index >= index).await.unwrap();
    }

    async fn whole(&self, node: u32) {
        let mut reach = self.at(node).reach();
        reach.wait_for(|reach| reach.whole).await.unwrap();
    }

    async fn agree(&self) {
        for (cluster, _) in self.nodes.values() {
            cluster.catch_up().await.unwrap();
        }
        let audit_log = self.disks[&1].segments();
        for (node, disk) in &self.disks {
            assert!(disk.segments() == audit_log, "node {node}");
        }
    }
}

fn on_time<T>(work: impl Future<Output = T>) -> T {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async { timeout(Duration::from_secs(600), work).await.unwrap() })
}

#[test]
fn a_node_that_joins_late_gets_the_state_and_the_audit_log() {
    on_time(async {
        let mut nodes = Nodes::one().await;
        for node in [2, 3] {
            nodes.start(node).await;
            nodes.learn(node).await.unwrap();
            // The cluster keeps committing during the backfill.
            nodes.work(1, 10).await;
            nodes.promote(node).await;
            nodes.work(node, 3).await;
            nodes.whole(node).await;
        }
        nodes.agree().await;
        // Backfilled nodes serve their segments in turn: node 1 stops while node 4 joins.
        nodes.at(1).change(MemberChange::Transfer { node: 2 }).await.unwrap();
        nodes.work(3, 10).await;
        nodes.agree().await;
        nodes.start(4).await;
        nodes.learn(4).await.unwrap();
        nodes.caught_up(4).await;
        nodes.stop(1).await;
        nodes.whole(4).await;
        assert_eq!(nodes.at(4).status().members.len(), 4);
        nodes.work(2, 3).await;
        nodes.start(1).await;
        nodes.work(1, 1).await;
        nodes.agree().await;
    });
}

/// The state has several chunks, and the node is repeatedly cut off during the transfer. Received
/// chunks are not sent again, and entries committed meanwhile arrive through the Raft log.
#[test]
fn an_interrupted_snapshot_transfer_resumes() {
    on_time(async {
        let mut nodes = Nodes::one().await;
        for policy in 0..10 {
            let put = Command::PolicyPut(PolicyPut {
                actor: "test".into(),
                name: format!("policy-{policy}"),
                digest: PolicyDigest([policy; 32]),
                text: "x".repeat(3 << 20),
                rules: Vec::new(),
                limits: Vec::new(),
                expected: None,
            });
            nodes.at(1).commit(&put).await.unwrap();
        }
        nodes.start(2).await;
        let learned = tokio::spawn(nodes.learn(2));
        let pieces = Arc::clone(&nodes.wires.pieces);
        for broken in 1..=3 {
            while pieces.load(Ordering::Relaxed) < 8 * broken {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            nodes.wires.cut.lock().unwrap().insert(2);
            nodes.work(1, 2).await;
            tokio::time::sleep(Duration::from_secs(3)).await;
            nodes.wires.cut.lock().unwrap().remove(&2);
        }
        learned.await.unwrap().unwrap();
        nodes.caught_up(2).await;
        let sent = pieces.load(Ordering::Relaxed);
        assert!((30..36).contains(&sent), "{sent} pieces of 30");
        nodes.whole(2).await;
        nodes.agree().await;
    });
}

#[test]
fn a_node_that_was_away_gets_what_it_lacks() {
    on_time(async {
        let mut nodes = Nodes::one().await;
        for node in [2, 3] {
            nodes.start(node).await;
            nodes.learn(node).await.unwrap();
            nodes.promote(node).await;
            nodes.whole(node).await;
        }
        nodes.stop(3).await;
        nodes.work(1, 40).await;
        nodes.start(3).await;
        nodes.caught_up(3).await;
        assert_eq!(nodes.at(3).stats().frames_compared, 0);
        nodes.whole(3).await;
        nodes.agree().await;
    });
}

/// The joining node's disk fails at each step of its first run in turn, and the node restarts.
#[test]
fn a_node_that_crashes_while_joining_resumes() {
    let mut died = 0;
    for step in 1..80 {
        died += u32::from(on_time(async {
            let mut nodes = Nodes::one().await;
            let disk = Disk::new();
            nodes.disks.insert(2, disk.clone());
            nodes.start(2).await;
            disk.fail_at(step);
            let learned = tokio::spawn(nodes.learn(2));
            tokio::select! {
                biased;
                () = nodes.failed.notified() => {}
                () = async { nodes.caught_up(2).await; nodes.whole(2).await } => {}
            }
            let died = disk.is_dead();
            // Cancel the fault if its step was not reached.
            disk.repair();
            if died {
                nodes.stop(2).await;
                disk.crash(Crash::Power { seed: step });
                nodes.start(2).await;
            }
            learned.await.unwrap().unwrap();
            nodes.work(1, 5).await;
            nodes.caught_up(2).await;
            nodes.whole(2).await;
            nodes.agree().await;
            died
        }));
    }
    assert!(died > 40, "{died}");
}
