//! Tests three cosigning nodes. A node whose state was tampered with is detected at the next
//! checkpoint and stops, whether or not it is the leader. The others continue.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Builder;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use tollbook_raft::{
    Cluster, ClusterOptions, ClusterView, CosignOptions, Cosigner, Divergence, MemberChange, Peer,
    WallClock, cosigner,
};
use tollbook_state::CommandResult;
use tollbook_state::command::{Command, DIGESTS, Genesis, MAX_CLUSTER_VERSION, Micros};
use tollbook_storage::{Disk, Engine, Memory};

use crate::cosigners::{ORIGIN, SharedDisk, log_key, node_key};
use crate::wires::InMemoryNetwork;

struct Node {
    cluster: Cluster,
    run: JoinHandle<()>,
    told: Arc<Mutex<Vec<Divergence>>>,
}

#[derive(Default)]
struct Nodes {
    wires: InMemoryNetwork,
    nodes: BTreeMap<u32, Node>,
    disks: BTreeMap<u32, (Disk, SharedDisk)>,
    starts: u64,
}

fn peer(node: u32) -> Peer {
    Peer {
        name: format!("node-{node}"),
        peer_address: format!("peer-{node}"),
        verifier_key: node_key(node.into()).verifier().to_string(),
        ..Peer::default()
    }
}

impl Nodes {
    /// Three voters at a cluster version with state digests.
    async fn three() -> Self {
        let mut nodes = Self::default();
        nodes.start(1).await;
        let genesis = Command::Genesis(Genesis {
            origin: ORIGIN.into(),
            log_key: log_key().verifier().to_string(),
            members: vec![(1, peer(1).verifier_key)],
            software: "test".into(),
            prior: None,
        });
        nodes.commit(1, &genesis).await;
        nodes.speak(1).await;
        for node in [2, 3] {
            nodes.start(node).await;
            let (id, peer) = (node.into(), peer(node));
            for change in
                [MemberChange::AddLearner { node: id, peer }, MemberChange::Promote { node: id }]
            {
                nodes.at(1).change(change).await.unwrap();
            }
            nodes.speak(node).await;
        }
        let raised = nodes.commit(1, &Command::Version { version: DIGESTS });
        assert!(matches!(raised.await, CommandResult::Put { changed: true, .. }));
        nodes
    }

    async fn start(&mut self, node: u32) {
        self.starts += 1;
        let (disk, notebook) = self.disks.entry(node).or_default().clone();
        let clock: WallClock = Arc::new(|| Micros(1_700_000_000_000_000));
        let mut options = ClusterOptions::new(node, self.starts, Arc::clone(&clock));
        options.start = self.starts;
        options.cluster = ORIGIN.into();
        options.begins = node == 1;
        options.peer = peer(node);
        options.transport = self.wires.at(node.into());
        let desk: Arc<OnceLock<Cosigner>> = Arc::default();
        let asked = Arc::clone(&desk);
        options.on_ask = Arc::new(move |from, message| match asked.get() {
            Some(cosigner) => cosigner.answer(from, &message),
            None => Box::pin(ready(Bytes::new())),
        });
        let memory = Memory::open(&disk).unwrap();
        let (cluster, run) = Cluster::start_on_current_runtime(options, memory).await.unwrap();
        let run = tokio::spawn(run);

        let told: Arc<Mutex<Vec<Divergence>>> = Arc::default();
        let (telling, viewed, asking) = (Arc::clone(&told), cluster.clone(), cluster.clone());
        let kept = notebook.look().notes.keys().next_back().copied();
        let (cosigner, sign) = cosigner(CosignOptions {
            node: node.into(),
            log_key: Arc::new(log_key()),
            node_key: Arc::new(node_key(node.into())),
            notebook: Arc::new(notebook),
            clock,
            sealed: cluster.sealed(),
            reach: cluster.reach(),
            view: Arc::new(move || ClusterView::of(&viewed.status())),
            ask: Arc::new(move |to, message, within| {
                let cluster = asking.clone();
                Box::pin(async move { cluster.ask(to, message, within).await })
            }),
            kept: kept.unwrap_or(0),
            diverged: false,
            on_diverged: Arc::new(move |divergence| {
                telling.lock().unwrap().push(divergence.clone());
            }),
        });
        desk.get_or_init(|| cosigner);
        tokio::spawn(sign);
        self.nodes.insert(node, Node { cluster, run, told });
    }

