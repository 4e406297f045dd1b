//! The ordered events of a run: a running hash that must be equal for two runs of one seed, and
//! optionally a line of text for each event.

use std::fmt::Arguments;
use std::sync::Arc;

use blake3::Hasher;
use parking_lot::Mutex;

/// The trace of one run. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Trace {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug)]
struct Inner {
    hasher: Hasher,
    now_us: u64,
    events: u64,
    sink: Option<fn(&str)>,
}

impl Trace {
    pub(crate) fn new(sink: Option<fn(&str)>) -> Self {
        let inner = Inner { hasher: Hasher::new(), now_us: 0, events: 0, sink };
        Self { inner: Arc::new(Mutex::new(inner)) }
    }

    /// Sets the timestamp of the following events.
    pub(crate) fn at(&self, now_us: u64) {
        self.inner.lock().now_us = now_us;
    }

    /// The simulation's time, independent of any node's clock.
    pub(crate) fn now_us(&self) -> u64 {
        self.inner.lock().now_us
    }

    /// Records an event of `node`, or of the simulation itself if `node` is 0.
    pub(crate) fn note(&self, node: u64, what: Arguments<'_>) {
        let mut inner = self.inner.lock();
        let line = format!("{:>9} n{node} {what}", inner.now_us / 1000);
        inner.hasher.update(line.as_bytes());
        inner.hasher.update(b"\n");
        inner.events += 1;
        if let Some(sink) = inner.sink {
            sink(&line);
        }
    }

    /// Adds a delivered message to the hash, without printing a line.
    pub(crate) fn delivered(&self, way: (u64, u64), bytes: &[u8]) {
        let mut inner = self.inner.lock();
        let now_us = inner.now_us;
        let length = bytes.len() as u64;
        for number in [now_us, way.0, way.1, length] {
            inner.hasher.update(&number.to_le_bytes());
        }
        inner.hasher.update(bytes);
        inner.events += 1;
    }

    /// Events so far, and the hash of all of them.
    pub(crate) fn digest(&self) -> (u64, [u8; 32]) {
        let inner = self.inner.lock();
        (inner.events, *inner.hasher.finalize().as_bytes())
    }
}
