//! The node's clocks. All other code gets the time from here, so that tests can control it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::{Mutex, MutexGuard};

use tollbook_text::Micros;

/// The source of wall-clock and monotonic time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    ahead_us: u64,
    moved_us: Option<&'static AtomicU64>,
}

/// An instant on a monotonic clock that includes suspension (`CLOCK_BOOTTIME`), so that a sleeping
/// laptop does not extend deadlines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(Duration);

impl Clock {
    /// The machine's clock, or one that is a few minutes ahead of it if an hour, and perhaps a day
    /// or month, is about to end.
    pub fn away_from_the_hour() -> Self {
        const HOUR_US: u64 = 3_600_000_000;
        const EDGE_US: u64 = HOUR_US / 12;
        let left = HOUR_US - Self::default().wall().0 % HOUR_US;
        let ahead_us = if left < EDGE_US { left.saturating_add(1_000_000) } else { 0 };
        Self { ahead_us, moved_us: None }
    }

    /// For tests: simulates clock jumps by adding the current value of `moved_us` to the wall time.
    #[must_use]
    pub fn moved_by(self, moved_us: &'static AtomicU64) -> Self {
        Self { moved_us: Some(moved_us), ..self }
    }

    /// The system's wall time in microseconds since the Unix epoch. May jump.
    #[expect(
        clippy::disallowed_methods,
        reason = "this is the node's clock; and asked through libc, which `faketime` can set"
    )]
    pub fn wall(self) -> Micros {
        let moved_us = self.moved_us.map_or(0, |moved| moved.load(Ordering::Relaxed));
        let ahead_us = self.ahead_us.saturating_add(moved_us);
        // A clock set before 1970 reads as zero. Raft log time does not follow it backwards.
        let wall = SystemTime::now().duration_since(UNIX_EPOCH);
        let wall_us = wall.map_or(0, |wall| u64::try_from(wall.as_micros()).unwrap_or(u64::MAX));
        Micros(wall_us.saturating_add(ahead_us))
    }

    /// Now, for deadlines and durations. Never goes back.
    pub fn moment(self) -> Moment {
        Moment(Duration::from_micros(monotonic_us()))
    }
}

impl Moment {
    /// The moment `later` from this one.
    pub fn after(self, later: Duration) -> Self {
        Self(self.0.saturating_add(later))
    }

    /// How much of the time until `self` is left at `now`; zero once it has passed.
    pub fn left(self, now: Self) -> Duration {
        self.0.saturating_sub(now.0)
    }

    /// Microseconds from `earlier` to this moment.
    pub fn micros_since(self, earlier: Self) -> u64 {
        u64::try_from(self.0.saturating_sub(earlier.0).as_micros()).unwrap_or(u64::MAX)
    }
}

/// Only the desktop client runs on other systems, and its deadlines need not count suspension.
#[cfg(not(target_os = "linux"))]
#[expect(clippy::disallowed_methods, reason = "this is the clock")]
fn monotonic_us() -> u64 {
    static START: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
    let elapsed = START.get_or_init(std::time::Instant::now).elapsed();
    u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(target_os = "linux")]
fn monotonic_us() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000).saturating_add(nanos / 1_000)
}

/// A larger difference between wall time and elapsed time since the last stamp is a jump.
const JUMP_US: u64 = 10_000_000;
/// How far the wall clock may drift after a jump and still count as stable.
const STEADY_US: u64 = 1_000_000;
/// How long a new time must be stable before it is accepted.
const NEW_TIME_BELIEVED_AFTER: Duration = Duration::from_secs(5);
/// A larger jump is accepted only with an operator's confirmation (`--accept-clock`).
const FOLLOWED_US: u64 = 90 * 86_400_000_000;

/// Timestamps entries with the wall clock, but does not follow a jump immediately: one entry from
/// 2099 would freeze every window and expire every grant permanently. After a jump it continues by
/// elapsed time and reports the jump, until the new time has been stable for a while.
#[derive(Debug)]
pub struct Timestamper {
    clock: Clock,
    state: Mutex<TimestamperState>,
}

#[derive(Debug)]
struct TimestamperState {
    /// The newest stamp, and when it was made.
    last: (Micros, Moment),
    jump: Option<Jump>,
}

/// A jump of the wall clock that is not accepted yet, or is accepted but not recorded yet.
#[derive(Clone, Copy, Debug)]
struct Jump {
    /// The wall time when the jump was detected.
    to: Micros,
    since: Moment,
    /// Whether stamps use the new time.
    followed: bool,
}

impl Timestamper {
    /// Starts at the current wall time.
    pub fn new(clock: Clock) -> Self {
        let last = (clock.wall(), clock.moment());
        Self { clock, state: Mutex::new(TimestamperState { last, jump: None }) }
    }

    /// The time of an entry that is proposed now.
    pub fn stamp(&self) -> Micros {
        self.stamped().last.0
    }

    /// Whether a clock jump is pending: not accepted yet, or not recorded yet. Calls wait until it
    /// is resolved.
    pub fn has_jumped(&self) -> bool {
        // Take a new stamp, to notice a restored clock even while nothing is proposed.
        self.stamped().jump.is_some()
    }

