//! Lets only a few admin requests compute at a time, and not on the runtime's own threads. So
//! costly requests delay only each other, and few copies of the state are in use at once.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use axum::extract::Request;
use axum::response::Response;
use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::task::block_in_place;

/// Requests of each kind that compute at once.
const AT_ONCE: usize = 2;

/// Each kind has its own turns, so that reports delay neither `lock add` nor the alerts.
#[derive(Debug)]
pub(crate) struct RequestTurns {
    reads: Semaphore,
    changes: Semaphore,
    metrics: Semaphore,
    /// Held while a large configuration of a request is in memory.
    pub(crate) large_configurations: Arc<Semaphore>,
    /// Held while a plan or an export is made.
    pub(crate) planning: Arc<Semaphore>,
}

impl RequestTurns {
    pub(crate) fn new() -> Self {
        let turns = || Semaphore::new(AT_ONCE);
        Self {
            reads: turns(),
            changes: turns(),
            metrics: turns(),
            large_configurations: Arc::new(Semaphore::new(1)),
            planning: Arc::new(Semaphore::new(1)),
        }
    }

    pub(crate) fn of(&self, request: &Request) -> &Semaphore {
        let path = request.uri().path();
        if path == "/metrics" {
            &self.metrics
        } else if request.method().is_safe() || path.starts_with("/api/v1/configuration/") {
            &self.reads
        } else {
            &self.changes
        }
    }
}

/// A handler has a turn only while it computes, and not while it waits for a commit or a server.
pub(crate) async fn run(turns: &Semaphore, mut handler: BoxFuture<'_, Response>) -> Response {
    loop {
        let turn = turns.acquire().await;
        let polled = poll_fn(|task| Poll::Ready(block_in_place(|| handler.as_mut().poll(task))));
        if let Poll::Ready(response) = polled.await {
            return response;
        }
        drop(turn);
        // The handler has this task's waker, and wakes it when there is more to do.
        let mut is_woken = false;
        poll_fn(|_| {
            if std::mem::replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}
