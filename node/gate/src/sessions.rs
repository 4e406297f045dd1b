//! Node-local state of MCP sessions, beyond what their encrypted session IDs contain.

pub(crate) mod catalog;
pub(crate) mod merged;
pub(crate) mod pending;
pub(crate) mod resumable;
pub mod session;

use tokio_util::sync::CancellationToken;

use crate::sessions::catalog::Catalog;
use crate::sessions::merged::MergedSessions;
use crate::sessions::pending::{PENDING_REQUESTS_MAX, RecentRequests};
use crate::sessions::resumable::Owed;
use crate::sessions::session::SessionKey;

/// The node-local state of MCP sessions.
#[derive(Debug)]
pub struct Sessions {
    /// This node's ID, for sessions that are bound to one node.
    pub node: u32,
    /// Encrypts session IDs.
    pub(crate) key: SessionKey,
    /// Server requests that clients may respond to.
    pub(crate) asked: RecentRequests<()>,
    /// The cancellation tokens of calls that their clients may cancel.
    pub(crate) called_off: RecentRequests<CancellationToken>,
    /// Calls whose response a server may still deliver on another stream.
    pub(crate) owed: Owed,
    /// Sessions over all servers of a grant.
    pub(crate) merged: MergedSessions,
    /// The servers' lists, for those sessions and for clients without one.
    pub(crate) catalog: Catalog,
}

impl Sessions {
    pub fn new(node: u32, key: SessionKey) -> Self {
        Self {
            node,
            key,
            asked: RecentRequests::up_to(PENDING_REQUESTS_MAX),
            called_off: RecentRequests::up_to(PENDING_REQUESTS_MAX),
            owed: Owed::default(),
            merged: MergedSessions::default(),
            catalog: Catalog::default(),
        }
    }
}
