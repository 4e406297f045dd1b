//! Checks that the tasks and input rounds that a call names belong to its grant.

use tollbook_state::command::Handle;

use super::policies::{BatchDecision, Policies};
use crate::answer::refusal::Refusal;
use crate::call::Call;
use crate::grants::Grant;

impl Policies {
    /// Rejects handles that were not issued to this grant. Servers cannot check this, because they
    /// see the gateway as one client. Always rejects `tasks/list`, which would list every grant's
    /// tasks.
    pub(super) async fn check_handle_ownership(
        &self,
        grant: &Grant,
        calls: &[&Call],
        decided: &BatchDecision,
    ) -> Result<(), Refusal> {
        // Let a denial be recorded as a denial.
        if !decided.allows_all() {
            return Ok(());
        }
        if calls.iter().any(|call| call.method() == "tasks/list") {
            return Err(Refusal::NotHanded);
        }
        let handles: Vec<Handle> = calls.iter().flat_map(|call| call.handles()).collect();
        let all_theirs = || {
            self.keys.replica.read(|state| {
                let is_theirs = |handle| state.tasks.owns_handle(&grant.id, handle);
                handles.iter().all(is_theirs)
            })
        };
        if handles.is_empty() || all_theirs() {
            return Ok(());
        }
        // Another node may have recorded the handle a moment ago.
        if self.keys.replica.catch_up().await.is_err() {
            return Err(Refusal::NoQuorum);
        }
        if all_theirs() { Ok(()) } else { Err(Refusal::NotHanded) }
    }
}
