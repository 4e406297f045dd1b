//! The schedule of one stage's calls: a constant or ramped rate, or a closed loop. Two endpoints
//! that are compared take turns.

use std::time::Duration;

use crate::clock::SECOND;

/// The approximate number of time slices for which a run collects separate statistics.
const SLICES: u64 = 100;
/// The fewest slices of a stage, so that its start can be compared with its end.
const SLICES_MIN: u64 = 3;
/// The shortest slice that is worth a point of a curve.
const SLICE_MIN: u64 = SECOND / 10;
/// The minimum and maximum number of turns for each of two endpoints, in all stages together.
const ROUNDS: (u64, u64) = (10, 60);
/// The length of a turn, unless that puts their number outside [`ROUNDS`].
const TURN: u64 = SECOND;

/// A part of a run, after which all calls end before the next part begins.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct LoadStage {
    /// Calls per second at its start and its end. `None` in a closed loop.
    pub(crate) rate: Option<(f64, f64)>,
    pub(crate) length: Duration,
    /// About how many stages the run has. They share its slices and turns.
    pub(crate) of: u64,
}

/// A stretch of time in which an endpoint is called.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct LoadPeriod {
    /// Nanoseconds since the stage began.
    pub(crate) begin: u64,
    pub(crate) length: u64,
    /// Calls per second at its start and its end. `None` in a closed loop.
    pub(crate) rate: Option<(f64, f64)>,
    /// The number of calls due before this period, and (`calls`) within it.
    first: u64,
    calls: u64,
}

/// The periods in which one endpoint is called.
#[derive(Clone, Debug)]
pub(crate) struct LoadPlan {
    spans: Vec<LoadPeriod>,
    /// The number of slices in each period.
    parts: u64,
}

/// A call that is due.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct DueCall {
    /// The call's number, from 0, which is unique for the endpoint and stage.
    pub(crate) number: u64,
    /// Nanoseconds since the stage began.
    pub(crate) at: u64,
    pub(crate) slice: usize,
}

/// The calls of one worker, in their order.
#[derive(Debug)]
pub(crate) struct Schedule<'p> {
    plan: &'p LoadPlan,
    span: usize,
    next: u64,
    /// The number of workers; each takes every n-th call.
    every: u64,
}

/// The next action of an idle connection in a closed loop.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum NextAction {
    /// Send the next call, and count it in this slice.
    Call(usize),
    /// Wait until this time, because it is the other endpoint's turn.
    Wait(u64),
    Over,
}

impl LoadPlan {
    /// One plan for each endpoint; all of them together take the stage's length.
    pub(crate) fn of(stage: LoadStage, endpoints: u64) -> Vec<Self> {
        let length = u64::try_from(stage.length.as_nanos()).unwrap_or(u64::MAX);
        let rounds = match endpoints {
            0 | 1 => 1,
            several => {
                let of_run = length.saturating_mul(stage.of) / TURN / several;
                of_run.clamp(ROUNDS.0, ROUNDS.1).div_ceil(stage.of)
            }
        };
        let turns = rounds * endpoints.max(1);
        let turn = length / turns;
        let parts = (SLICES / stage.of / rounds).min(turn / SLICE_MIN);
        let parts = parts.max(SLICES_MIN.div_ceil(rounds));
        let plan = |endpoint| {
            let mut spans: Vec<LoadPeriod> = Vec::new();
            for at in (0..turns).filter(|turn| endpoint_of_turn(*turn, endpoints) == endpoint) {
                let before = spans.last().map_or(0, |span| span.first + span.calls);
                let rate = stage.rate.map(|rate| part_of(rate, at, turns));
                spans.push(LoadPeriod::new(at * turn, turn, rate, before));
            }
            Self { spans, parts }
        };
        (0..endpoints).map(plan).collect()
    }

    /// When it is over, in nanoseconds since the stage began.
    pub(crate) fn end(&self) -> u64 {
        self.spans.last().map_or(0, LoadPeriod::end)
    }

    /// The total number of calls. `None` in a closed loop.
    pub(crate) fn calls(&self) -> Option<u64> {
        let last = self.spans.last()?;
        last.rate.map(|_| last.first + last.calls)
    }

    /// Begin, length and rate of each slice.
    pub(crate) fn slices(&self) -> impl Iterator<Item = (u64, u64, Option<f64>)> {
        self.spans.iter().flat_map(move |span| {
            let length = span.length / self.parts;
            (0..self.parts).map(move |part| {
                let middle = (part as f64 + 0.5) / self.parts as f64;
                let rate = span.rate.map(|(from, to)| from + (to - from) * middle);
                (span.begin + part * length, length, rate)
            })
        })
    }

    /// The calls of one of several workers.
    pub(crate) fn schedule(&self, worker: u64, workers: u64) -> Schedule<'_> {
        Schedule { plan: self, span: 0, next: worker, every: workers.max(1) }
    }

    /// The next action at this time, in a closed loop.
    pub(crate) fn next(&self, at: u64) -> NextAction {
        let begun = self.spans.partition_point(|span| span.begin <= at);
        if let Some(slice) = self.slice(at) {
            return NextAction::Call(slice);
        }
        match self.spans.get(begun) {
            Some(span) => NextAction::Wait(span.begin),
            None => NextAction::Over,
        }
    }

    /// The slice that has this time, if the endpoint is called then.
    pub(crate) fn slice(&self, at: u64) -> Option<usize> {
        let begun = self.spans.partition_point(|span| span.begin <= at);
        let span = begun.checked_sub(1)?;
        self.spans
            .get(span)
            .filter(|found| at < found.end())
            .map(|found| self.slice_in(span, found, at))
    }

    fn slice_in(&self, index: usize, span: &LoadPeriod, at: u64) -> usize {
        let part = at.saturating_sub(span.begin) / (span.length / self.parts).max(1);
        let part = usize::try_from(part.min(self.parts - 1)).unwrap_or(0);
        let parts = usize::try_from(self.parts).unwrap_or(1);
        index * parts + part
    }
}

