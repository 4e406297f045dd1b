//! Tests three nodes on simulated disks, with a lossless network that can be partitioned.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Builder;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use tollbook_audit::Head;
use tollbook_raft::{Cluster, ClusterOptions, CommitError, MemberChange, Peer, Survivor};
use tollbook_state::command::{Command, Genesis, MAX_CLUSTER_VERSION, Micros};
use tollbook_state::{CommandResult, State};
use tollbook_storage::{Crash, Disk, Engine, Memory, MetaKey};

use crate::wires::InMemoryNetwork;

/// 2023-11-14.
const NOW_US: u64 = 1_700_000_000_000_000;

struct Nodes {
    wires: InMemoryNetwork,
    nodes: BTreeMap<u32, (Cluster, JoinHandle<()>)>,
    disks: BTreeMap<u32, Disk>,
    starts: u64,
    /// How far each node's clock is ahead, in microseconds. The clocks do not advance.
    ahead: BTreeMap<u32, Arc<AtomicU64>>,
    failures: Arc<Mutex<Vec<String>>>,
}

fn peer(node: u32) -> Peer {
    Peer { name: format!("node-{node}"), peer_address: format!("peer-{node}"), ..Peer::default() }
}

impl Nodes {
    /// Node 1 bootstraps the cluster; nodes 2 and 3 join and are promoted.
    async fn three() -> Self {
        let mut nodes = Self {
            wires: InMemoryNetwork::default(),
            nodes: BTreeMap::new(),
            disks: BTreeMap::new(),
            starts: 0,
            ahead: BTreeMap::new(),
            failures: Arc::default(),
        };
        nodes.start(1).await;
        let genesis = Command::Genesis(Genesis {
            origin: "test/tollbook/1".into(),
            log_key: "key".into(),
            members: vec![(1, "node-key".into())],
            software: "test".into(),
            prior: None,
        });
        nodes.at(1).commit(&genesis).await.unwrap();
        for node in [2, 3] {
            nodes.start(node).await;
            let learner = MemberChange::AddLearner { node: node.into(), peer: peer(node) };
            // For node 3, this request goes to a follower, which forwards it.
            nodes.at(node - 1).change(learner).await.unwrap();
            let promote = MemberChange::Promote { node: node.into() };
            nodes.at(1).change(promote).await.unwrap();
        }
        nodes
    }

