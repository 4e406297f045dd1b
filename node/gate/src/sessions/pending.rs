//! Tracks pending responses: from a client to a server request that the policy allowed, and from a
//! server to a call whose stream was interrupted. A response is forwarded only if it matches one.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use tollbook_state::command::GrantId;

use crate::sessions::session::Session;

/// Questions of servers that wait for clients at once. Of these and of all others that are kept the
/// oldest is forgotten first, and then passes no more.
pub(crate) const QUESTIONS_MAX: usize = 4_096;

/// See the module. `T` is what is known of the question.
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

/// What an answer is known by. Servers choose session ids, and bad ones choose the same for all:
/// the grant is part of it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestKey {
    pub(crate) grant: GrantId,
    /// [`Session::hash`].
    pub(crate) session: [u8; 16],
    /// An id by its meaning, or an event's.
    pub(crate) id: Vec<u8>,
}

impl RequestKey {
    /// Of something on a grant's session.
    pub(crate) fn new(grant: GrantId, session: &Session, id: impl Into<Vec<u8>>) -> Self {
        Self {
            grant,
            session: session.hash(),
            id: id.into(),
        }
    }
}

impl<T> RecentRequests<T> {
    /// Keeps so many.
    pub(crate) fn up_to(max: usize) -> Self {
        let open = OpenQuestions {
            next: 0,
            by_age: BTreeMap::new(),
            known: BTreeMap::new(),
        };
        Self {
            open: Mutex::new(open),
            max,
        }
    }

    /// Remembers a question.
    pub(crate) fn put(&self, key: RequestKey, known: T) {
        let mut open = self.open.lock();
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

    /// What is known of the question; it waits no longer.
    pub(crate) fn take(&self, key: &RequestKey) -> Option<T> {
        let mut open = self.open.lock();
        let (age, known) = open.known.remove(key)?;
        open.by_age.remove(&age);
        Some(known)
    }
}

impl<T: Clone> RecentRequests<T> {
    /// What is known of the question, which goes on waiting.
    pub(crate) fn find(&self, key: &RequestKey) -> Option<T> {
        let open = self.open.lock();
        open.known.get(key).map(|(_, known)| known.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_question_is_forgotten_first_and_each_is_taken_once() {
        let asked = RecentRequests::up_to(2);
        let key = |id: &str| RequestKey {
            grant: GrantId(*b"abcdefghijkl"),
            session: [7; 16],
            id: id.into(),
        };
        for id in ["a", "b", "a", "c"] {
            asked.put(key(id), id);
        }
        assert_eq!(asked.take(&key("b")), None, "older than the second `a`");
        assert_eq!(asked.find(&key("a")), Some("a"));
        let other = RequestKey {
            session: [8; 16],
            ..key("a")
        };
        assert_eq!(asked.take(&other), None);
        assert_eq!(
            (asked.take(&key("a")), asked.take(&key("a"))),
            (Some("a"), None)
        );
        assert_eq!(asked.take(&key("c")), Some("c"));
    }
}
