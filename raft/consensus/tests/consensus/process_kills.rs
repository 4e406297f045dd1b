//! Tests on `RocksDB` and real files: a child process is killed repeatedly, and every commit that
//! it reported must survive.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command as Process, Stdio};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::{Builder, Runtime};

use tollbook_audit::frame::next_frame;
use tollbook_raft::{Cluster, ClusterOptions, CommitError, FlushPolicy, StartError};
use tollbook_state::CommandResult;
use tollbook_state::command::{Command, Genesis, Micros};
use tollbook_storage::{Engine, EngineError, FORMAT, MetaKey, Paths, Rocks};

/// Set for the child: the directory that it works in.
const CHILD: &str = "TOLLBOOK_TEST_CHILD";
/// Set for a child that stores its Raft log in files, and rotates and purges it all the time.
const ROTATES: &str = "TOLLBOOK_TEST_ROTATES";

/// Until it calls `exec`, a child shares all open files of this process, and their locks.
static CHILDREN: Mutex<()> = Mutex::new(());

fn no_child_begins() -> MutexGuard<'static, ()> {
    CHILDREN.lock()
}

fn paths(directory: &Path) -> Paths {
    Paths { database: directory.join("db"), segments: directory.join("log/seg") }
}

fn options(boot: u64) -> ClusterOptions {
    let start = std::sync::atomic::AtomicU64::new(1_700_000_000_000_000 + boot * 1_000_000_000);
    let tick = move || Micros(start.fetch_add(1000, std::sync::atomic::Ordering::Relaxed));
    let mut options = ClusterOptions::new(1, boot, Arc::new(tick));
    options.replay =
        FlushPolicy { bytes: u64::MAX, entries: 150, keep: 10, held: 0, ..FlushPolicy::default() };
    options
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_time().build().unwrap()
}

async fn open(directory: &Path, boot: u64) -> Cluster {
    let engine = Rocks::open(&paths(directory)).unwrap();
    let mut options = options(boot);
    if std::env::var_os(ROTATES).is_some() {
        engine.put_meta(MetaKey::Format, &FORMAT.to_be_bytes()).unwrap();
        options.replay =
            FlushPolicy { rotate_every: Duration::from_millis(1), ..FlushPolicy::default() };
    }
    let cluster = Cluster::start(options, engine).await.unwrap();
    if cluster.read(|state| state.head().is_none()) {
        let genesis = Genesis {
            origin: "test/tollbook/1".into(),
            log_key: "key".into(),
            members: vec![(1, "node-key".into())],
            software: "genesis".into(),
            prior: None,
        };
        cluster.commit(&Command::Genesis(genesis)).await.unwrap();
    }
    cluster
}

async fn record(cluster: &Cluster, software: &str) -> u64 {
    let command = Command::NodeStop { software: software.into() };
    let result = cluster.commit(&command).await.unwrap();
    let CommandResult::Recorded { first, count: 1 } = result else {
        panic!("{result:?}");
    };
    first
}

fn records(directory: &Path) -> Vec<String> {
    let files = std::fs::read_dir(paths(directory).segments).unwrap();
    let files = files.map(|file| file.unwrap().path());
    let mut files: Vec<_> =
        files.filter(|file| file.extension().is_some_and(|end| end == "tbs")).collect();
    files.sort();
    let mut records = Vec::new();
    let mut chain = [0; 32];
    for file in files {
        let bytes = std::fs::read(file).unwrap();
        let mut rest = bytes.as_slice();
        while let Some(frame) = next_frame(rest).unwrap() {
            assert_eq!(frame.header.prev_frame_hash, chain);
            assert_eq!(frame.header.first_index, records.len() as u64);
            records.extend(frame.records().map(|r| String::from_utf8(r.to_vec()).unwrap()));
            chain = frame.hash;
            rest = &rest[frame.bytes.len()..];
        }
        assert_eq!(rest, [0u8; 0]);
    }
    records
}

/// Not a real test: the body of the child process. It prints a line for each commit.
#[test]
fn child_commits_until_it_is_killed() {
    let Some(directory) = std::env::var_os(CHILD) else {
        return;
    };
    let boot = u64::from(std::process::id());
    runtime().block_on(async {
        let cluster = open(Path::new(&directory), boot).await;
        for round in 0..u64::MAX {
            let names: Vec<_> = (0..8).map(|n| format!("{boot}-{round}-{n}")).collect();
            let indexes =
                futures_util::future::join_all(names.iter().map(|name| record(&cluster, name)));
            for (index, name) in indexes.await.into_iter().zip(&names) {
                println!("committed {index} {name}");
            }
            std::io::stdout().flush().unwrap();
        }
    });
}

