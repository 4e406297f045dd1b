//! A cluster of real node processes, its clients and its upstream server. Shared by the fault tests
//! and the benchmarks.

#![expect(
    clippy::disallowed_methods,
    reason = "callers live by the machine's clock, and scratch files need no durability"
)]

pub(crate) mod client;
pub(crate) mod clock;
pub(crate) mod http;
pub(crate) mod nodes;
pub(crate) mod proxy;
pub(crate) mod seed;
pub(crate) mod witness;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The number of nodes in every run.
pub(crate) const NODES: usize = 3;
/// The polling interval.
pub(crate) const CHECK_EVERY: Duration = Duration::from_millis(100);

/// The machine's clock, microseconds since 1970.
pub(crate) fn now_us() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}