    /// Accepts the new time once it has been stable for a while. If this returns true, stamps use
    /// the new time, and calls wait for [`Timestamper::settled`].
    pub fn follow(&self) -> bool {
        let mut state = self.stamped();
        let wall = self.clock.wall();
        let moment = self.clock.moment();
        let off = wall.0.abs_diff(state.last.0.0);
        let Some(jump) = &mut state.jump else {
            return false;
        };
        let stands = moment.micros_since(jump.since) >= micros_of(NEW_TIME_BELIEVED_AFTER);
        if stands && off <= FOLLOWED_US {
            jump.followed = true;
        }
        if jump.followed {
            state.last = (wall, moment);
        }
        state.jump.is_some_and(|jump| jump.followed)
    }

    /// Clears an accepted jump, once the new time has been recorded if that is necessary.
    pub fn settled(&self) {
        let mut state = self.stamped();
        state.jump = state.jump.filter(|jump| !jump.followed);
    }

    /// Locks the state, and updates it with a stamp for the current time.
    fn stamped(&self) -> MutexGuard<'_, TimestamperState> {
        let mut state = self.state.lock();
        let wall = self.clock.wall();
        let moment = self.clock.moment();
        let after = |(time, at): (Micros, Moment)| time.0.saturating_add(moment.micros_since(at));
        let expected = after(state.last);
        let stamp = if wall.0.abs_diff(expected) <= JUMP_US {
            if state.jump.is_some_and(|jump| !jump.followed) {
                tracing::warn!("the system clock has returned to the expected time");
                state.jump = None;
            }
            wall
        } else {
            let steady = |jump: &Jump| {
                !jump.followed && wall.0.abs_diff(after((jump.to, jump.since))) <= STEADY_US
            };
            if !state.jump.as_ref().is_some_and(steady) {
                tracing::error!(
                    by_seconds =
                        i128::from(wall.0).saturating_sub(i128::from(expected)) / 1_000_000,
                    "the system clock jumped; calls are not served until it has been stable for a \
                     while; if it is more than 90 days off, correct it or restart the node with \
                     --accept-clock"
                );
                state.jump = Some(Jump { to: wall, since: moment, followed: false });
            }
            Micros(expected)
        };
        state.last = (stamp, moment);
        state
    }
}

fn micros_of(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_US: u64 = 3_600_000_000;

    /// Returns an adjustable offset from the system clock, and stamps that use it.
    fn movable() -> (&'static AtomicU64, Timestamper) {
        let moved: &'static AtomicU64 = Box::leak(Box::new(AtomicU64::new(HOUR_US)));
        (moved, Timestamper::new(Clock::default().moved_by(moved)))
    }

    /// Acts as if the jump had been detected `time` earlier.
    fn pass(stamps: &Timestamper, time: Duration) {
        let mut state = stamps.state.lock();
        if let Some(jump) = &mut state.jump {
            jump.since = Moment(jump.since.0.saturating_sub(time));
            jump.to = Micros(jump.to.0 - micros_of(time));
        }
    }

    #[test]
    fn the_time_left_is_zero_after_a_deadline() {
        let now = Clock::default().moment();
        let deadline = now.after(Duration::from_secs(3));
        assert_eq!(deadline.left(now), Duration::from_secs(3));
        assert_eq!(now.left(deadline), Duration::ZERO);
        assert_eq!(deadline.micros_since(now), 3_000_000);
    }

    #[test]
    fn a_new_time_is_accepted_once_it_is_stable() {
        for to in [HOUR_US + 90_000_000, HOUR_US - 90_000_000] {
            let (moved, stamps) = movable();
            let before = stamps.stamp();
            moved.store(to, Ordering::Relaxed);
            assert!(stamps.has_jumped());
            assert!(stamps.stamp().0.abs_diff(before.0) < 60_000_000);
            assert!(!stamps.follow(), "not at once");
            pass(&stamps, NEW_TIME_BELIEVED_AFTER);
            assert!(stamps.follow());
            assert!(stamps.has_jumped(), "until that is on record");
            assert!(stamps.stamp().0.abs_diff(before.0) > 60_000_000);
            stamps.settled();
            assert!(!stamps.has_jumped());
            assert!(!stamps.follow());
        }
    }

    #[test]
    fn a_jump_that_is_reverted_is_never_accepted() {
        let (moved, stamps) = movable();
        let before = stamps.stamp();
        moved.store(2 * HOUR_US, Ordering::Relaxed);
        assert!(stamps.has_jumped());
        moved.store(HOUR_US, Ordering::Relaxed);
        assert!(!stamps.has_jumped());
        assert!(!stamps.follow());
        assert!(stamps.stamp().0.abs_diff(before.0) < 60_000_000);
    }

    #[test]
    fn an_unstable_clock_is_not_accepted() {
        let (moved, stamps) = movable();
        for hours in 2..9 {
            moved.store(hours * HOUR_US, Ordering::Relaxed);
            assert!(stamps.has_jumped());
            pass(&stamps, NEW_TIME_BELIEVED_AFTER / 2);
            assert!(!stamps.follow(), "{hours}");
        }
    }

    #[test]
    fn a_jump_of_months_is_not_accepted_automatically() {
        let (moved, stamps) = movable();
        moved.store(FOLLOWED_US + 2 * HOUR_US, Ordering::Relaxed);
        assert!(stamps.has_jumped());
        pass(&stamps, NEW_TIME_BELIEVED_AFTER * 9);
        assert!(!stamps.follow());
        assert!(stamps.has_jumped());
    }
}
