//! Ownership of the handles that servers issue: a task belongs to one grant, and no other grant may
//! fetch its result.

use alloc::vec::Vec;

use crate::audit::entry::Entry;
use crate::calls::tasks::TaskTables;
use crate::cluster::genesis::too_large;
use crate::command::{GrantId, Handle};
use crate::effects::{Bound, CommandResult, Rejection};
use crate::{State, limits};

impl TaskTables {
    /// Removes all handles of a grant.
    pub(crate) fn forget_handles(&mut self, entry: &mut Entry, grant: GrantId) {
        let all = (grant, Handle([0; 16]))..=(grant, Handle([0xff; 16]));
        for key in Vec::from_iter(self.handles.range(all).map(|(key, _)| *key)) {
            self.remove_handle(entry, key);
        }
    }

    /// Whether a server issued this handle to this grant. False once the handle is evicted.
    #[must_use]
    pub fn owns_handle(&self, grant: &GrantId, handle: &Handle) -> bool {
        self.handles.contains_key(&(*grant, *handle))
    }
}

impl State {
    /// Assigns handles to a grant. Writes no record: the outcome of the call that returned them has
    /// one.
    pub(crate) fn handles_put(
        &mut self,
        entry: &mut Entry,
        grant: GrantId,
        handles: Vec<Handle>,
    ) -> CommandResult {
        let bound = too_large("handles", handles.len(), limits::HANDLES_PUT);
        if let Err(rejection) = bound {
            return CommandResult::Rejected(rejection);
        }
        if !self.grants.contains(&grant) {
            return CommandResult::NotFound;
        }
        let mut changed = false;
        for handle in handles {
            let key = (grant, handle);
            // Continue from the newest remaining number. All evicted handles were older.
            let newest = self.tasks.handle_order.iter().next_back();
            let Some(order) = newest.map_or(Some(0), |(order, _)| order.checked_add(1)) else {
                return CommandResult::Rejected(Rejection::Sequence);
            };
            if self.tasks.handles.contains_key(&key) {
                continue;
            }
            self.tasks.insert_handle(entry, key, order);
            changed = true;
            if self.tasks.handles.len() > self.limit(Bound::Handles).max
                && let Some((_, oldest)) = self.tasks.handle_order.first_key_value()
            {
                self.tasks.remove_handle(entry, *oldest);
            }
        }
        let revision = 1;
        CommandResult::Put { revision, changed }
    }
}
