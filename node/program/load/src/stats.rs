//! One thread's statistics for one endpoint and stage, bucketed by the time at which calls were
//! due.

use std::collections::{BTreeMap, BTreeSet};

use crate::fault::{CallFault, FaultKind, words};
use crate::histogram::LatencyHistogram;
use crate::report::ClassCounts;
use crate::steps::{PolicyLimit, ServerTiming, StepTally};

/// The most rules that are counted apart. A server that imitates a gateway can make up any number.
const RULES_MAX: usize = 200;
/// A gateway's advice ends with this, unless it has only counted the denial.
const CALL_ID: &[u8] = b"Call ID: ";

/// Calls that were due in one slice of the run.
#[derive(Clone, Debug, Default)]
pub(crate) struct SliceTally {
    pub(crate) right: u64,
    pub(crate) wrong: u64,
    pub(crate) lost: u64,
    pub(crate) unsent: u64,
    pub(crate) counts: ClassCounts,
    /// Expected responses that arrived in this slice, whenever their calls were due.
    pub(crate) came: u64,
    /// Latencies, measured from when each call was due. `None` until the first is recorded.
    pub(crate) times: Option<Box<LatencyHistogram>>,
    /// The times of the gateway's decisions.
    pub(crate) decisions: Option<Box<LatencyHistogram>>,
}

/// How often a fault occurred, and the server's first error message for it.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultTally {
    pub(crate) calls: u64,
    pub(crate) words: Option<String>,
}

/// The calls that one rule has denied, or sent for approval.
#[derive(Clone, Debug, Default)]
pub(crate) struct RuleTally {
    pub(crate) calls: u64,
    pub(crate) limit: Option<PolicyLimit>,
    /// The indexes of their tools in the mix.
    pub(crate) tools: BTreeSet<usize>,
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
    /// By the decision, and the rule's name or else its message.
    pub(crate) rules: BTreeMap<(CallFault, String), RuleTally>,
    /// Denials that the gateway has delayed and only counted.
    pub(crate) delayed_denials: u64,
    /// How late the generator itself was with each call.
    pub(crate) behind: LatencyHistogram,
    /// The total size of all expected response messages.
    pub(crate) bytes: u64,
    /// The number of messages that preceded responses in streams.
    pub(crate) before: u64,
    /// The most connections that were open at once.
    pub(crate) connections: usize,
    pub(crate) steps: StepTally,
    recent: RecentTally,
}

/// How one call has ended.
#[derive(Debug, Default)]
pub(crate) struct EndedCall<'c> {
    /// The slice in which it was due.
    pub(crate) slice: usize,
    /// The slice in which it ended, or `None` if that was outside all slices.
    pub(crate) ended_in: Option<usize>,
    /// The time since it was due.
    pub(crate) us: u64,
    pub(crate) fault: Option<CallFault>,
    /// Whether the test takes this ending for a right one.
    pub(crate) is_expected: bool,
    /// The index of its tool in the mix.
    pub(crate) tool: usize,
    pub(crate) message: &'c [u8],
    /// The number of messages that preceded the response.
    pub(crate) before: u64,
    pub(crate) timing: Option<ServerTiming>,
    /// The token, which no report may repeat.
    pub(crate) secret: Option<&'c str>,
}

impl LoadTally {
    pub(crate) fn new(slices: usize) -> Self {
        Self { slices: vec![SliceTally::default(); slices], ..Self::default() }
    }

    pub(crate) fn record(&mut self, call: EndedCall<'_>) {
        if let Some(slice) = self.slices.get_mut(call.slice) {
            slice.record(&call);
        }
        if let Some(timing) = &call.timing {
            self.steps.record(timing);
        }
        if call.is_expected {
            if let Some(slice) = call.ended_in.and_then(|index| self.slices.get_mut(index)) {
                slice.came += 1;
            }
            self.recent.right += 1;
            self.recent.times.record(call.us);
            self.bytes += call.message.len() as u64;
            self.before += call.before;
        } else {
            self.recent.failed += 1;
        }
        match call.fault {
            None => {}
            Some(decision) if decision.is_decision() => self.record_rule(decision, call),
            Some(fault) => {
                let first = || FaultTally { calls: 0, words: words(call.message, call.secret) };
                self.faults.entry(fault).or_insert_with(first).calls += 1;
            }
        }
    }