impl LoadPeriod {
    fn new(begin: u64, length: u64, rate: Option<(f64, f64)>, first: u64) -> Self {
        let seconds = length as f64 / SECOND as f64;
        // The epsilon stops a rounding error from dropping a call.
        let calls = rate.map_or(0, |(from, to)| whole((from + to) / 2.0 * seconds + 1e-6));
        Self { begin, length, rate, first, calls }
    }

    fn end(&self) -> u64 {
        self.begin + self.length
    }

    /// When the call with this number is due: the time at which the integral of the rate reaches
    /// it.
    fn due(&self, number: u64) -> u64 {
        let calls = number.saturating_sub(self.first) as f64;
        let (from, to) = self.rate.unwrap_or_default();
        let grows = (to - from) / (self.length as f64 / SECOND as f64);
        let root = (from * from + 2.0 * calls * grows).max(0.0).sqrt();
        let seconds = if calls > 0.0 { 2.0 * calls / (from + root) } else { 0.0 };
        self.begin + whole(seconds * SECOND as f64).min(self.length.saturating_sub(1))
    }
}

impl Iterator for Schedule<'_> {
    type Item = DueCall;

    fn next(&mut self) -> Option<DueCall> {
        loop {
            let span = self.plan.spans.get(self.span)?;
            if self.next >= span.first + span.calls {
                self.span += 1;
                continue;
            }
            let number = self.next;
            self.next += self.every;
            let at = span.due(number);
            let slice = self.plan.slice_in(self.span, span, at);
            return Some(DueCall { number, at, slice });
        }
    }
}

/// The endpoint that has this turn. Every other round reverses the order, so that a gradual
/// slowdown affects both equally.
fn endpoint_of_turn(turn: u64, endpoints: u64) -> u64 {
    let round = turn / endpoints;
    let place = turn % endpoints;
    if round.is_multiple_of(2) { place } else { endpoints - 1 - place }
}

/// The part of a stage's rates that one of its turns has.
fn part_of(ramp: (f64, f64), turn: u64, turns: u64) -> (f64, f64) {
    let (from, to) = ramp;
    let rate = |turn: u64| from + (to - from) * turn as f64 / turns as f64;
    (rate(turn), rate(turn + 1))
}

/// Rounds a non-negative number down.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "beyond the whole numbers it is the nearest of them"
)]
pub(crate) fn whole(number: f64) -> u64 {
    number as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(dues: impl Iterator<Item = DueCall>) -> Vec<f64> {
        dues.map(|due| due.at as f64 / SECOND as f64).collect()
    }

    fn stage(rate: Option<(f64, f64)>, seconds: u64) -> LoadStage {
        LoadStage { rate, length: Duration::from_secs(seconds), of: 1 }
    }

    fn one(rate: (f64, f64), seconds: u64) -> LoadPlan {
        LoadPlan::of(stage(Some(rate), seconds), 1).pop().expect("there is one endpoint")
    }

    #[test]
    fn a_steady_rate_is_even_and_threads_share_it() {
        let plan = one((4.0, 4.0), 2);
        let all = seconds(plan.schedule(0, 1));
        assert_eq!(all, [0.0, 0.25, 0.5, 0.75, 1.0, 1.25, 1.5, 1.75]);
        assert_eq!(plan.calls(), Some(8));
        assert_eq!(seconds(plan.schedule(1, 3)), [0.25, 1.0, 1.75]);
        let numbers: Vec<u64> = plan.schedule(1, 3).map(|due| due.number).collect();
        assert_eq!(numbers, [1, 4, 7]);
    }

    #[test]
    fn a_ramp_has_as_many_calls_as_its_mean_rate() {
        for (from, to) in [(0.0, 100.0), (100.0, 0.0), (20.0, 80.0)] {
            let plan = one((from, to), 10);
            assert_eq!(plan.calls(), Some(500));
            let all = seconds(plan.schedule(0, 1));
            assert!(all.is_sorted());
            let half = all.iter().filter(|at| **at < 5.0).count() as f64;
            let wanted = (from + (from + to) / 2.0) / 2.0 * 5.0;
            assert!((half - wanted).abs() <= 1.0, "{from}..{to}: {half}");
        }
    }

    #[test]
    fn two_endpoints_take_turns_and_are_never_called_at_once() {
        let plans = LoadPlan::of(stage(None, 20), 2);
        let [one, other] = plans.as_slice() else {
            panic!("two endpoints: {plans:?}");
        };
        assert_eq!((one.spans.len(), other.spans.len()), (10, 10));
        for tenth in 0..200 {
            let at = tenth * SECOND / 10;
            assert_ne!(one.slice(at).is_some(), other.slice(at).is_some(), "{tenth}");
        }
        assert_eq!(other.next(0), NextAction::Wait(SECOND));
        assert_eq!(one.next(20 * SECOND), NextAction::Over);
        // The order changes with each round.
        let begins: Vec<u64> = one.spans.iter().map(|span| span.begin / SECOND).collect();
        assert_eq!(begins, [0, 3, 4, 7, 8, 11, 12, 15, 16, 19]);
    }
}
