//! Checkpoint signing: a single node signs with both the log key and its own node key.

use std::path::Path;
use std::sync::Arc;

use tollbook_audit::dir::{VerifyOptions, verify};
use tollbook_audit::note::Note;
use tollbook_audit::trust::{Trust, cluster_text};
use tollbook_base::clock::Clock;
use tollbook_control::config::Config;
use tollbook_control::dir::{Dir, DirError};
use tollbook_daemon::node::{NodeError, ServingNode, StartOptions};
use tollbook_raft::{Cluster, ClusterOptions};
use tollbook_state::command::{Command, Genesis};
use tollbook_storage::{Paths, Rocks};

use super::audit_log::records;

fn made(home: &Path) -> (Dir, Config) {
    let text = "[node]\nid = 1\n[cluster]\norigin = \"local/tollbook/x\"\n\
                [listen]\ndata = \"127.0.0.1:0\"\nadmin = \"127.0.0.1:0\"\n\
                peer = \"127.0.0.1:0\"\n";
    let config = Config::read("tollbook.toml", text, |_| None).unwrap();
    (Dir::init(&home.join("node"), &config).unwrap(), config)
}

async fn lived(dir: &Dir, config: &Config) -> Result<(), NodeError> {
    let running = ServingNode::start(dir.clone(), config.clone(), StartOptions::default()).await?;
    running.stop().await;
    Ok(())
}

/// Checks that the latest checkpoint covers the whole audit log, and satisfies two trust policies:
/// the node's own, which needs the log's signature, and one that also needs the node's.
fn check_signed(dir: &Dir) {
    let text = std::fs::read(dir.log().join("checkpoint")).unwrap();
    let note = Note::parse(&text).unwrap();
    let (log, node) = (dir.log_key().unwrap(), dir.node_key().unwrap());
    let voters = [("n1".to_owned(), node.verifier())];
    let both = cluster_text(&[log.verifier()], &voters, 1).unwrap();
    let own = std::fs::read(dir.trust_policy()).unwrap();
    for text in [both.as_bytes(), &own] {
        let trust = Trust::parse(text).unwrap();
        assert_eq!(trust.is_quorate(&note), Ok(true));
        let size = trust.open(&note).unwrap().size;
        let all = records(dir.root());
        assert_eq!(u64::try_from(all.len()).unwrap(), size);
    }
    let report = verify(dir.root(), &VerifyOptions::default());
    assert_eq!(report.verdict.name(), "valid");
    assert!(report.single_signer);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_nodes_checkpoints_carry_both_its_signatures() {
    let home = tempfile::tempdir().unwrap();
    let (dir, config) = made(home.path());
    let trusted = std::fs::read(dir.trust_policy()).unwrap();
    lived(&dir, &config).await.unwrap();
    check_signed(&dir);
    // A trust file that was handed out before the first start is still valid.
    assert_eq!(std::fs::read(dir.trust_policy()).unwrap(), trusted);
    let genesis = records(dir.root()).swap_remove(0).to_string();
    let key = dir.node_key().unwrap().verifier().to_string();
    assert!(genesis.contains(&key), "{genesis}");
    // A lost checkpoint is recreated.
    std::fs::remove_file(dir.log().join("checkpoint")).unwrap();
    lived(&dir, &config).await.unwrap();
    check_signed(&dir);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_diverged_does_not_start() {
    let home = tempfile::tempdir().unwrap();
    let (dir, config) = made(home.path());
    lived(&dir, &config).await.unwrap();
    dir.store_divergence(&tollbook_raft::Divergence {
        size: 2,
        own: [1; 32],
        other: [2; 32],
        node: 2,
        note: None,
    })
    .unwrap();
    let error = lived(&dir, &config).await.unwrap_err();
    assert!(matches!(error, NodeError::Dir(DirError::Diverged { .. })), "{error}");
}

/// Uses a data directory from before nodes cosigned, with no node key in its files or in the
/// membership.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_from_an_earlier_version_learns_the_nodes_key() {
    let home = tempfile::tempdir().unwrap();
    let (dir, config) = made(home.path());
    std::fs::remove_file(dir.root().join("keys/node.key")).unwrap();
    let log_key = dir.log_key().unwrap().verifier();
    for name in ["ca.pem", "peer.pem"] {
        std::fs::remove_file(dir.root().join("keys").join(name)).unwrap();
    }
    let paths = Paths { database: dir.db(), segments: dir.log().join("seg") };
    let clock = Arc::new(|| Clock::default().wall());
    let mut options = ClusterOptions::new(1, 7, clock);
    options.cluster.clone_from(&config.cluster.origin);
    let engine = Rocks::open(&paths).unwrap();
    let cluster = Cluster::start(options, engine).await.unwrap();
    let genesis = Genesis {
        origin: config.cluster.origin.clone(),
        log_key: log_key.to_string(),
        members: vec![(1, log_key.to_string())],
        software: "earlier".to_owned(),
        prior: None,
    };
    cluster.commit(&Command::Genesis(genesis)).await.unwrap();
    cluster.shutdown().await;
    drop(cluster);

    let running = ServingNode::start(dir.clone(), config.clone(), StartOptions::default()).await;
    let running = running.unwrap();
    let key = dir.node_key().unwrap().verifier().to_string();
    let told = || running.node.cluster.status().members[&1].peer.verifier_key == key;
    let mut applied = running.node.cluster.applied();
    while !told() {
        applied.changed().await.unwrap();
    }
    assert!(running.node.cluster.status().members[&1].voter);
    running.stop().await;
    check_signed(&dir);
    lived(&dir, &config).await.unwrap();
    check_signed(&dir);
}
