//! Which process or session of a server has served a caller's tool calls.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use super::GrantId;

/// A caller of one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CallerKey {
    pub grant: GrantId,
    /// A hash of the client's session or, for a client without one, of the node.
    pub caller: [u8; 16],
}

/// Where the state is that a caller's tool calls may have left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateHolder {
    /// A hash of the server's session. For a process, it also differs with each start of a node.
    pub id: [u8; 16],
    /// The encrypted ID of an HTTP server's session, with which any node can continue it.
    pub sealed_session: Option<String>,
}
