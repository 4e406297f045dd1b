//! Tests a node that starts from a snapshot, on the real state machine. It is stopped at every
//! step, and must resume from the snapshot's head each time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use tokio_util::sync::CancellationToken;

use tollbook_audit::frame::next_frame;
use tollbook_state::command::{Command, Genesis, Micros};
use tollbook_storage::{Crash, Disk, Memory, MetaKey};

use super::*;
use crate::cluster::Cluster;
use crate::options::{ClusterOptions, FlushPolicy};
use crate::recovery;
use crate::snapshot::Snapshot;
use crate::tests::{runtime, stores};

/// The clock advances 25 minutes per entry, so a segment lasts three entries.
const TICK_US: u64 = 1_500_000_000;

const FAST: u64 = u64::MAX;

fn between(source: Memory, target: Memory) -> Backfill<Memory> {
    let fetch: Fetch = Arc::new(move |_, message| {
        let answer = answer(&source, &message);
        Box::pin(async { Some(answer) })
    });
    Backfill::new(Arc::new(target), fetch, Arc::new(|| vec![1]), FAST, Arc::new(|| 0))
}

pub(crate) async fn fetch_head(
    source: Memory,
    target: Memory,
    head: &Head,
) -> Result<(), FetchError> {
    between(source, target).fetch_head(1, head).await
}

/// A single voter that commits a few commands.
struct Node {
    disk: Disk,
    clock: Arc<AtomicU64>,
    boot: u64,
}

impl Node {
    fn new() -> Self {
        Self { disk: Disk::new(), clock: Arc::new(AtomicU64::new(1_700_000_000_000_000)), boot: 0 }
    }

    fn open(&self) -> Memory {
        Memory::open(&self.disk).unwrap()
    }

    /// Runs the node once. Returns false if the disk failed.
    fn live(&mut self) -> bool {
        self.boot += 1;
        let clock = Arc::clone(&self.clock);
        let clock = Arc::new(move || Micros(clock.fetch_add(TICK_US, Ordering::Relaxed)));
        let mut options = ClusterOptions::new(1, self.boot, clock);
        options.replay =
            FlushPolicy { bytes: u64::MAX, entries: 5, keep: 2, held: 0, ..FlushPolicy::default() };
        options.on_failure = Arc::new(|_| {});
        let runtime = runtime();
        runtime.block_on(async {
            let started = Cluster::start_on_current_runtime(options, self.open()).await;
            let (cluster, node) = match started {
                Ok(started) => started,
                Err(error) if self.disk.is_dead() => {
                    drop(error);
                    return false;
                }
                Err(error) => panic!("{error:?}"),
            };
            let node = runtime.spawn(node);
            if cluster.read(|state| state.head().is_none()) {
                self.commit(&cluster, &Command::Genesis(genesis())).await;
            }
            for round in 0..12 {
                let software = format!("{}-{round}", self.boot);
                self.commit(&cluster, &Command::NodeStop { software }).await;
                self.commit(&cluster, &Command::Seal).await;
            }
            cluster.shutdown().await;
            node.await.unwrap();
            !self.disk.is_dead()
        })
    }

    async fn commit(&self, cluster: &Cluster, command: &Command) {
        if let Err(error) = cluster.commit(command).await {
            assert!(self.disk.is_dead(), "{error}");
        }
    }

    async fn snapshot(&self) -> Snapshot {
        let (_log, mut machine) = stores(self.open());
        let mut builder = machine.get_snapshot_builder().await;
        builder.build_snapshot().await.unwrap();
        machine.get_current_snapshot().await.unwrap().unwrap()
    }

    fn head(&self) -> Option<Head> {
        runtime().block_on(async {
            let (_log, machine) = stores(self.open());
            let state = machine.state();
            let state = state.read();
            state.head().cloned()
        })
    }

    /// Installs a snapshot of `source`.
    fn install(&self, source: &Self) -> Result<(), String> {
        let head = source.head().unwrap();
        runtime().block_on(async {
            // Startup removes a staged segment whose snapshot was never installed.
            let (_log, mut machine) = stores(self.open());
            let fetched = fetch_head(source.open(), self.open(), &head).await;
            fetched.map_err(|error| error.to_string())?;
            let Snapshot { meta, snapshot } = source.snapshot().await;
            let installed = machine.install_snapshot(&meta, snapshot).await;
            installed.map_err(|error| error.to_string())
        })
    }

    /// Checks the startup invariants: the Raft log continues the durable state without a gap, and
    /// the audit log contains everything that the state counts.
    fn check(&self) {
        runtime().block_on(async {
            let (_log, machine) = stores(self.open());
            let engine = self.open();
            let applied = engine.applied().unwrap().map_or(0, |applied| applied.index);
            if let Some((first, _)) = engine.log_range() {
                assert!(first <= applied + 1, "{first} {applied}");
            }
            let state = machine.state();
            recovery::check_loaded(&engine, &state.read(), None).unwrap();
        });
    }