    fn record_rule(&mut self, decision: CallFault, call: EndedCall<'_>) {
        let has = |text: &[u8]| memchr::memmem::find(call.message, text).is_some();
        if has(b"[POLICY DENIED]") && !has(CALL_ID) {
            self.delayed_denials += 1;
        }
        let (rule, limit) = call.timing.map_or((None, None), |timing| (timing.rule, timing.limit));
        let rule = rule.unwrap_or_else(|| {
            let message = words(call.message, call.secret).unwrap_or_default();
            // What follows differs for each request.
            message.split(" Request ").next().unwrap_or_default().to_owned()
        });
        let mut key = (decision, rule);
        if self.rules.len() >= RULES_MAX && !self.rules.contains_key(&key) {
            "other rules".clone_into(&mut key.1);
        }
        let tally = self.rules.entry(key).or_default();
        tally.calls += 1;
        tally.tools.insert(call.tool);
        tally.limit = limit.or_else(|| tally.limit.take());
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

    /// Adds another thread's figures, or those of another stage if this tally has no slices.
    pub(crate) fn add(&mut self, other: &Self) {
        for (slice, more) in self.slices.iter_mut().zip(&other.slices) {
            slice.add(more);
        }
        for (fault, more) in &other.faults {
            let tally = self.faults.entry(*fault).or_default();
            tally.calls += more.calls;
            tally.words = tally.words.take().or_else(|| more.words.clone());
        }
        for (key, more) in &other.rules {
            let tally = self.rules.entry(key.clone()).or_default();
            tally.calls += more.calls;
            tally.tools.extend(&more.tools);
            tally.limit = tally.limit.take().or_else(|| more.limit.clone());
        }
        self.behind.add(&other.behind);
        self.steps.add(&other.steps);
        self.delayed_denials += other.delayed_denials;
        self.bytes += other.bytes;
        self.before += other.before;
        self.connections += other.connections;
    }
}

impl SliceTally {
    fn record(&mut self, call: &EndedCall<'_>) {
        match call.fault {
            None => self.counts.allowed += 1,
            Some(CallFault::Denied) => self.counts.denied += 1,
            Some(CallFault::Asked) => self.counts.asked += 1,
            Some(fault) if fault.is_rejection() => self.counts.rejected += 1,
            Some(_) => self.counts.failed += 1,
        }
        let unexpected = if call.is_expected { None } else { call.fault };
        match unexpected.map(CallFault::kind) {
            None => self.right += 1,
            Some(FaultKind::Wrong) => self.wrong += 1,
            Some(FaultKind::Lost) => self.lost += 1,
            Some(FaultKind::Unsent) => self.unsent += 1,
        }
        // Omitting the slowest calls would make the latencies look better than they are.
        if unexpected.is_none_or(CallFault::is_slow) {
            self.times.get_or_insert_default().record(call.us);
        }
        if let Some(us) = call.timing.as_ref().and_then(ServerTiming::decision_us) {
            self.decisions.get_or_insert_default().record(us);
        }
    }

    fn add(&mut self, other: &Self) {
        self.right += other.right;
        self.wrong += other.wrong;
        self.lost += other.lost;
        self.unsent += other.unsent;
        self.came += other.came;
        self.counts = self.counts.plus(other.counts);
        for (own, more) in
            [(&mut self.times, &other.times), (&mut self.decisions, &other.decisions)]
        {
            if let Some(more) = more {
                own.get_or_insert_default().add(more);
            }
        }
    }
}
