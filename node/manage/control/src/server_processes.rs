//! Reaches a server's processes on every node, to read their last exits or to end them.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use tollbook_api::ServerExit;
use tollbook_base::times;
use tollbook_gate::gateway::Gateway;
use tollbook_raft::PeerRequestHandler;
use tollbook_state::command::ServerId;

use crate::cluster::rpc::marked;

/// The first byte of these messages between nodes.
pub const ASK: u8 = 9;
const PROCESSES_ANSWERED_WITHIN: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProcessRequest {
    LastExit(ServerId),
    Restart(ServerId),
}

/// One node's response.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ProcessResponse {
    /// With its stderr, whoever has asked.
    pub exit: Option<ServerExit>,
    /// The number of processes and streams that were ended.
    pub ended: usize,
}

#[derive(Debug)]
pub struct ProcessResponses {
    pub responses: Vec<ProcessResponse>,
    /// The nodes that are unreachable.
    pub silent_nodes: Vec<u64>,
}

/// Handles the other nodes' requests.
pub fn hook(gateway: Arc<Gateway>) -> PeerRequestHandler {
    Arc::new(move |_from, message| {
        let request = serde_json::from_slice(&message);
        let response = request.and_then(|request| serde_json::to_vec(&handle(&gateway, request)));
        Box::pin(ready(response.unwrap_or_default().into()))
    })
}

/// Sends a request to all nodes, including this one.
pub async fn ask_all(gateway: &Gateway, request: ProcessRequest) -> ProcessResponses {
    let mut all =
        ProcessResponses { responses: vec![handle(gateway, request)], silent_nodes: Vec::new() };
    let message = marked(ASK, &serde_json::to_vec(&request).unwrap_or_default());
    let others = gateway.members.others();
    let mut asked = Vec::new();
    for node in &others {
        asked.push(gateway.members.ask(*node, message.clone(), PROCESSES_ANSWERED_WITHIN));
    }
    for (node, response) in others.into_iter().zip(join_all(asked).await) {
        match serde_json::from_slice(&response.unwrap_or_default()) {
            Ok(response) => all.responses.push(response),
            Err(_empty) => all.silent_nodes.push(node),
        }
    }
    all
}

fn handle(gateway: &Gateway, request: ProcessRequest) -> ProcessResponse {
    match request {
        ProcessRequest::Restart(server) => {
            ProcessResponse { exit: None, ended: gateway.restart_server(server) }
        }
        ProcessRequest::LastExit(server) => {
            let exit = gateway.servers.last_exit(server).map(|exit| ServerExit {
                node: gateway.sessions.node,
                time: times::time(exit.time),
                reason: exit.reason,
                grant: exit.owner.grant_text(),
                calls: exit.calls.iter().map(|call| Uuid::from_bytes(call.0).to_string()).collect(),
                after_call: exit.has_seen_arguments,
                stderr: Some(exit.stderr),
            });
            ProcessResponse { exit, ended: 0 }
        }
    }
}
