//! Calls to a cluster. Unlike `tollbook load`, callers fail over to the next node and keep each
//! call's result. Latency is measured from the time a call was due, so that a stall counts against
//! every call that it delays.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::cluster::client::{CallAnswer, GrantAccess, NodeConnection};

/// The timeout of a call, including retries.
const CALL_ENDED_WITHIN: Duration = Duration::from_secs(30);
/// The pause before retrying, after all nodes rejected a call.
const NODES_RETRY_PAUSE: Duration = Duration::from_millis(10);

/// The counter for call numbers, which are unique within a run.
static CALLS: AtomicU64 = AtomicU64::new(0);

/// How a call ended for its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallEnding {
    /// Denied, or rejected until the timeout. Certainly not executed.
    Refused,
    /// The server's response arrived.
    Served,
    /// May have run, so it is not safe to retry.
    Unknown,
}

/// One call. Times are in microseconds since the start of the run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) due_us: u64,
    /// The time from when the call was due until its result was known.
    pub(super) took_us: u64,
    pub(super) end: CallEnding,
}

/// The parameters of a load.
pub(super) struct Load<'a> {
    pub(super) begin: Instant,
    /// Each caller prefers one of these addresses, and fails over to the next.
    pub(super) addresses: &'a [&'a str],
    pub(super) holder: &'a GrantAccess,
    /// The maximum number of in-flight calls.
    pub(super) callers: usize,
    /// The interval between calls. `None` means a closed loop: each caller calls again at once.
    pub(super) every: Option<Duration>,
}

/// Allocates a call number.
pub(super) fn number() -> u64 {
    CALLS.fetch_add(1, Ordering::Relaxed) + 1
}

/// Microseconds since `begin`.
pub(super) fn since(begin: Instant) -> u64 {
    u64::try_from(begin.elapsed().as_micros()).unwrap_or(u64::MAX)
}

impl Load<'_> {
    /// Calls for `time`.
    pub(super) fn run_for(&self, time: Duration) -> Vec<Sample> {
        let stop = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let load = scope.spawn(|| self.run(&stop));
            std::thread::sleep(time);
            stop.store(true, Ordering::Relaxed);
            load.join().unwrap_or_default()
        })
    }

    /// Calls until `stop`.
    pub(super) fn run(&self, stop: &AtomicBool) -> Vec<Sample> {
        let first = since(self.begin);
        let turns = AtomicU64::new(0);
        std::thread::scope(|scope| {
            let callers: Vec<_> = (0..self.callers)
                .map(|caller| {
                    let turns = &turns;
                    scope.spawn(move || self.caller(caller, first, turns, stop))
                })
                .collect();
            let ended = callers.into_iter().map(std::thread::ScopedJoinHandle::join);
            ended.flat_map(Result::unwrap_or_default).collect()
        })
    }

    fn caller(&self, at: usize, first: u64, turns: &AtomicU64, stop: &AtomicBool) -> Vec<Sample> {
        let mut lines: Vec<_> = self.addresses.iter().map(|at| NodeConnection::to(at)).collect();
        let own = at % lines.len().max(1);
        lines.rotate_left(own);
        let mut samples = Vec::new();
        while !stop.load(Ordering::Relaxed) {
            let due_us = match self.every {
                None => since(self.begin),
                Some(every) => {
                    let turn = turns.fetch_add(1, Ordering::Relaxed);
                    let every = u64::try_from(every.as_micros()).unwrap_or(u64::MAX);
                    let due = first.saturating_add(turn.saturating_mul(every));
                    let left = due.saturating_sub(since(self.begin));
                    std::thread::sleep(Duration::from_micros(left));
                    if stop.load(Ordering::Relaxed) {
                        return samples;
                    }
                    due
                }
            };
            let end = self.call(&mut lines);
            samples.push(Sample { due_us, took_us: since(self.begin).saturating_sub(due_us), end });
        }
        samples
    }

    /// Makes one call, retrying when that is safe.
    fn call(&self, lines: &mut [NodeConnection]) -> CallEnding {
        let end = Instant::now() + CALL_ENDED_WITHIN;
        while Instant::now() < end {
            for line in &mut *lines {
                if line.open().is_err() {
                    continue;
                }
                match line.call(number(), self.holder) {
                    CallAnswer::Done => return CallEnding::Served,
                    CallAnswer::Nothing | CallAnswer::Unsettled => return CallEnding::Unknown,
                    // Both mean that the call was not executed. 408: the node had just closed the
                    // connection.
                    CallAnswer::Refused(408 | 503) => {}
                    CallAnswer::Denied | CallAnswer::Refused(_) => return CallEnding::Refused,
                }
            }
            std::thread::sleep(NODES_RETRY_PAUSE);
        }
        CallEnding::Refused
    }
}

/// Counts the samples that ended with `end`.
pub(super) fn count(samples: &[Sample], end: CallEnding) -> usize {
    samples.iter().filter(|sample| sample.end == end).count()
}
