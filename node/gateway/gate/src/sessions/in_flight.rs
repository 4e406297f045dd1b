//! The requests that wait for an upstream server. A lock, a cancellation, a resumed stream and the
//! node's shutdown all stop a request in the same way: through its one [`RequestStop`].

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::task::Poll;

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::watch;

use tollbook_state::command::GrantId;

use crate::sessions::pending::RequestKey;

/// Why a request may have to stop waiting for its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopCause {
    /// The client has sent a cancellation, and the server's grace period is over.
    Cancelled,
    /// The node is stopping, and the drain period has ended.
    Cut,
    /// A lock was placed or removed. The request must find out whether it is affected.
    Lock,
    /// The client has resumed the call on another stream.
    Moved,
}

impl StopCause {
    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// Tells one request to stop. Only one task at a time may wait for it.
#[derive(Debug, Default)]
pub(crate) struct RequestStop {
    /// The bit of each reason that was raised.
    reasons: AtomicU8,
    waker: AtomicWaker,
    /// Set if the client can name the request in a cancellation.
    key: Option<RequestKey>,
    has_cancellation: AtomicBool,
}

impl RequestStop {
    pub(crate) fn raise(&self, reason: StopCause) {
        self.reasons.fetch_or(reason.bit(), Ordering::AcqRel);
        self.waker.wake();
    }

    /// Returns the first of these reasons that is raised. [`StopCause::Lock`] is reported once for
    /// each time that it is raised, and the other reasons last.
    pub(crate) async fn wait(&self, wanted: &[StopCause]) -> StopCause {
        let _waiting = RegisteredWaker(&self.waker);
        poll_fn(|context| {
            // Register first, so that no reason falls between the check and the sleep.
            self.waker.register(context.waker());
            let raised = self.reasons.load(Ordering::Acquire);
            let Some(reason) = wanted.iter().find(|reason| raised & reason.bit() != 0) else {
                return Poll::Pending;
            };
            if *reason == StopCause::Lock {
                self.reasons.fetch_and(!reason.bit(), Ordering::AcqRel);
            }
            Poll::Ready(*reason)
        })
        .await
    }
}

/// Forgets the waker when a wait ends, so that a lock does not wake every idle stream.
struct RegisteredWaker<'a>(&'a AtomicWaker);

impl Drop for RegisteredWaker<'_> {
    fn drop(&mut self) {
        self.0.take();
    }
}

/// All requests in flight. Its entries end with their requests, so `limits.calls` bounds it.
#[derive(Debug, Default)]
pub(crate) struct InFlightCalls(Mutex<SignalTable>);

#[derive(Debug, Default)]
struct SignalTable {
    /// By grant, and then oldest first.
    signals: BTreeMap<(GrantId, u64), Arc<RequestStop>>,
    next: u64,
    is_cut: bool,
}

/// A request's entry in the table, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct InFlightEntry<'t> {
    table: &'t InFlightCalls,
    place: (GrantId, u64),
    pub(crate) signal: Arc<RequestStop>,
}

impl Drop for InFlightEntry<'_> {
    fn drop(&mut self) {
        self.table.0.lock().signals.remove(&self.place);
    }
}

impl InFlightCalls {
    /// Register a request before checking its locks, so that no new lock falls in between.
    pub(crate) fn register(&self, grant: GrantId, key: Option<RequestKey>) -> InFlightEntry<'_> {
        let signal = Arc::new(RequestStop { key, ..RequestStop::default() });
        let mut table = self.0.lock();
        let place = (grant, table.next);
        table.next = table.next.wrapping_add(1);
        table.signals.insert(place, Arc::clone(&signal));
        if table.is_cut {
            signal.raise(StopCause::Cut);
        }
        InFlightEntry { table: self, place, signal }
    }

    /// The newest request with this key, unless its client has already cancelled it.
    pub(crate) fn cancellable(&self, key: &RequestKey) -> Option<Arc<RequestStop>> {
        let table = self.0.lock();
        let of_grant = table.signals.range((key.grant, 0)..=(key.grant, u64::MAX));
        let (_, signal) = of_grant.rev().find(|(_, signal)| signal.key.as_ref() == Some(key))?;
        if signal.has_cancellation.load(Ordering::Relaxed) {
            return None;
        }
        Some(Arc::clone(signal))
    }

    /// Like [`Self::cancellable`], and notes that the client has cancelled the request.
    pub(crate) fn take_cancellable(&self, key: &RequestKey) -> Option<Arc<RequestStop>> {
        let signal = self.cancellable(key)?;
        signal.has_cancellation.store(true, Ordering::Relaxed);
        Some(signal)
    }

    /// Stops all requests, and those that are registered later.
    pub(crate) fn cut(&self) {
        self.0.lock().is_cut = true;
        self.raise_all(StopCause::Cut);
    }

    /// Tells all requests of each change of the locks, for as long as the node runs.
    pub(crate) async fn report_locks(self: Arc<Self>, mut changes: watch::Receiver<()>) {
        while changes.changed().await.is_ok() {
            self.raise_all(StopCause::Lock);
        }
    }

    fn raise_all(&self, reason: StopCause) {
        // Waking can take a system call, for which no call should wait.
        let signals = Vec::from_iter(self.0.lock().signals.values().cloned());
        for signal in signals {
            signal.raise(reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    const GRANT: GrantId = GrantId(*b"abcdefghijkl");
    const ALL: &[StopCause] =
        &[StopCause::Cancelled, StopCause::Cut, StopCause::Lock, StopCause::Moved];

    fn key(id: &str) -> RequestKey {
        RequestKey { grant: GRANT, session: [7; 16], id: id.into() }
    }

    fn reason_of(entry: &InFlightEntry<'_>) -> Option<StopCause> {
        entry.signal.wait(ALL).now_or_never()
    }

    #[test]
    fn a_cancellation_finds_only_its_own_request_and_only_once() {
        let calls = InFlightCalls::default();
        let first = calls.register(GRANT, Some(key("1")));
        let second = calls.register(GRANT, Some(key("2")));
        calls.take_cancellable(&key("1")).expect("it is in flight").raise(StopCause::Cancelled);
        assert_eq!(reason_of(&first), Some(StopCause::Cancelled));
        assert_eq!(reason_of(&second), None);
        assert!(calls.take_cancellable(&key("1")).is_none());
        assert!(calls.cancellable(&RequestKey { session: [8; 16], ..key("2") }).is_none());
        drop(second);
        assert!(calls.cancellable(&key("2")).is_none());
    }

    #[test]
    fn a_cut_also_stops_requests_that_begin_later() {
        let calls = InFlightCalls::default();
        let earlier = calls.register(GRANT, None);
        calls.cut();
        for entry in [earlier, calls.register(GRANT, None)] {
            assert_eq!(reason_of(&entry), Some(StopCause::Cut));
            assert_eq!(entry.signal.wait(&[StopCause::Moved]).now_or_never(), None);
        }
    }

    #[tokio::test]
    async fn each_change_of_the_locks_wakes_a_waiting_request_once() {
        let calls = Arc::<InFlightCalls>::default();
        let (changes, changed) = watch::channel(());
        tokio::runtime::Handle::current().spawn(Arc::clone(&calls).report_locks(changed));
        let entry = calls.register(GRANT, None);
        for _ in 0..2 {
            changes.send_replace(());
            assert_eq!(entry.signal.wait(ALL).await, StopCause::Lock);
            assert_eq!(reason_of(&entry), None);
        }
    }
}
