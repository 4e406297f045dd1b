//! `tollbook recover`: turns one surviving node into a cluster after permanent loss of quorum.

use std::io;
use std::path::PathBuf;

use clap::Args;

use tollbook_base::times::time;
use tollbook_control::dir::Dir;
use tollbook_daemon::node::NodeError;
use tollbook_daemon::offline::local_store::{OfflineCluster, storage};
use tollbook_raft::{StartError, Survivor};
use tollbook_state::CommandResult;
use tollbook_state::command::Command;
use tollbook_state::limits::NAME_BYTES;

use super::run::{failure, of_node, runtime};
use super::{Exit, Failure, lock, note, out, warn};

/// Recover a cluster from one surviving node after permanent loss of quorum
///
/// Stop the node first. All other nodes are removed, and data that only they had is lost. Make sure
/// that none of them still runs: it would form a second cluster with the same keys. You confirm by
/// typing the cluster's log ID. The recovery is recorded in the audit log.
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  \
    tollbook recover --from-survivor --locked --dir /var/lib/tollbook --reason 'fire in hall 1'")]
pub(super) struct Recover {
    /// Confirm that the other nodes are lost
    #[arg(long, required = true)]
    from_survivor: bool,
    /// Data directory of the surviving node
    #[arg(long, value_name = "DIR", env = "TOLLBOOK_DIR")]
    dir: PathBuf,
    /// Reason to record in the audit log: one line of at most 128 bytes
    #[arg(long, value_name = "TEXT", default_value = "the other nodes are lost")]
    reason: String,
    /// Lock all calls until an administrator has checked the node and removes the lock
    #[arg(long)]
    locked: bool,
}

pub(super) fn run(recover: &Recover) -> Result<Exit, Failure> {
    let reason = &recover.reason;
    if reason.is_empty() || reason.len() > NAME_BYTES || reason.chars().any(char::is_control) {
        return Err(Failure::Argument {
            name: "--reason",
            found: reason.clone(),
            wanted: "one line of at most 128 bytes",
        });
    }
    if let Some(warning) = Dir::at(&recover.dir).remove_group_access() {
        warn(&warning);
    }
    let dir = Dir::open(&recover.dir)?;
    let config = dir.config()?;
    let (engine, lock) = storage(&dir).map_err(of_node)?;
    let survivor = Survivor::of(&engine, config.node.id).map_err(of_start)?;
    let origin = &config.cluster.origin;
    note(&format!("log ID    {origin}"));
    // A new node may not have saved its state yet; all its data is then in the Raft log.
    note(&match survivor.records {
        0 => "resumes   from its Raft log".to_owned(),
        records => format!(
            "resumes   from {records} records (newest: {}) and any later entries in its Raft log",
            time(survivor.last)
        ),
    });
    for (node, name) in &survivor.others {
        note(&format!("removed   node {node} ({name})"));
    }
    note("to continue with this node alone, type the log ID shown above:");
    let mut typed = String::new();
    let read = io::stdin().read_line(&mut typed);
    read.map_err(|error| failure("TB-RECOVER", Exit::Failed, error))?;
    if typed.trim() != origin {
        return Err(Failure::Argument {
            name: "the confirmation",
            found: typed.trim().to_owned(),
            wanted: "the log ID shown above; nothing was changed",
        });
    }
    survivor.go_on(&engine).map_err(of_start)?;
    // A crash from here on leaves a lone node without a record of why; run `recover` again.
    let record = Command::Recover { actor: "recover".to_owned(), reason: reason.clone() };
    let recorded = runtime()?.block_on(async {
        let alone = OfflineCluster::start(&dir, &config, (engine, lock), warn).await?;
        let mut recorded = alone.commit(&[record]).await;
        if recover.locked && recorded.is_ok() {
            recorded = alone.lock_all("recover", reason).await.and(recorded);
        }
        alone.close().await;
        recorded
    });
    match recorded.map_err(of_node)?.as_slice() {
        [CommandResult::Recorded { .. }] => {}
        other => {
            let reason = format!("{other:?}");
            return Err(of_node(NodeError::Begin { reason }));
        }
    }
    let shown = recover.dir.display();
    out::line(&format!("node {} is now the cluster's only node", config.node.id))?;
    note(&format!(
        "start it with `tollbook serve --dir {shown}`, join new nodes, and give your auditor the \
         new trust.policy"
    ));
    lock::advise_after_recovery(recover.locked);
    Ok(Exit::Done)
}

fn of_start(error: StartError) -> Failure {
    of_node(NodeError::Start(error))
}
