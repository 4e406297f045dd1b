//! Times interleaved rounds by thread CPU time, because wall time on a shared machine includes
//! other processes' work.

use std::fmt;
use std::hint::black_box;

use rustix::time::{ClockId, clock_gettime};

/// Rounds per implementation.
pub const ROUNDS: usize = 15;
/// Nanoseconds that one round should take.
const ROUND_NS: u64 = 20_000_000;

/// Returns whether the call with this body is allowed.
pub type Decide<'w> = Box<dyn FnMut(&[u8]) -> bool + 'w>;

/// An implementation of the decision to measure.
pub struct Contender<'w> {
    /// The name in tables.
    pub name: &'static str,
    pub allows: Decide<'w>,
}

impl<'w> Contender<'w> {
    pub fn new(name: &'static str, allows: impl FnMut(&[u8]) -> bool + 'w) -> Self {
        Self { name, allows: Box::new(allows) }
    }
}

impl fmt::Debug for Contender<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Way").field(&self.name).finish()
    }
}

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

/// The CPU nanoseconds to run `work` `times` times.
fn time(times: u64, mut work: impl FnMut()) -> u64 {
    let start = thread_ns();
    for _ in 0..times {
        work();
    }
    thread_ns() - start
}

/// The CPU nanoseconds per run of each closure: the median of interleaved rounds.
pub fn interleaved(works: &mut [&mut dyn FnMut()]) -> Vec<u64> {
    let times: Vec<u64> = works
        .iter_mut()
        .map(|work| {
            let once = time(8, &mut *work) / 8;
            (ROUND_NS / once.max(1)).max(4)
        })
        .collect();
    let mut rounds: Vec<Vec<u64>> = vec![Vec::new(); works.len()];
    for _ in 0..ROUNDS {
        for ((work, times), figures) in works.iter_mut().zip(&times).zip(&mut rounds) {
            figures.push(time(*times, &mut *work));
        }
    }
    rounds.into_iter().zip(times).map(|(figures, times)| median(figures) / times).collect()
}

/// The CPU nanoseconds that each implementation takes for one decision on `body`.
pub fn decisions(ways: &mut [Contender<'_>], body: &[u8]) -> Vec<u64> {
    let mut works: Vec<_> = ways
        .iter_mut()
        .map(|way| {
            || {
                black_box((way.allows)(black_box(body)));
            }
        })
        .collect();
    let mut works: Vec<&mut dyn FnMut()> =
        works.iter_mut().map(|work| work as &mut dyn FnMut()).collect();
    interleaved(&mut works)
}

fn median(mut figures: Vec<u64>) -> u64 {
    figures.sort_unstable();
    figures.get(figures.len() / 2).copied().unwrap_or_default()
}
