//! Ownership of the handles that servers issue: a task belongs to one grant, and no other grant may
//! fetch its result.

use alloc::vec::Vec;

use crate::audit::entry::Entry;
use crate::cluster::genesis::too_large;
use crate::command::{GrantId, Handle};
use crate::effects::{Bound, CommandResult, Rejection};
use crate::rows::Row;
use crate::{State, limits};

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
        if !self.grants.contains_key(&grant) {
            return CommandResult::NotFound;
        }
        let mut changed = false;
        for handle in handles {
            let key = (grant, handle);
            // Continue from the newest remaining number. All evicted handles were older.
            let newest = self.handle_order.iter().next_back();
            let Some(order) = newest.map_or(Some(0), |(order, _)| order.checked_add(1)) else {
                return CommandResult::Rejected(Rejection::Sequence);
            };
            if self.handles.contains_key(&key) {
                continue;
            }
            self.handles.insert(key, order);
            self.handle_order.insert(order, key);
            entry.touch(Row::Handle(grant, handle));
            changed = true;
            if self.handles.len() > self.limit(Bound::Handles).max
                && let Some((_, (grant, handle))) = self.handle_order.pop_first()
            {
                self.handles.remove(&(grant, handle));
                self.forget_task(entry, grant, handle);
                entry.touch(Row::Handle(grant, handle));
            }
        }
        let revision = 1;
        CommandResult::Put { revision, changed }
    }

    /// Removes all handles of a grant.
    pub(crate) fn forget_handles(&mut self, entry: &mut Entry, grant: GrantId) {
        let all = (grant, Handle([0; 16]))..=(grant, Handle([0xff; 16]));
        let handles = self.handles.range(all);
        let handles: Vec<_> = handles.map(|((_, handle), order)| (*handle, *order)).collect();
        for (handle, order) in handles {
            self.handles.remove(&(grant, handle));
            self.forget_task(entry, grant, handle);
            self.handle_order.remove(&order);
            entry.touch(Row::Handle(grant, handle));
        }
    }

    /// Whether a server issued this handle to this grant. False once the handle is evicted.
    #[must_use]
    pub fn owns_handle(&self, grant: &GrantId, handle: &Handle) -> bool {
        self.handles.contains_key(&(*grant, *handle))
    }
}