    /// Backfills the rest of the audit log from `source`.
    fn fill(&self, source: &Self) {
        let backfill = between(source.open(), self.open());
        runtime().block_on(async {
            let mut reach = backfill.reach();
            tokio::select! {
                end = backfill.run(CancellationToken::new()) => panic!("{end:?}"),
                whole = reach.wait_for(|reach| reach.whole) => drop(whole.unwrap()),
            }
        });
    }

    /// Checks that the audit log's frames form one chain up to the state's head.
    fn check_audit_log(&self) {
        let head = self.head().unwrap();
        let (mut chain, mut records) = ([0; 32], 0);
        for (segment, bytes) in self.disk.segments() {
            assert_eq!(segment, records);
            let mut rest = bytes.as_slice();
            while let Some(frame) = next_frame(rest).unwrap() {
                assert_eq!(frame.header.prev_frame_hash, chain);
                chain = frame.hash;
                records += u64::from(frame.header.count);
                rest = &rest[frame.bytes.len()..];
            }
            assert!(rest.is_empty());
        }
        assert_eq!((records, chain), (head.size(), head.chain()));
    }
}

fn genesis() -> Genesis {
    Genesis {
        origin: "test/tollbook/1".into(),
        log_key: "key".into(),
        members: vec![(1, "node-key".into())],
        software: "genesis".into(),
        prior: None,
    }
}

/// A node with several audit log segments.
fn source() -> Node {
    let mut source = Node::new();
    assert!(source.live());
    assert!(source.disk.segments().len() > 4);
    source
}

/// A lagging node that has only the first `frames` frames of the source's audit log.
fn behind(source: &Node, frames: u64) -> Node {
    let node = Node::new();
    let engine = node.open();
    let mut frame_no = 0;
    for (segment, bytes) in source.disk.segments() {
        let mut offset = 0;
        while let Some(frame) = next_frame(&bytes[offset..]).unwrap() {
            if frame_no < frames {
                let frame = tollbook_storage::SegmentFrame {
                    segment,
                    offset: offset as u64,
                    frame_no,
                    bytes: frame.bytes,
                };
                engine.append_frame(frame).unwrap();
            }
            offset += frame.bytes.len();
            frame_no += 1;
        }
    }
    engine.flush().unwrap();
    node
}

#[test]
fn a_power_loss_while_a_snapshot_is_installed_leaves_the_old_or_the_new() {
    let source = source();
    let whole = behind(&source, 0);
    whole.install(&source).unwrap();
    let steps = whole.disk.steps();
    assert!(steps > 5, "{steps}");
    for frames in [0, 5] {
        let (mut old, mut new) = (0, 0);
        for step in 1..=steps {
            for crash in [Crash::Process, Crash::Power { seed: step }] {
                let node = behind(&source, frames);
                node.disk.fail_at(step);
                let failed = node.install(&source).is_err();
                assert_eq!(failed, node.disk.is_dead());
                node.disk.crash(crash);
                node.check();
                match node.head() {
                    None => old += 1,
                    Some(head) => {
                        new += 1;
                        assert_eq!(Some(head), source.head());
                    }
                }
                node.install(&source).unwrap();
                node.check();
                assert_eq!(node.open().staged_head().unwrap(), None);
                node.fill(&source);
                assert!(node.disk.segments() == source.disk.segments());
            }
        }
        assert!(old > 3 && new > 1, "{old} {new}");
    }
}

/// A node with gaps in its audit log keeps serving, and purges only the Raft entries that its state
/// and audit log cover.
#[test]
fn a_node_with_gaps_purges_only_entries_that_state_and_audit_log_cover() {
    let source = source();
    let vote = source.open().meta(MetaKey::Vote).unwrap().unwrap();
    let joined = || {
        let mut node = behind(&source, 0);
        node.boot = source.boot;
        let now = source.clock.load(Ordering::Relaxed);
        node.clock.store(now, Ordering::Relaxed);
        node.install(&source).unwrap();
        let engine = node.open();
        engine.put_meta(MetaKey::Vote, &vote).unwrap();
        engine.sync().unwrap();
        node
    };
    let mut node = joined();
    let begin = node.disk.steps();
    let applied = node.open().applied().unwrap().unwrap().index;
    assert!(node.live());
    let steps = node.disk.steps() - begin;
    let (first, _) = node.open().log_range().unwrap();
    assert!(first > applied + 5, "it was purged");
    assert!(!node.open().missing().is_empty());
    for step in (1..=steps).step_by(3) {
        let mut node = joined();
        node.disk.fail_at(step);
        assert!(!node.live());
        node.disk.crash(Crash::Power { seed: step });
        node.check();
        assert!(node.live());
        node.check();
        node.fill(&source);
        node.check_audit_log();
    }
}
