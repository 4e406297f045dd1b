//! High-resolution timers for the load generator. The runtime's timers round up to a millisecond,
//! which would be most of a fast server's latency; these are as exact as the kernel's.

use std::io;
use std::os::fd::OwnedFd;

use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime,
    timerfd_create, timerfd_settime,
};
use tokio::io::unix::AsyncFd;

/// One second in nanoseconds.
pub(crate) const SECOND: u64 = 1_000_000_000;

/// The monotonic clock, in nanoseconds.
pub(crate) fn now() -> u64 {
    nanos(clock_gettime(ClockId::Monotonic))
}

/// This thread's CPU time, in nanoseconds.
pub(crate) fn worked() -> u64 {
    nanos(clock_gettime(ClockId::ThreadCPUTime))
}

fn nanos(time: Timespec) -> u64 {
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let rest = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(SECOND).saturating_add(rest)
}

/// A `timerfd` timer that wakes at an absolute time.
#[derive(Debug)]
pub(crate) struct Timer(AsyncFd<OwnedFd>);

impl Timer {
    #[expect(
        deprecated,
        reason = "what comes after it is unsafe and wants the file to stay open, as it does here"
    )]
    pub(crate) fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        AsyncFd::new(timer).map(Self)
    }

    /// Waits until `at`, or returns immediately if that has passed. Cancel-safe.
    pub(crate) async fn until(&self, at: u64) -> io::Result<()> {
        if at <= now() {
            return Ok(());
        }
        let part = |nanos: u64| i64::try_from(nanos).unwrap_or(i64::MAX);
        let at = Itimerspec {
            it_interval: Timespec::default(),
            it_value: Timespec { tv_sec: part(at / SECOND), tv_nsec: part(at % SECOND) },
        };
        // Setting the timer also clears any expiry that a cancelled wait left unread.
        timerfd_settime(self.0.get_ref(), TimerfdTimerFlags::ABSTIME, &at)?;
        loop {
            let mut ready = self.0.readable().await?;
            let mut times = [0_u8; 8];
            let read = ready.try_io(|timer| Ok(rustix::io::read(timer.get_ref(), &mut times)?));
            if let Ok(rang) = read {
                ready.clear_ready();
                return rang.map(drop);
            }
        }
    }
}
