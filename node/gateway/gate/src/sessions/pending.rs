//! Tracks pending responses: from a client to a server request that the policy allowed, and from a
//! server to a call whose stream was interrupted. A response is forwarded only if it matches one.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use tollbook_state::command::GrantId;

use crate::session_id::Session;

/// The most server requests that can wait for a client's response. Here and in the other tables,
/// the oldest entry is evicted first, and its response is then no longer forwarded.
pub(crate) const PENDING_REQUESTS_MAX: usize = 4_096;

/// A bounded table of pending requests, each with a value of type `T`.
#[derive(Debug)]
pub(crate) struct RecentRequests<T> {
    open: Mutex<OpenQuestions<T>>,
    max: usize,
}

#[derive(Debug)]
struct OpenQuestions<T> {
    next: u64,
    by_age: BTreeMap<u64, RequestKey>,
    known: BTreeMap<RequestKey, (u64, T)>,
}

/// The key that matches a response to its request. It includes the grant, because servers choose
/// session IDs, and a faulty server may give all clients the same one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestKey {
    pub(crate) grant: GrantId,
    /// [`Session::hash`].
    pub(crate) session: [u8; 16],
    /// A normalized JSON-RPC ID, or an event ID.
    pub(crate) id: Vec<u8>,
}

impl RequestKey {
    /// The key for an ID in a grant's session.
    pub(crate) fn new(grant: GrantId, session: &Session, id: impl Into<Vec<u8>>) -> Self {
        Self { grant, session: session.hash(), id: id.into() }
    }
}

impl<T> RecentRequests<T> {
    /// Creates a table that holds at most `max` entries.
    pub(crate) fn up_to(max: usize) -> Self {
        let open = OpenQuestions { next: 0, by_age: BTreeMap::new(), known: BTreeMap::new() };
        Self { open: Mutex::new(open), max }
    }

    /// Inserts a request, and evicts the oldest if the table is full.
    pub(crate) fn put(&self, key: RequestKey, known: T) {
        self.insert(&mut self.open.lock(), key, known);
    }

    fn insert(&self, open: &mut OpenQuestions<T>, key: RequestKey, known: T) {
        let age = open.next;
        open.next = age.wrapping_add(1);
        if let Some((before, _)) = open.known.insert(key.clone(), (age, known)) {
            open.by_age.remove(&before);
        }
        open.by_age.insert(age, key);
        if open.by_age.len() > self.max
            && let Some((_, oldest)) = open.by_age.pop_first()
        {
            open.known.remove(&oldest);
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.open.lock().by_age.len() >= self.max
    }

    /// Removes a request and returns its value.
    pub(crate) fn take(&self, key: &RequestKey) -> Option<T> {
        let mut open = self.open.lock();
        let (age, known) = open.known.remove(key)?;
        open.by_age.remove(&age);
        Some(known)
    }
}

impl<T: Clone> RecentRequests<T> {
    /// Returns a key's value, or a new default one, and makes it the newest entry.
    pub(crate) fn renew(&self, key: RequestKey) -> T
    where
        T: Default,
    {
        let mut open = self.open.lock();
        let OpenQuestions { next, by_age, known } = &mut *open;
        if let Some((age, value)) = known.get_mut(&key) {
            by_age.remove(&std::mem::replace(age, *next));
            by_age.insert(*next, key);
            *next = next.wrapping_add(1);
            return value.clone();
        }
        let value = T::default();
        self.insert(&mut open, key, value.clone());
        value
    }

    /// Returns a request's value without removing it.
    pub(crate) fn find(&self, key: &RequestKey) -> Option<T> {
        let open = self.open.lock();
        open.known.get(key).map(|(_, known)| known.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(id: &str) -> RequestKey {
        RequestKey { grant: GrantId(*b"abcdefghijkl"), session: [7; 16], id: id.into() }
    }

    #[test]
    fn a_renewed_request_keeps_its_value_and_is_evicted_last() {
        let held = RecentRequests::up_to(2);
        held.put(key("a"), 1);
        held.put(key("b"), 2);
        assert_eq!((held.renew(key("a")), held.renew(key("c"))), (1, 0));
        assert_eq!((held.find(&key("a")), held.find(&key("b"))), (Some(1), None));
    }

    #[test]
    fn the_oldest_request_is_evicted_first_and_each_is_taken_once() {
        let asked = RecentRequests::up_to(2);
        for id in ["a", "b", "a", "c"] {
            asked.put(key(id), id);
        }
        assert_eq!(asked.take(&key("b")), None, "older than the second `a`");
        assert_eq!(asked.find(&key("a")), Some("a"));
        let other = RequestKey { session: [8; 16], ..key("a") };
        assert_eq!(asked.take(&other), None);
        assert_eq!((asked.take(&key("a")), asked.take(&key("a"))), (Some("a"), None));
        assert_eq!(asked.take(&key("c")), Some("c"));
    }
}
