//! Applies locks to what admission does not see: unrecorded requests, streams, calls in flight and
//! stdio processes. The state machine decides on new calls.

use smol_str::SmolStr;

use tollbook_raft::Replica;
use tollbook_state::command::{GrantId, ServerId};

use crate::call::Call;
use crate::grants::Grant;

/// Whether a lock matches or the grant's owner is suspended, by this node's state. Without a grant,
/// only locks on everything or on the whole server match.
pub(crate) fn is_locked(
    replica: &Replica,
    server: ServerId,
    grant: Option<&GrantId>,
    tool: Option<&str>,
) -> bool {
    replica.read(|state| {
        let lock = || state.lock_on(server, grant, tool, replica.now().max(state.now()));
        (state.locks.any() && lock().is_some())
            || grant.is_some_and(|grant| state.is_grant_suspended(grant))
    })
}

impl Grant {
    pub(crate) fn has_locked_call(&self, replica: &Replica, calls: &[&Call]) -> bool {
        self.settings(replica).may_be_locked
            && replica.read(|state| state.locks.any())
            && calls
                .iter()
                .any(|call| self.is_locked(replica, self.locked_tool(replica, call).as_deref()))
    }

    /// The tool whose lock stops a request: the one that it calls, or that started its task.
    /// A locked tool's task can still be cancelled.
    pub(crate) fn locked_tool(&self, replica: &Replica, call: &Call) -> Option<SmolStr> {
        call.tool().map(|tool| SmolStr::new(tool.name)).or_else(|| {
            let task = call.task()?;
            if call.method() == "tasks/cancel" {
                return None;
            }
            replica.read(|state| state.tasks.tool_of(self.id, task).map(SmolStr::new))
        })
    }

    /// Whether this grant or its user is stopped, and not only its server.
    pub(crate) fn is_caller_locked(&self, replica: &Replica) -> bool {
        replica.read(|state| {
            state.is_grant_suspended(&self.id)
                || state.is_caller_locked(self.server, &self.id, replica.now().max(state.now()))
        })
    }

    /// Whether a lock stops this grant's requests, or its calls of `tool`.
    pub(crate) fn is_locked(&self, replica: &Replica, tool: Option<&str>) -> bool {
        if !self.settings(replica).may_be_locked {
            return false;
        }
        // The gateway's own requests borrow the ID of a grant for its OAuth token.
        is_locked(replica, self.server, (!self.is_own()).then_some(&self.id), tool)
    }
}
