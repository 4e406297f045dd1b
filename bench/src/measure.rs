//! Clocks. Prefer thread CPU time, because wall time on a shared machine includes other processes'
//! work.

use rustix::time::{ClockId, clock_gettime};

/// The current thread's CPU time, in nanoseconds.
pub fn thread_ns() -> u64 {
    nanoseconds(ClockId::ThreadCPUTime)
}

/// Monotonic wall time in nanoseconds, for measuring multi-threaded work.
pub fn wall_ns() -> u64 {
    nanoseconds(ClockId::Monotonic)
}

fn nanoseconds(clock: ClockId) -> u64 {
    let time = clock_gettime(clock);
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    seconds * 1_000_000_000 + u64::try_from(time.tv_nsec).unwrap_or_default()
}