fn spawn_child(directory: &Path, rotates: bool) -> Child {
    let _alone = no_child_begins();
    Process::new(std::env::current_exe().unwrap())
        .args(["--exact", "process_kills::child_commits_until_it_is_killed", "--nocapture"])
        .env(CHILD, directory)
        .envs(rotates.then_some((ROTATES, "1")))
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

#[test]
fn reported_commits_survive_killing_the_process() {
    kill_repeatedly(false);
}

#[test]
fn kills_during_rotations_and_purges_lose_nothing() {
    kill_repeatedly(true);
}

fn kill_repeatedly(rotates: bool) {
    let directory = tempfile::tempdir().unwrap();
    let mut said = BTreeMap::new();
    // Each line count kills the child at a different point between flushes, purges and syncs.
    for lines in [1, 9, 500, 2000, 2600, 77] {
        let mut child = spawn_child(directory.path(), rotates);
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut committed = output
            .map_while(Result::ok)
            .filter_map(|line| line.strip_prefix("committed ").map(str::to_owned));
        let mut keep = |line: String| {
            let (index, name) = line.split_once(' ').unwrap();
            let before = said.insert(index.parse::<u64>().unwrap(), name.to_owned());
            assert_eq!(before, None);
        };
        committed.by_ref().take(lines).for_each(&mut keep);
        child.kill().unwrap();
        child.wait().unwrap();
        // Lines still in the pipe count too, except the last, which may be truncated.
        let mut left: Vec<_> = committed.collect();
        left.pop();
        left.into_iter().for_each(&mut keep);
    }
    let boot = 1;
    runtime().block_on(async {
        let cluster = open(directory.path(), boot).await;
        let size = cluster.read(|state| state.head().unwrap().size());
        assert!(said.last_key_value().unwrap().0 < &size);
        cluster.shutdown().await;
    });
    let records = records(directory.path());
    assert!(said.len() > 5000);
    for (index, name) in said {
        assert!(records[usize::try_from(index).unwrap()].contains(&name), "{index}: {name}");
    }
}

#[test]
fn a_node_that_was_shut_down_releases_its_directory_and_goes_on() {
    let _alone = no_child_begins();
    let directory = tempfile::tempdir().unwrap();
    runtime().block_on(async {
        for boot in 1..4 {
            let cluster = open(directory.path(), boot).await;
            let refused = Rocks::open(&paths(directory.path())).unwrap_err();
            assert!(matches!(refused, EngineError::InUse { .. }));
            // Each start except the first adds a record of the new leader.
            assert_eq!(record(&cluster, "x").await, 2 * boot - 1);
            let replayed = cluster.stats();
            assert_eq!(replayed.frames_compared, 0, "an orderly stop leaves nothing to replay");
            let status = cluster.status();
            assert_eq!((status.leader, status.leads), (Some(1), true));
            cluster.shutdown().await;
            let command = Command::Seal;
            assert_eq!(cluster.commit(&command).await, Err(CommitError::Stopping));
        }
    });
}

#[test]
fn a_truncated_audit_log_is_rejected_and_left_unchanged() {
    let _alone = no_child_begins();
    let directory = tempfile::tempdir().unwrap();
    let segment = paths(directory.path()).segments.join("00000000000000000000.tbs");
    runtime().block_on(async {
        let cluster = open(directory.path(), 1).await;
        for _ in 0..5 {
            record(&cluster, "x").await;
        }
        cluster.shutdown().await;
        let file = std::fs::File::options().write(true).open(&segment).unwrap();
        let length = file.metadata().unwrap().len();
        file.set_len(length - 1).unwrap();
        let engine = Rocks::open(&paths(directory.path())).unwrap();
        let refused = Cluster::start(options(2), engine).await.unwrap_err();
        assert!(matches!(refused, StartError::AuditLogBehind { audit_log: 5, state: 6 }));
        assert_eq!(file.metadata().unwrap().len(), length - 1);
    });
}
