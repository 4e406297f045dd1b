//! `tollbook recover`.

use std::io;
use std::path::PathBuf;

use clap::Args;

use tollbook_control::dir::Dir;
use tollbook_control::node::NodeError;
use tollbook_control::offline::local_store::{Alone, storage};
use tollbook_control::times::time;
use tollbook_raft::{StartError, Survivor};
use tollbook_state::CommandResult;
use tollbook_state::command::Command;
use tollbook_state::limits::NAME_BYTES;

use super::run::{failure, of_node, runtime};
use super::{Exit, Failure, note, out, warn};

/// Go on with one node, when a majority of the cluster is lost for good. The node must be stopped.
///
/// The others are removed, and their ids never given again. What only they had is lost; one that
/// was thought lost and still runs would be a second cluster with the same keys, so make sure. It
/// is recorded, and done when the cluster's name is typed.
#[derive(Args, Debug)]
#[command(
    after_help = "Example:\n  tollbook recover --from-survivor --dir gate-2 --reason 'fire in \
                  hall 1'\n  tollbook serve --dir gate-2"
)]
pub(super) struct Recover {
    /// Says that the others are lost
    #[arg(long, required = true)]
    from_survivor: bool,
    /// Directory of the node to go on with
    #[arg(long, value_name = "D", env = "TOLLBOOK_DIR")]
    dir: PathBuf,
    /// For the book: what happened, in a line
    #[arg(long, value_name = "TEXT", default_value = "the other nodes are lost")]
    reason: String,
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
    let dir = Dir::open(&recover.dir)?;
    let config = dir.config()?;
    let (engine, lock) = storage(&dir).map_err(of_node)?;
    let survivor = Survivor::of(&engine, config.node.id).map_err(of_start)?;
    let origin = &config.cluster.origin;
    note(&format!("cluster   {origin}"));
    // A young node has not written its state down yet: all that it knows is in the log.
    note(&match survivor.records {
        0 => "goes on   from what its log holds".to_owned(),
        records => format!(
            "goes on   from {records} records, the newest of {}, and what the log holds beyond",
            time(survivor.last)
        ),
    });
    for (node, name) in &survivor.others {
        note(&format!("removed   node {node} ({name})"));
    }
    note("type the cluster's name to go on with this node alone:");
    let mut typed = String::new();
    let read = io::stdin().read_line(&mut typed);
    read.map_err(|error| failure("TB-RECOVER", Exit::Failed, error))?;
    if typed.trim() != origin {
        return Err(Failure::Argument {
            name: "the cluster's name",
            found: typed.trim().to_owned(),
            wanted: "the name above, to say that it is meant; nothing was changed",
        });
    }
    survivor.go_on(&engine).map_err(of_start)?;
    // A crash from here on leaves a node that is alone and has no record of why: do it again.
    let record = Command::Recover {
        actor: "recover".to_owned(),
        reason: reason.clone(),
    };
    let recorded = runtime()?.block_on(async {
        let alone = Alone::start(&dir, &config, (engine, lock), warn).await?;
        let recorded = alone.commit(&[record]).await;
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
    out::line(&format!("node {} is the cluster", config.node.id))?;
    note(&format!(
        "start it with `tollbook serve --dir {shown}`, let others join, and give the auditor its \
         new trust.policy"
    ));
    Ok(Exit::Done)
}

fn of_start(error: StartError) -> Failure {
    of_node(NodeError::Start(error))
}
