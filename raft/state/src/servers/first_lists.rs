//! Trust on first use for what a server's first tool list does not show: its instructions, its
//! skills, and the tools that it has for one user.

use alloc::vec::Vec;

use super::variants::caller_digest;
use crate::audit::entry::Entry;
use crate::command::{AccessRecord, ListScope, Micros, ServerId};
use crate::rows::{Grant, ReachRow};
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

    /// Ends the first list of a scope at `end` at the latest.
    pub(super) fn limit_first_list(
        &mut self,
        entry: &mut Entry,
        server: ServerId,
        scope: ListScope,
        end: Micros,
    ) {
        let stored = self.access.first_lists.get(&(server, scope));
        let end = stored.map_or(end, |stored| end.min(*stored));
        entry.touch(self.access.insert(AccessRecord::FirstList(server, scope, end)));
    }

    pub(super) fn forget_first_lists(&mut self, entry: &mut Entry, server: ServerId) {
        let all = (server, ListScope::Instructions)..=(server, ListScope::PersonalTools(u64::MAX));
        let scopes = Vec::from_iter(self.access.first_lists.range(all).map(|(key, _)| key.1));
        for scope in scopes {
            self.access.remove(entry, ReachRow::FirstList(server, scope));
        }
    }
}
