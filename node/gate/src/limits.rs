//! The gateway's system limits and timeouts. Reaching one rejects the request; it never causes a
//! silent wait. They are set under `[limits]` and `[timeouts]` in `tollbook.toml`; see
//! `docs/reference/configuration.md`.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

/// Bytes of an event beside its data: names of fields, an id.
const FRAMING: usize = 4 << 10;

/// Sizes and counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of one request body on the data plane.
    pub body_bytes: usize,
    /// Bytes of one upstream reply that is held whole (JSON replies, lists, final events).
    pub reply_bytes: usize,
    /// Bytes of one SSE event that is no answer. A larger one does not reach the client.
    pub event_bytes: usize,
    /// Bytes of a request's head: request line and headers.
    pub head_bytes: usize,
    /// Headers of one request.
    pub headers: usize,
    /// Calls on their way at once, in all.
    pub calls: usize,
    /// Connections of clients at once, in all.
    pub connections: usize,
    /// Connections to one upstream, busy and idle.
    pub upstream_connections: usize,
    /// Bytes of one policy document.
    pub policy_bytes: usize,
    /// Refusals (denied, malformed) of one grant that are evaluated and recorded in a second.
    pub refusals_per_second: u32,
    /// How many refusals may come at once before that rate holds.
    pub refusals_burst: u32,
    /// Sources of failed authentications that are told apart within a second.
    pub sources: usize,
    /// Decisions made again because a revision changed under the call.
    pub decisions: u32,
    /// Free bytes on the data directory's disk below which no intent is taken. `None`: the smaller
    /// of 5 % and 1 GiB.
    pub disk_reserve: Option<u64>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            body_bytes: 4 << 20,
            reply_bytes: 16 << 20,
            event_bytes: 4 << 20,
            head_bytes: 64 << 10,
            headers: 100,
            calls: 4096,
            connections: 8192,
            upstream_connections: 256,
            policy_bytes: 1 << 20,
            refusals_per_second: 50,
            refusals_burst: 500,
            sources: 64,
            decisions: 4,
            disk_reserve: None,
        }
    }
}

/// How long each wait may last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadlines {
    /// From proposing the intent to the first byte sent upstream.
    pub admit: Duration,
    /// From sending to the end of the upstream's reply. A report of progress starts it again.
    pub call: Duration,
    /// The same, whatever progress is reported. Where it is less than `call`, that holds.
    pub call_max: Duration,
    /// For the outcome to be on a quorum before the result is released.
    pub outcome: Duration,
    /// Beyond the longest that a call may take: then an open intent is closed as `unknown`.
    pub settle: Duration,
    /// At an orderly stop: for calls on their way.
    pub drain: Duration,
    /// For a client to send a request's head, counted from when the connection is ready for one:
    /// so this is also how long an idle connection is kept.
    pub head: Duration,
    /// For a client to send a request's body, and to take the end of a streamed reply.
    pub body: Duration,
    /// For a connection to an upstream, TLS included.
    pub connect: Duration,
    /// Between two of the gate's own lists of a server that is in use.
    pub tools: Duration,
}

/// The current [`Deadlines`], which a reload replaces. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct SharedDeadlines(Arc<ArcSwap<Deadlines>>);

impl SharedDeadlines {
    pub(crate) fn new(deadlines: Deadlines) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(deadlines)))
    }

    pub(crate) fn get(&self) -> Deadlines {
        **self.0.load()
    }

    pub(crate) fn set(&self, deadlines: Deadlines) {
        self.0.store(Arc::new(deadlines));
    }
}

impl Deadlines {
    /// After which no call is still on its way.
    pub fn longest_call(&self) -> Duration {
        self.call.max(self.call_max)
    }
}

impl Limits {
    /// The free bytes below which calls are refused, on a disk of `total` bytes.
    pub fn reserve_of(&self, total: u64) -> u64 {
        self.disk_reserve
            .unwrap_or_else(|| (total / 20).min(1 << 30))
    }

    /// Bytes of one event of a stream that may answer a call: the answer, and what frames it.
    pub(crate) fn answer_event_bytes(&self) -> usize {
        self.reply_bytes
            .max(self.event_bytes)
            .saturating_add(FRAMING)
    }
}

impl Default for Deadlines {
    fn default() -> Self {
        Self {
            admit: Duration::from_secs(3),
            call: Duration::from_secs(300),
            call_max: Duration::from_secs(3600),
            outcome: Duration::from_secs(10),
            settle: Duration::from_secs(30),
            drain: Duration::from_secs(30),
            head: Duration::from_secs(30),
            body: Duration::from_secs(30),
            connect: Duration::from_secs(3),
            tools: Duration::from_secs(300),
        }
    }
}
