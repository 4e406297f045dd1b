//! Syncs the Raft log. One sync covers all waiting writes, and completions are reported in order.
//!
//! A sync blocks. It runs inline if the disk syncs faster than a handoff to another thread and back
//! would take, and on a dedicated thread otherwise.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::storage::IOFlushed;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use tollbook_state::planted::{self, Bug};
use tollbook_storage::Engine;

use crate::fatal::Fatal;
use crate::limits::FLUSH_REQUESTS_LIMIT;
use crate::stats::StatCounters;
use crate::types::TypeConfig;

/// Syncs that usually take less are made in place.
const SHORT_SYNC: Duration = Duration::from_micros(200);
/// What a sync is taken to need before any was made.
const UNKNOWN_SYNC_NANOS: u64 = 10_000_000;
/// One sync in so many counts for the usual time, so that a single slow one changes little.
const USUAL_OF: u64 = 8;

/// A write that is in the engine and waits for its sync.
pub(crate) enum FlushRequest {
    /// Entries up to `last`.
    Append {
        last: u64,
        done: IOFlushed<TypeConfig>,
    },
    /// A vote.
    Vote {
        done: oneshot::Sender<io::Result<()>>,
    },
}

impl FlushRequest {
    fn finish(self, result: &io::Result<()>) {
        let result = match result {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        };
        match self {
            Self::Append { last: _, done } => done.io_completed(result),
            // Who waited may be gone with the node.
            Self::Vote { done } => drop(done.send(result)),
        }
    }
}

/// Where writes are handed in that are to be synced.
pub(crate) struct Flusher<E> {
    in_place: bool,
    syncs: SyncShared<E>,
    requests: mpsc::Sender<FlushRequest>,
}

impl<E: Engine> Flusher<E> {
    /// Syncs in place or hands it on. Whoever waits is told either way.
    pub(crate) async fn flush(&self, request: FlushRequest) -> io::Result<()> {
        if self.in_place && self.syncs.is_idle() && self.syncs.is_short() {
            self.syncs.sync(&mut vec![request]);
            return Ok(());
        }
        self.syncs.waiting.fetch_add(1, Ordering::AcqRel);
        self.requests.send(request).await.map_err(|_| stopped())
    }
}

/// What both ways of syncing share.
struct SyncShared<E> {
    engine: Arc<E>,
    fatal: Fatal,
    counters: Arc<StatCounters>,
    /// Handed to the other thread and not told of yet.
    waiting: Arc<AtomicU64>,
    /// What a sync takes lately, in nanoseconds.
    usual: Arc<AtomicU64>,
}

impl<E> Clone for SyncShared<E> {
    fn clone(&self) -> Self {
        Self {
            engine: Arc::clone(&self.engine),
            fatal: self.fatal.clone(),
            counters: Arc::clone(&self.counters),
            waiting: Arc::clone(&self.waiting),
            usual: Arc::clone(&self.usual),
        }
    }
}

impl<E: Engine> SyncShared<E> {
    fn is_idle(&self) -> bool {
        self.waiting.load(Ordering::Acquire) == 0
    }

    fn is_short(&self) -> bool {
        u128::from(self.usual.load(Ordering::Relaxed)) < SHORT_SYNC.as_nanos()
    }

    fn sync(&self, group: &mut Vec<FlushRequest>) {
        let begin = Instant::now();
        let result = match self.fatal.check() {
            Ok(()) if planted::is(Bug::SkipSync) => Ok(()),
            Ok(()) => self.engine.sync().map_err(|error| self.fatal.fail(error)),
            Err(error) => Err(error),
        };
        let took = begin.elapsed();
        if result.is_ok() {
            self.counters.synced(group.len(), took, last_index(group));
        }
        self.note(took);
        for request in group.drain(..) {
            request.finish(&result);
        }
    }

    fn note(&self, took: Duration) {
        let took = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let usual = self.usual.load(Ordering::Relaxed);
        let usual = usual - usual / USUAL_OF + took / USUAL_OF;
        self.usual.store(usual, Ordering::Relaxed);
    }
}

/// Where writes are handed in, and what syncs those that are not synced in place: it runs until all
/// writers are gone, on a thread of its own where a sync blocks, as a task in the simulator. There
/// none is made `in_place`, so that a crash can come before it.
pub(crate) fn start<E: Engine>(
    (engine, in_place): (Arc<E>, bool),
    fatal: Fatal,
    counters: Arc<StatCounters>,
) -> (Flusher<E>, impl Future<Output = ()> + Send + 'static) {
    let (requests, queued) = mpsc::channel(FLUSH_REQUESTS_LIMIT);
    let syncs = SyncShared {
        engine,
        fatal,
        counters,
        waiting: Arc::default(),
        usual: Arc::new(AtomicU64::new(UNKNOWN_SYNC_NANOS)),
    };
    let run = run(syncs.clone(), queued);
    let flusher = Flusher {
        in_place,
        syncs,
        requests,
    };
    (flusher, run)
}

async fn run<E: Engine>(syncs: SyncShared<E>, mut requests: mpsc::Receiver<FlushRequest>) {
    let mut group = Vec::new();
    while requests.recv_many(&mut group, FLUSH_REQUESTS_LIMIT).await > 0 {
        let waited = group.len() as u64;
        if planted::is(Bug::ReplyBeforeDurable) {
            for request in group.drain(..) {
                request.finish(&Ok(()));
            }
        }
        let takes = syncs.engine.sync_takes();
        if !takes.is_zero() {
            tokio::time::sleep(takes).await;
        }
        syncs.sync(&mut group);
        syncs.waiting.fetch_sub(waited, Ordering::AcqRel);
    }
}

pub(crate) fn stopped() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the flusher has stopped")
}

fn last_index(group: &[FlushRequest]) -> Option<u64> {
    group.iter().rev().find_map(|request| match request {
        FlushRequest::Append { last, done: _ } => Some(*last),
        FlushRequest::Vote { done: _ } => None,
    })
}
