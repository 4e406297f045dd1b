//! Trust on first use for what a server's first tool list does not show: its instructions, its
//! skills, and the tools that it has for one user.

use super::variants::caller_digest;
use crate::command::{ListScope, ServerId};
use crate::rows::Grant;
use crate::{State, limits};

impl State {
    /// The scope of the tools that a server with personal credentials lists for this grant.
    #[must_use]
    pub fn personal_scope(&self, grant: &Grant) -> ListScope {
        ListScope::PersonalTools(caller_digest(&self.account_of(grant)))
    }

    /// Whether what a server lists in this scope now is trusted as its first list.
    #[must_use]
    pub fn is_first_list(&self, server: ServerId, scope: ListScope) -> bool {
        match self.access.first_lists.get(&(server, scope)) {
            Some(end) => self.now() < *end,
            None => self.access.first_lists.len() < limits::FIRST_LISTS,
        }
    }
}