    async fn stop(&mut self, node: u32) {
        let Node { cluster, run, .. } = self.nodes.remove(&node).unwrap();
        cluster.shutdown().await;
        run.await.unwrap();
    }

    /// Stops the node, deletes its batch deduplication rows, and restarts it. No audit record shows
    /// this change.
    async fn harm(&mut self, node: u32) {
        self.stop(node).await;
        let memory = Memory::open(&self.disks[&node].0).unwrap();
        let applied = memory.applied().unwrap().unwrap();
        let mut rows = Vec::new();
        let mut take = |key: &[u8], value: &[u8]| rows.push((key.to_vec(), value.to_vec()));
        memory.each_row(&mut take).unwrap();
        let before = rows.len();
        rows.retain(|(key, _)| key[0] != b'o');
        assert!(rows.len() < before);
        memory.replace_state(applied.index, &applied.mark, &rows).unwrap();
        drop(memory);
        self.start(node).await;
    }

    fn at(&self, node: u32) -> &Cluster {
        &self.nodes[&node].cluster
    }

    async fn commit(&self, node: u32, command: &Command) -> CommandResult {
        self.at(node).commit(command).await.unwrap()
    }

    async fn speak(&self, node: u32) {
        let start = Command::NodeStart {
            software: "test".into(),
            start: self.starts,
            speaks: MAX_CLUSTER_VERSION,
        };
        self.commit(node, &start).await;
    }

    async fn lead(&self, node: u32) {
        let transfer = MemberChange::Transfer { node: node.into() };
        while !self.at(node).status().leads {
            drop(self.at(node).change(transfer.clone()).await);
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Commits a new record and a seal through `node`, and returns the sealed size.
    async fn seal(&self, node: u32) -> u64 {
        let actor = "test".into();
        self.commit(node, &Command::ClockAccept { actor }).await;
        let CommandResult::Sealed(sealed) = self.commit(node, &Command::Seal).await else {
            panic!("there is something to seal");
        };
        sealed.size
    }

    async fn kept(&self, node: u32, size: u64) {
        while !self.disks[&node].1.look().notes.contains_key(&size) {
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// How many divergences each node has reported.
    fn told(&self) -> Vec<(u32, usize)> {
        let told = self.nodes.iter();
        told.map(|(id, node)| (*id, node.told.lock().unwrap().len())).collect()
    }

    async fn tells(&self, node: u32) {
        while self.nodes[&node].told.lock().unwrap().is_empty() {
            sleep(Duration::from_millis(10)).await;
        }
    }
}

fn on_time<T>(work: impl Future<Output = T>) -> T {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async { timeout(Duration::from_secs(120), work).await.unwrap() })
}

#[test]
fn only_the_follower_with_a_diverged_state_stops() {
    on_time(async {
        let mut nodes = Nodes::three().await;
        nodes.lead(1).await;
        let size = nodes.seal(1).await;
        for node in 1..=3 {
            nodes.kept(node, size).await;
        }
        nodes.harm(3).await;
        let size = nodes.seal(1).await;
        nodes.tells(3).await;
        nodes.kept(1, size).await;
        nodes.kept(2, size).await;
        assert_eq!(nodes.told(), [(1, 0), (2, 0), (3, 1)]);
        // The cluster continues with the remaining two nodes.
        nodes.stop(3).await;
        let size = nodes.seal(2).await;
        nodes.kept(1, size).await;
        nodes.kept(2, size).await;
    });
}

#[test]
fn only_the_leader_with_a_diverged_state_stops() {
    on_time(async {
        let mut nodes = Nodes::three().await;
        nodes.lead(2).await;
        let size = nodes.seal(2).await;
        nodes.kept(1, size).await;
        nodes.harm(1).await;
        nodes.lead(1).await;
        nodes.seal(2).await;
        nodes.tells(1).await;
        assert_eq!(nodes.told(), [(1, 1), (2, 0), (3, 0)]);
        nodes.stop(1).await;
        let size = nodes.seal(2).await;
        nodes.kept(2, size).await;
        nodes.kept(3, size).await;
        assert_eq!(nodes.told(), [(2, 0), (3, 0)]);
    });
}
