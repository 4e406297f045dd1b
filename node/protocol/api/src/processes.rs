//! The processes of stdio servers, and the event streams of HTTP+SSE servers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Whether a server's process or session remembers anything from one call to the next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum StdioState {
    /// As `stateful`, unless the library knows that a new server is stateless.
    #[default]
    Unknown,
    /// Any process or session will do, so the loss of one refuses no call.
    Stateless,
    /// If a process or session that has served a tool call is lost, the next one is refused once.
    Stateful,
}

impl StdioState {
    pub const fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown)
    }
}

/// The last unexpected end of a server's process on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerExit {
    /// The node's ID.
    pub node: u32,
    /// When it ended.
    pub time: String,
    /// What happened, such as `exited with code 1`.
    pub reason: String,
    /// The ID of the grant that it ran for; null if it ran for the gateway itself.
    pub grant: Option<String>,
    /// The IDs of up to eight calls that it had not responded to.
    pub calls: Vec<String>,
    /// Whether it had received a call, whose arguments its stderr may repeat.
    pub after_call: bool,
    /// The last 8 KiB of its stderr, without credentials; null if it is withheld.
    pub stderr: Option<String>,
}

/// The last exit of a server on each node that has seen one since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerExits {
    /// Newest first.
    pub exits: Vec<ServerExit>,
    /// The nodes that did not respond, whose exits are unknown.
    pub silent_nodes: Vec<u64>,
}

/// The result of restarting a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerRestart {
    /// The server's name.
    pub name: String,
    /// The number of processes that were ended.
    pub ended: usize,
    /// The nodes that did not respond, whose processes may still run.
    pub silent_nodes: Vec<u64>,
}
