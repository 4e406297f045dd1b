//! A node's limits and timeouts, and how its users and servers share them. Reaching a limit rejects
//! the request. They are set under `[limits]` and `[timeouts]` in `tollbook.toml`; see
//! `docs/reference/configuration.md`.

mod bodies;
mod capacity;
mod costly;
mod resources;
mod shares;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

pub use self::bodies::BodyMemory;
pub use self::capacity::Capacity;
pub(crate) use self::costly::{CostlyWork, INLINE_COST_MAX, estimate};
use self::resources::NodeResources;
pub use self::shares::{Party, Share};

/// The allowance for an event's bytes other than its data, such as field names and an ID.
const FRAMING: usize = 4 << 10;

/// The gateway's limits on sizes and counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of one MCP request body.
    pub body_bytes: usize,
    /// Bytes of one buffered upstream response: JSON responses, lists and final events.
    pub reply_bytes: usize,
    /// Bytes of one SSE event other than a response. A larger one does not reach the client.
    pub event_bytes: usize,
    /// Bytes of a request's line and headers.
    pub head_bytes: usize,
    /// Headers of one request.
    pub headers: usize,
    /// In-flight calls in total.
    pub calls: usize,
    /// Concurrent client connections in total.
    pub connections: usize,
    /// Connections to one upstream, busy and idle.
    pub upstream_connections: usize,
    /// Bytes of one policy document.
    pub policy_bytes: usize,
    /// Rejected requests (denied or malformed) per grant and second that are evaluated and
    /// recorded.
    pub refusals_per_second: u32,
    /// The burst of rejected requests that is allowed before that rate applies.
    pub refusals_burst: u32,
    /// Sources of failed authentications that are told apart within a second.
    pub sources: usize,
    /// How often a call may be evaluated if its grant, policy or server keeps changing.
    pub decisions: u32,
    /// Free bytes on the data directory's disk below which no intent is accepted. `None`: the
    /// smaller of 5 % and 1 GiB.
    pub disk_reserve: Option<u64>,
}

impl Default for Limits {
    /// The limits on calls and connections depend on this process's memory and open-file limit.
    fn default() -> Self {
        let resources = NodeResources::of_this_process();
        Self {
            body_bytes: 4 << 20,
            reply_bytes: 16 << 20,
            event_bytes: 4 << 20,
            head_bytes: 64 << 10,
            headers: 100,
            calls: resources.calls(),
            connections: resources.connections(),
            upstream_connections: resources.upstream_connections(),
            policy_bytes: 1 << 20,
            refusals_per_second: 50,
            refusals_burst: 500,
            sources: 64,
            decisions: 4,
            disk_reserve: None,
        }
    }
}

/// The gateway's timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadlines {
    /// From proposing the intent to the first byte sent upstream.
    pub admit: Duration,
    /// From sending a call to the end of its response. A progress notification restarts it.
    pub call: Duration,
    /// The same, regardless of progress. If it is less than `call`, then `call` applies.
    pub call_max: Duration,
    /// For the outcome to be on a quorum before the result is released.
    pub outcome: Duration,
    /// Added to the longest call duration. After that, an open intent is closed as `unknown`.
    pub settle: Duration,
    /// For in-flight calls to finish during a graceful shutdown.
    pub drain: Duration,
    /// For a client to send the request headers, counted from when the connection is ready for
    /// them. This is therefore also the idle timeout of a connection.
    pub head: Duration,
    /// For a client to send a request's body, and to read the end of a streamed response.
    pub body: Duration,
    /// For a connection to an upstream, TLS included.
    pub connect: Duration,
    /// The interval at which the gateway polls the tool list of a server that is in use.
    pub tools: Duration,
}

/// The current [`Deadlines`], which a reload replaces. Clones share them.
#[derive(Clone, Debug)]
pub struct SharedDeadlines(Arc<ArcSwap<Deadlines>>);

impl SharedDeadlines {
    pub fn new(deadlines: Deadlines) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(deadlines)))
    }

    pub fn get(&self) -> Deadlines {
        **self.0.load()
    }

    pub fn set(&self, deadlines: Deadlines) {
        self.0.store(Arc::new(deadlines));
    }
}

impl Deadlines {
    /// The longest time that a call can be in flight.
    pub fn longest_call(&self) -> Duration {
        self.call.max(self.call_max)
    }
}

impl Limits {
    /// The free bytes below which calls are rejected, on a disk of `total` bytes.
    pub fn reserve_of(&self, total: u64) -> u64 {
        self.disk_reserve.unwrap_or_else(|| (total / 20).min(1 << 30))
    }

    /// The most idle connections to all servers together.
    pub fn idle_upstream_connections(&self) -> usize {
        self.calls.max(resources::CALLS_MIN) / 2
    }

    /// The size limit for the request of a client's hook, which may contain a result.
    pub fn hook_bytes(&self) -> usize {
        self.body_bytes.max(self.reply_bytes)
    }

    /// The size limit for an event that may be a call's response, including its framing.
    pub fn answer_event_bytes(&self) -> usize {
        self.reply_bytes.max(self.event_bytes).saturating_add(FRAMING)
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
