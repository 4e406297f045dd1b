//! Traces of calls, sent by OTLP over HTTP.
//!
//! A call adds one [`TracedCall`] to a bounded queue. Names are looked up and spans are encoded
//! later, off the call's path. No span has arguments or results.

mod otlp;

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use tollbook_audit::Micros;
use tollbook_state::command::{CallId, GrantId, ServerId};

pub use self::otlp::{PartialSuccess, SpanNames, encode_spans};

/// The most calls that may wait to be sent. Further calls are dropped and counted.
const QUEUE_CALLS_MAX: usize = 16_384;

/// A call's place in a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext {
    trace: [u8; 16],
    parent: Option<[u8; 8]>,
}

/// The trace data of one message from a client.
#[derive(Debug)]
pub struct TracedCall {
    pub context: TraceContext,
    pub call: CallId,
    pub grant: GrantId,
    pub server: ServerId,
    /// The JSON-RPC method.
    pub method: String,
    /// The tool of a `tools/call`.
    pub tool: Option<String>,
    /// The JSON-RPC ID.
    pub request_id: Option<String>,
    /// The MCP version.
    pub protocol: Option<&'static str>,
    /// The client's address.
    pub client: Option<IpAddr>,
    /// When the request's headers were read.
    pub start: Micros,
    /// The time until the response was ready.
    pub duration_us: u64,
    /// `allow` or `deny`, if the policy evaluated it.
    pub decision: Option<&'static str>,
    /// Why the gateway responded with an error of its own.
    pub rejection: Option<&'static str>,
    /// The request to the server, for a call that was allowed.
    pub upstream: Option<TracedUpstream>,
}

/// The upstream request of a traced call.
#[derive(Clone, Copy, Debug)]
pub struct TracedUpstream {
    /// The time from the call's start until it was forwarded.
    pub after_us: u64,
    /// The time from then until the end of the response.
    pub duration_us: u64,
    /// The outcome's status.
    pub status: &'static str,
}

/// The queue of traced calls that are waiting to be sent.
#[derive(Debug)]
pub struct TraceQueue {
    sample_one_in: u32,
    calls: Mutex<Vec<TracedCall>>,
    /// Calls that the collector has received.
    pub sent: AtomicU64,
    /// Calls that were dropped.
    pub dropped: AtomicU64,
}

impl TraceQueue {
    /// Of the calls without a `traceparent`, one in `sample_one_in` is traced.
    #[must_use]
    pub fn new(sample_one_in: u32) -> Self {
        Self {
            sample_one_in: sample_one_in.max(1),
            calls: Mutex::default(),
            sent: AtomicU64::new(0),
            dropped: AtomicU64::new(0),
        }
    }

    /// Returns `None` if the call is not traced. The `sampled` flag of a client's `traceparent`
    /// decides. Without a `traceparent`, the call ID becomes the trace ID.
    #[must_use]
    pub fn sample(&self, call: CallId, traceparent: Option<&str>) -> Option<TraceContext> {
        if let Some((context, flags)) = traceparent.and_then(parse_traceparent) {
            return (flags & 1 == 1).then_some(context);
        }
        let [.., a, b, c, d] = call.0;
        let is_sampled = u32::from_be_bytes([a, b, c, d]).is_multiple_of(self.sample_one_in);
        is_sampled.then_some(TraceContext { trace: call.0, parent: None })
    }

    /// Adds a finished call, or drops it if the queue is full. Never waits.
    pub fn push(&self, call: TracedCall) {
        let mut calls = self.calls.lock();
        if calls.len() < QUEUE_CALLS_MAX {
            calls.push(call);
        } else {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Drains the queue.
    #[must_use]
    pub fn take(&self) -> Vec<TracedCall> {
        std::mem::take(&mut self.calls.lock())
    }
}

fn parse_traceparent(text: &str) -> Option<(TraceContext, u8)> {
    fn bytes<const N: usize>(hex: Option<&str>) -> Option<[u8; N]> {
        let mut bytes = [0; N];
        let length = base16ct::lower::decode(hex?, &mut bytes).ok()?.len();
        (length == N).then_some(bytes)
    }
    let mut parts = text.split('-').skip(1);
    let trace = bytes(parts.next())?;
    let parent = Some(bytes(parts.next())?);
    let [flags] = bytes(parts.next())?;
    Some((TraceContext { trace, parent }, flags))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clients_flag_decides_and_other_calls_are_sampled() {
        let queue = TraceQueue::new(4);
        let call = |last| CallId([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, last]);
        let parent = |flags| format!("00-{}-{}-{flags}", "ab".repeat(16), "cd".repeat(8));
        let joined = queue.sample(call(1), Some(&parent("01"))).unwrap();
        assert_eq!((joined.trace, joined.parent), ([0xab; 16], Some([0xcd; 8])));
        assert_eq!(queue.sample(call(0), Some(&parent("00"))), None);
        let sampled = (0..100).filter_map(|last| queue.sample(call(last), None));
        assert_eq!(sampled.count(), 25);
    }
}