    async fn start(&mut self, node: u32) {
        self.starts += 1;
        let disk = self.disks.entry(node).or_default();
        let ahead = Arc::clone(self.ahead.entry(node).or_default());
        let clock = Arc::new(move || Micros(NOW_US + ahead.load(Ordering::Relaxed)));
        let mut options = ClusterOptions::new(node, self.starts, clock);
        options.start = self.starts;
        options.cluster = "test/tollbook/1".into();
        options.begins = node == 1;
        options.peer = peer(node);
        options.transport = self.wires.at(node.into());
        let failures = Arc::clone(&self.failures);
        options.on_failure = Arc::new(move |failure| {
            failures.lock().unwrap().push(format!("node {node}: {failure}"));
        });
        options.on_ask = Arc::new(move |from, asked| {
            let answer = [asked.as_ref(), format!(" {from}>{node}").as_bytes()].concat();
            Box::pin(std::future::ready(Bytes::from(answer)))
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

    async fn leader(&self, among: &[u32]) -> u32 {
        loop {
            for node in among {
                if self.at(*node).status().leads {
                    return *node;
                }
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    async fn agree(&self) {
        assert_eq!(*self.failures.lock().unwrap(), Vec::<String>::new());
        let mut heads = Vec::new();
        for (cluster, _) in self.nodes.values() {
            cluster.catch_up().await.unwrap();
        }
        for (cluster, _) in self.nodes.values() {
            heads.push(cluster.read(|state| state.head().map(Head::chain)));
        }
        assert!(heads.iter().all(|head| *head == heads[0] && head.is_some()));
    }
}

fn command(text: &str) -> Command {
    Command::ClockAccept { actor: text.into() }
}

fn on_time<T>(work: impl Future<Output = T>) -> T {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async { timeout(Duration::from_secs(120), work).await.unwrap() })
}

#[test]
fn commands_from_any_node_are_replicated_to_all() {
    on_time(async {
        let nodes = Nodes::three().await;
        for round in 0..20 {
            for node in 1..=3 {
                let result = nodes.at(node).commit(&command(&format!("{node} {round}"))).await;
                assert!(matches!(result, Ok(CommandResult::Recorded { .. })), "{result:?}");
            }
        }
        nodes.agree().await;
        let status = nodes.at(2).status();
        assert_eq!(status.members.len(), 3);
        assert!(status.members.values().all(|member| member.voter));
        let answer = nodes.at(2).ask(3, Bytes::from_static(b"hi"), Duration::from_secs(1));
        assert_eq!(answer.await.unwrap(), "hi 2>3");
    });
}

#[test]
fn a_leader_that_is_cut_off_commits_nothing_and_the_others_go_on() {
    on_time(async {
        let nodes = Nodes::three().await;
        let old = nodes.leader(&[1, 2, 3]).await;
        nodes.wires.cut.lock().unwrap().insert(old.into());
        let others: Vec<u32> = [1, 2, 3].into_iter().filter(|node| *node != old).collect();
        let stuck = tokio::spawn(nodes.at(old).commit(&command("cut off")));
        for (node, round) in others.iter().zip(0..) {
            let result = nodes.at(*node).commit(&command(&format!("on {round}"))).await;
            assert!(matches!(result, Ok(CommandResult::Recorded { .. })), "{result:?}");
        }
        assert_eq!(stuck.await.unwrap(), Err(CommitError::Unknown));
        nodes.wires.cut.lock().unwrap().clear();
        let back = nodes.at(old).commit(&command("back")).await;
        assert!(matches!(back, Ok(CommandResult::Recorded { .. })), "{back:?}");
        nodes.agree().await;
    });
}

/// A killed machine rejects nothing: in-flight requests simply get no response.
#[test]
fn a_batch_sent_to_a_dead_leader_is_retried_at_the_next_leader_at_once() {
    on_time(async {
        let nodes = Nodes::three().await;
        let old = nodes.leader(&[1, 2, 3]).await;
        let other = if old == 1 { 2 } else { 1 };
        nodes.wires.dead.lock().unwrap().insert(old.into());
        let begin = Instant::now();
        let result = nodes.at(other).commit(&command("on its way")).await;
        assert!(matches!(result, Ok(CommandResult::Recorded { .. })), "{result:?}");
        // This takes one election, not the five-second timeout of a forwarded batch.
        let took = begin.elapsed();
        assert!(took < Duration::from_secs(2), "{took:?}");
        nodes.wires.dead.lock().unwrap().clear();
        nodes.at(old).commit(&command("back")).await.unwrap();
        nodes.agree().await;
    });
}

#[test]
fn leadership_is_handed_over_and_members_come_and_go() {
    on_time(async {
        let mut nodes = Nodes::three().await;
        let old = nodes.leader(&[1, 2, 3]).await;
        let next = if old == 1 { 2 } else { 1 };
        let transfer = MemberChange::Transfer { node: next.into() };
        nodes.at(old).change(transfer).await.unwrap();
        assert_eq!(nodes.leader(&[next]).await, next);
        let gone = (1..=3).find(|node| ![old, next].contains(node)).unwrap();
        let remove = MemberChange::Remove { node: gone.into() };
        nodes.at(old).change(remove).await.unwrap();
        nodes.stop(gone).await;
        nodes.at(old).commit(&command("two")).await.unwrap();
        // With one of two voters down, there is no quorum for the removal.
        nodes.stop(old).await;
        let refused = nodes.at(next).change(MemberChange::Remove { node: old.into() }).await;
        assert!(refused.is_err(), "{refused:?}");
        nodes.start(old).await;
        nodes.at(old).commit(&command("two again")).await.unwrap();
        nodes.agree().await;
    });
}

#[test]
fn a_node_that_has_missed_its_removal_has_no_quorum() {
    on_time(async {
        let nodes = Nodes::three().await;
        let leader = nodes.leader(&[1, 2, 3]).await;
        let gone = if leader == 3 { 2 } else { 3 };
        nodes.wires.cut.lock().unwrap().insert(gone.into());
        nodes.at(leader).change(MemberChange::Remove { node: gone.into() }).await.unwrap();
        nodes.wires.cut.lock().unwrap().clear();
        tokio::time::sleep(Duration::from_secs(10)).await;
        let quorum = nodes.at(gone).status().quorum;
        assert!(quorum.is_none_or(|ago| ago > Duration::from_secs(5)), "{quorum:?}");
    });
}

#[test]
fn a_node_stops_at_a_cluster_version_that_it_does_not_support() {
    on_time(async {
        let nodes = Nodes::three().await;
        let version = MAX_CLUSTER_VERSION + 1;
        for node in 1..=3 {
            let software = "a newer one".into();
            let speaks = Command::NodeStart { software, start: node.into(), speaks: version };
            nodes.at(node).commit(&speaks).await.unwrap();
        }
        let raised = nodes.at(1).commit(&Command::Version { version }).await;
        assert_eq!(raised, Err(CommitError::Unknown));
        while nodes.failures.lock().unwrap().len() < 3 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let failures = nodes.failures.lock().unwrap().clone();
        let newer = |told: &String| told.ends_with("needs a newer version of Tollbook");
        assert!(failures.iter().all(newer), "{failures:?}");
        // Nothing of the new version was written, so a newer binary can continue from here.
        for disk in nodes.disks.values() {
            let memory = Memory::open(disk).unwrap();
            assert_eq!(memory.meta(MetaKey::Format).unwrap(), None);
        }
    });
}

#[test]
fn a_leader_whose_clock_is_far_ahead_stamps_nothing_and_hands_over() {
    on_time(async {
        let nodes = Nodes::three().await;
        let old = nodes.leader(&[1, 2, 3]).await;
        let others: Vec<u32> = [1, 2, 3].into_iter().filter(|node| *node != old).collect();
        nodes.ahead[&old].store(600_000_000, Ordering::Relaxed);
        // The leader learns its clock offset from the other nodes' next messages.
        tokio::time::sleep(Duration::from_secs(1)).await;
        nodes.at(old).commit(&command("ahead")).await.unwrap();
        let next = nodes.leader(&others).await;
        nodes.at(old).commit(&command("forwarded")).await.unwrap();
        let now = nodes.at(next).read(State::now);
        assert!(now.0 < NOW_US + 1_000_000, "{now:?}");
        nodes.agree().await;
    });
}

#[test]
fn a_rolled_back_data_directory_is_rejected_by_peers() {
    on_time(async {
        let mut nodes = Nodes::three().await;
        let follower = [1, 2, 3].into_iter().find(|node| !nodes.at(*node).status().leads);
        let follower = follower.unwrap();
        nodes.stop(follower).await;
        let starts = nodes.starts;
        nodes.starts = 0;
        nodes.start(follower).await;
        nodes.starts = starts;
        let result = timeout(Duration::from_secs(20), nodes.at(follower).commit(&command("old")));
        assert!(result.await.unwrap().is_err());
        let failures = std::mem::take(&mut *nodes.failures.lock().unwrap());
        let told = format!("node {follower}: node ");
        assert!(matches!(failures.as_slice(), [one] if one.starts_with(&told)), "{failures:?}");
        nodes.stop(follower).await;
        nodes.start(follower).await;
        nodes.at(follower).commit(&command("right")).await.unwrap();
        nodes.agree().await;
    });
}

/// Two of three nodes are abandoned. The survivor retains everything that it acknowledged, and the
/// others cannot affect it when they come back.
#[test]
fn forced_recovery_keeps_all_data_and_ignores_former_members() {
    on_time(async {
        let mut nodes = Nodes::three().await;
        let leader = nodes.leader(&[1, 2, 3]).await;
        let survivor = leader % 3 + 1;
        let mut last = 0;
        for round in 0..30 {
            let result = nodes.at(survivor).commit(&command(&format!("{round}"))).await;
            if let Ok(CommandResult::Recorded { first, count }) = result {
                last = first + count;
            }
        }
        assert!(last > 30, "they were recorded: {last}");
        for node in 1..=3 {
            nodes.stop(node).await;
        }
        let disk = nodes.disks[&survivor].clone();
        disk.crash(Crash::Power { seed: 1 });
        for _ in 0..2 {
            // Repeat it, as after a crash before the recovery was recorded.
            let memory = Memory::open(&disk).unwrap();
            let found = Survivor::of(&memory, survivor).unwrap();
            assert!(found.others.len() == 2 || found.others.is_empty());
            found.go_on(&memory).unwrap();
        }
        nodes.start(survivor).await;
        let recover = Command::Recover { actor: "test".into(), reason: "fire".into() };
        let recovered = nodes.at(survivor).commit(&recover).await;
        assert!(
            matches!(recovered, Ok(CommandResult::Recorded { first, .. }) if first >= last),
            "{recovered:?} after {last} records"
        );
        for node in (1..=3).filter(|node| *node != survivor) {
            nodes.start(node).await;
        }
        for round in 0..50 {
            let done = nodes.at(survivor).commit(&command(&format!("alone {round}")));
            assert!(matches!(done.await, Ok(CommandResult::Recorded { .. })));
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(nodes.at(survivor).status().members.len(), 1);
    });
}

#[test]
fn forced_recovery_rejects_an_empty_disk_and_another_nodes_disk() {
    let empty = Memory::open(&Disk::new()).unwrap();
    assert!(Survivor::of(&empty, 1).is_err());
    on_time(async {
        let mut nodes = Nodes::three().await;
        nodes.stop(1).await;
        let memory = Memory::open(&nodes.disks[&1]).unwrap();
        assert!(Survivor::of(&memory, 4).is_err());
    });
}
