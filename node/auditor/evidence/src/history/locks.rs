//! The locks that were in place at a point of the audit log.

use std::collections::HashMap;

use super::{History, ObjectFields, ObjectKind};

/// A lock's selectors, from the narrowest to the widest, by their names in its records.
const SELECTORS: [&str; 4] = ["grant", "user_id", "tool", "server"];

/// What a lock's selectors are compared with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LockSubject<'a> {
    pub(crate) grant: &'a str,
    /// The grant's own fields, for its user and for the grant of which it is a part.
    pub(crate) fields: &'a ObjectFields,
    pub(crate) tool: Option<&'a str>,
}

/// Locks by the value of their narrowest selector, which is empty for a lock on all calls.
#[derive(Debug, Default)]
pub(crate) struct PlacedLocks<'h>(HashMap<&'h str, HashMap<&'h str, &'h ObjectFields>>);

fn key(lock: &ObjectFields) -> &str {
    SELECTORS.into_iter().find_map(|name| lock.get(name)).unwrap_or_default()
}

impl<'h> PlacedLocks<'h> {
    /// The locks just before the record with this index. A partial export has none, because it
    /// may lack their removal.
    pub(crate) fn before(history: &'h History, index: u64) -> Self {
        let mut locks = Self::default();
        for id in history.objects.get(&ObjectKind::Lock).into_iter().flat_map(|all| all.keys()) {
            locks.insert(history, id, index);
        }
        locks
    }

    /// Follows the record at `index`, which changed the lock with this ID.
    pub(crate) fn update(&mut self, history: &'h History, id: &str, index: u64) {
        let known = history.objects.get(&ObjectKind::Lock);
        let Some((id, _)) = known.and_then(|all| all.get_key_value(id)) else {
            return;
        };
        if let Some(old) = history.state(ObjectKind::Lock, id, index).0.fields()
            && let Some(same_key) = self.0.get_mut(key(old))
        {
            same_key.remove(&**id);
        }
        self.insert(history, id, index + 1);
    }

    fn insert(&mut self, history: &'h History, id: &'h str, index: u64) {
        let lock = history.state(ObjectKind::Lock, id, index).0.fields();
        if let Some(lock) = lock
            && !history.is_partial
        {
            self.0.entry(key(lock)).or_default().insert(id, lock);
        }
    }

    /// The ID and fields of each lock that has not expired at `t`.
    pub(crate) fn active(&self, t: u64) -> impl Iterator<Item = (&'h str, &'h ObjectFields)> {
        let all = self.0.values().flatten().map(|(id, lock)| (*id, *lock));
        all.filter(move |(_, lock)| is_active(lock, t))
    }

    /// Whether a lock stops the grant's calls of at least one tool by name at `t`.
    pub(crate) fn stops_a_tool(&self, call: LockSubject<'_>, t: u64) -> bool {
        let mut tools = self.active(t).filter_map(|(_, lock)| lock.get("tool"));
        tools.any(|tool| {
            let tool = Some(tool);
            self.stopping(LockSubject { tool, ..call }, t).is_some()
        })
    }

    /// The lowest ID of the locks that stop a call at `t`.
    pub(crate) fn stopping(&self, call: LockSubject<'_>, t: u64) -> Option<&'h str> {
        if self.0.is_empty() {
            return None;
        }
        let [parent, user, server] = ["parent", "owner_id", "server"].map(|it| call.fields.get(it));
        let keys = [Some(""), Some(call.grant), parent, user, call.tool, server];
        let locks = keys.into_iter().flatten().filter_map(|key| self.0.get(key)).flatten();
        let matching = locks.filter(|(_, lock)| {
            let [of_grant, of_user, of_tool, of_server] = SELECTORS.map(|name| lock.get(name));
            [None, Some(call.grant), parent].contains(&of_grant)
                && [None, user].contains(&of_user)
                && [None, call.tool].contains(&of_tool)
                && [None, server].contains(&of_server)
                && is_active(lock, t)
        });
        matching.map(|(id, _)| *id).min()
    }
}

fn is_active(lock: &ObjectFields, t: u64) -> bool {
    lock.time("expires").is_ok_and(|end| end.is_none_or(|end| t < end))
}
