//! One thread's statistics for one endpoint, bucketed by the time at which calls were due.

use std::collections::BTreeMap;

use crate::fault::{CallFault, FaultKind};
use crate::histogram::LatencyHistogram;
use crate::steps::StepTally;

/// Calls that were due in one slice of the run.
#[derive(Clone, Debug, Default)]
pub(crate) struct SliceTally {
    pub(crate) right: u64,
    pub(crate) wrong: u64,
    pub(crate) lost: u64,
    pub(crate) unsent: u64,
    /// Successful responses that arrived in this slice, whenever their calls were due.
    pub(crate) came: u64,
    /// Latencies, measured from when each call was due. `None` until the first is recorded.
    pub(crate) times: Option<Box<LatencyHistogram>>,
}

/// How often a fault occurred, and the server's first error message for it.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultTally {
    pub(crate) calls: u64,
    pub(crate) words: Option<String>,
}

/// The statistics since the last progress report.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecentTally {
    pub(crate) right: u64,
    pub(crate) failed: u64,
    pub(crate) times: LatencyHistogram,
}

/// The figures of one thread and one endpoint.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoadTally {
    pub(crate) slices: Vec<SliceTally>,
    pub(crate) faults: BTreeMap<CallFault, FaultTally>,
    /// How late the generator itself was with each call.
    pub(crate) behind: LatencyHistogram,
    /// The total size of all successful response messages.
    pub(crate) bytes: u64,
    /// The number of messages that preceded responses in streams.
    pub(crate) before: u64,
    /// The most connections that were open at once.
    pub(crate) lines: usize,
    pub(crate) steps: StepTally,
    recent: RecentTally,
}

/// A successful response's size, and the number of messages that preceded it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResponseSize {
    pub(crate) bytes: usize,
    pub(crate) before: u64,
}

impl LoadTally {
    pub(crate) fn new(slices: usize) -> Self {
        Self { slices: vec![SliceTally::default(); slices], ..Self::default() }
    }

    /// Records a successful response, `us` microseconds after the call was due. `came` is the slice
    /// in which it arrived, or `None` if that was outside all slices.
    pub(crate) fn right(
        &mut self,
        slice: usize,
        us: u64,
        came: Option<usize>,
        weight: ResponseSize,
    ) {
        if let Some(slice) = self.slices.get_mut(slice) {
            slice.right += 1;
            slice.times.get_or_insert_default().record(us);
        }
        if let Some(slice) = came.and_then(|came| self.slices.get_mut(came)) {
            slice.came += 1;
        }
        self.recent.right += 1;
        self.recent.times.record(us);
        self.bytes += u64::try_from(weight.bytes).unwrap_or(0);
        self.before += weight.before;
    }

    /// Records a failure, `us` microseconds after the call was due. `words` gives the server's
    /// message.
    pub(crate) fn failed(
        &mut self,
        slice: usize,
        us: u64,
        fault: CallFault,
        words: impl FnOnce() -> Option<String>,
    ) {
        if let Some(slice) = self.slices.get_mut(slice) {
            match fault.kind() {
                FaultKind::Wrong => slice.wrong += 1,
                FaultKind::Lost => slice.lost += 1,
                FaultKind::Unsent => slice.unsent += 1,
            }
            // Omitting the slowest calls would make the latencies look better than they are.
            if fault.is_slow() {
                slice.times.get_or_insert_default().record(us);
            }
        }
        self.recent.failed += 1;
        let met =
            self.faults.entry(fault).or_insert_with(|| FaultTally { calls: 0, words: words() });
        met.calls += 1;
    }

    /// Moves the statistics collected since the previous call into `all`.
    pub(crate) fn take_recent(&mut self, all: &mut RecentTally) {
        all.right += self.recent.right;
        all.failed += self.recent.failed;
        all.times.add(&self.recent.times);
        self.recent.right = 0;
        self.recent.failed = 0;
        self.recent.times.clear();
    }

    /// Adds another thread's figures.
    pub(crate) fn add(&mut self, other: &Self) {
        for (slice, more) in self.slices.iter_mut().zip(&other.slices) {
            slice.right += more.right;
            slice.wrong += more.wrong;
            slice.lost += more.lost;
            slice.unsent += more.unsent;
            slice.came += more.came;
            if let Some(times) = &more.times {
                slice.times.get_or_insert_default().add(times);
            }
        }
        for (fault, more) in &other.faults {
            let met = self.faults.entry(*fault).or_default();
            met.calls += more.calls;
            met.words = met.words.take().or_else(|| more.words.clone());
        }
        self.behind.add(&other.behind);
        self.steps.add(&other.steps);
        self.bytes += other.bytes;
        self.before += other.before;
        self.lines += other.lines;
    }
}
