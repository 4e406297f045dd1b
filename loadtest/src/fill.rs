//! Generates a large audit log for a stopped node, using its state machine and storage directly.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use uuid::Uuid;

use tollbook_control::dir::Dir;
use tollbook_raft::{Cluster, ClusterOptions};
use tollbook_state::command::{
    CallId, Cause, Command, Decision, Element, Intent, MAX_CLUSTER_VERSION, Micros, Outcome, Status,
};
use tollbook_state::{CommandResult, Grant, State};
use tollbook_storage::{Paths, Rocks};

use crate::cluster::now_us;
use crate::processes::HarnessError;

/// Calls that are proposed together. The first of them is denied.
const TURN: usize = 200;

/// Adds made-up calls of one grant to the book of a single node; for tests only
#[derive(Args)]
pub(crate) struct Fill {
    /// The node's directory
    #[arg(long, value_name = "D")]
    dir: PathBuf,
    /// The grant's name
    #[arg(long)]
    grant: String,
    /// How many records the book is to have
    #[arg(long)]
    records: u64,
}

pub(crate) fn run(asked: &Fill) -> Result<(), HarnessError> {
    let dir = Dir::open(&asked.dir).map_err(HarnessError::of)?;
    let config = dir.config().map_err(HarnessError::of)?;
    let mut options = ClusterOptions::new(config.node.id, now_us(), Arc::new(|| Micros(now_us())));
    (options.cluster, options.start) =
        (config.cluster.origin, dir.next_start().map_err(HarnessError::of)?);
    let start = Command::NodeStart {
        software: "loadtest fill".into(),
        start: options.start,
        speaks: MAX_CLUSTER_VERSION,
    };
    let engine = Rocks::open(&Paths { database: dir.db(), segments: dir.log().join("seg") })
        .map_err(HarnessError::of)?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let cluster = Cluster::start(options, engine).await.map_err(HarnessError::of)?;
        let mut commands = vec![start];
        while !commands.is_empty() {
            let commits: Vec<_> = commands.iter().map(|command| cluster.commit(command)).collect();
            for commit in commits {
                if let result @ (CommandResult::Stale
                | CommandResult::Rejected(_)
                | CommandResult::Unauthorised(_)) = commit.await.map_err(HarnessError::of)?
                {
                    return Err(HarnessError::new(format!("a call was not recorded: {result:?}")));
                }
            }
            commands = cluster.read(|state| turn(state, asked)).ok_or_else(|| {
                HarnessError::of("the grant is unknown, or its server has no tools")
            })?;
        }
        cluster.shutdown().await;
        Ok(())
    })
}

fn turn(state: &State, asked: &Fill) -> Option<Vec<Command>> {
    let grant = state.grants.by_label(&asked.grant)?;
    let mut commands = Vec::new();
    if state.head()?.size() >= asked.records {
        return Some(commands);
    }
    let tool = &state.tools.of_server(grant.server).find(|tool| tool.offered.is_none())?.name;
    commands.push(intent(state, grant, tool, Decision::Deny(Cause::Default))?.1);
    for _ in 1..TURN {
        let (call, intent) = intent(state, grant, tool, Decision::Allow { charges: Vec::new() })?;
        commands.extend([
            intent,
            Command::Outcome(Outcome {
                call,
                status: Status::Ok,
                never_reached: false,
                bytes: 100,
                duration_us: 5_000,
                result_commitment: None,
            }),
        ]);
    }
    Some(commands)
}

fn intent(
    state: &State,
    grant: &Grant,
    tool: &str,
    decision: Decision,
) -> Option<(CallId, Command)> {
    let call = CallId(Uuid::now_v7().into_bytes());
    let element = Element {
        call,
        method: "tools/call".into(),
        tool: Some(tool.into()),
        tool_definition: state.pin(grant.server, tool).1.map(|accepted| accepted.hash),
        decision,
        argument_keys: Vec::new(),
        argument_keys_more: 0,
        commitments: Vec::new(),
        traceparent: None,
        rpc_id: None,
    };
    let intent = Intent {
        grant: grant.id,
        server: grant.server,
        grant_revision: grant.revision,
        server_revision: state.servers.get(&grant.server)?.revision,
        policy: Some(state.policies.get(grant.policy.as_ref()?)?.digest),
        client: "loadtest fill".into(),
        session: None,
        elements: vec![element],
    };
    Some((call, Command::Intent(intent)))
}
