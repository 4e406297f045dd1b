//! Tests whether two endpoints or two runs differ significantly, with a block bootstrap.
//!
//! Each run is cut into equal time slices, which are resampled with replacement 1,000 times. Whole
//! slices are drawn rather than calls, because neighbouring calls are correlated. Paired slices,
//! such as the alternating turns of two endpoints, are drawn together.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::histogram::{Bin, LatencyHistogram, within};
use crate::report::{LoadReport, SliceReport};

/// The name and version of a comparison's JSON format.
pub(crate) const FORM: &str = "tollbook.load-comparison/1";
/// The most blocks that a run is cut into, and the fewest that allow a conclusion.
const PARTS: (usize, usize) = (20, 5);
/// The number of bootstrap resamples.
const DRAWS: usize = 1_000;
/// The fewest calls above a quantile for it to be compared.
const BEYOND_MIN: f64 = 10.0;
/// Describes the method in reports.
pub(crate) const METHOD: &str =
    "95 % confidence intervals from a block bootstrap (up to 20 time slices per run)";

/// The comparison of two runs.
#[derive(Clone, Debug, Serialize)]
pub struct Comparison {
    pub(crate) form: &'static str,
    pub method: &'static str,
    pub figures: Vec<ComparedMetric>,
}

/// One metric of both runs.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ComparedMetric {
    pub name: &'static str,
    pub unit: &'static str,
    pub one: Option<f64>,
    pub other: Option<f64>,
    /// `other` minus `one`: the estimate, and the bounds of its confidence interval.
    pub(crate) difference: Option<[f64; 3]>,
    pub(crate) verdict: Significance,
}

/// Whether a difference is statistically significant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Significance {
    /// The second run's value is significantly higher.
    Higher,
    /// The second run's value is significantly lower.
    Lower,
    /// The difference is not significant.
    Chance,
    /// There are too few calls, or too little time.
    TooFew,
}

/// A figure that is compared: its name, and its quantile, or `None` for the responses per second.
type ComparedFigure = (&'static str, Option<f64>);

const CALL_FIGURES: [ComparedFigure; 4] =
    [("answers", None), ("p50", Some(0.5)), ("p90", Some(0.9)), ("p99", Some(0.99))];
const DECISION_FIGURES: [ComparedFigure; 3] =
    [("decision p50", Some(0.5)), ("decision p99", Some(0.99)), ("decision p99.9", Some(0.999))];

/// A run cut into blocks for resampling. Each `Vec<f64>` has one entry per block.
struct RunSamples {
    /// Each latency bin, with its number of calls in each block.
    bins: Vec<(Bin, Vec<f64>)>,
    calls: Vec<f64>,
    came: Vec<f64>,
    seconds: Vec<f64>,
}

/// Compares the two endpoints of one report. `None` if it has only one.
pub fn compare_endpoints(report: &LoadReport) -> Option<Comparison> {
    let [one, other] = &report.endpoints[..] else {
        return None;
    };
    let took_turns = !report.setup.one_after_another;
    Some(compare(report.compared_slices(one), report.compared_slices(other), took_turns))
}

/// Compares the last endpoints of two reports.
pub fn compare_runs(one: &LoadReport, other: &LoadReport) -> Comparison {
    let [one, other] = [one, other]
        .map(|report| report.endpoints.last().map_or(&[][..], |last| report.compared_slices(last)));
    compare(one, other, false)
}

fn compare(one: &[SliceReport], other: &[SliceReport], took_turns: bool) -> Comparison {
    let rates = |run: &[SliceReport]| run.iter().map(|slice| slice.rate).collect::<Vec<_>>();
    let climbs = rates(one).windows(2).any(|two| two.first() != two.last());
    // Runs with the same rising rates are paired too, step by step.
    let is_paired = took_turns || (climbs && rates(one) == rates(other));
    let shorter = one.len().min(other.len());
    let samples = |times: fn(&SliceReport) -> &LatencyHistogram| {
        [one, other].map(|run| {
            let slices = if is_paired { run.split_at(shorter).0 } else { run };
            RunSamples::of(slices, times)
        })
    };
    let mut figures = bootstrap(&samples(|slice| &slice.times_us), &CALL_FIGURES, is_paired);
    let decisions = samples(|slice| &slice.decisions_us);
    if decisions.iter().all(|run| !run.bins.is_empty()) {
        figures.extend(bootstrap(&decisions, &DECISION_FIGURES, is_paired));
    }
    Comparison { form: FORM, method: METHOD, figures }
}

fn bootstrap(
    runs: &[RunSamples; 2],
    figures: &[ComparedFigure],
    is_paired: bool,
) -> Vec<ComparedMetric> {
    let [one, other] = runs;
    let mut chance = SeededRandom(0x746f_6c6c_626f_6f6b);
    let mut drawn: Vec<Vec<f64>> = vec![Vec::with_capacity(DRAWS); figures.len()];
    let are_enough = one.len().min(other.len()) >= PARTS.1;
    for _ in 0..if are_enough { DRAWS } else { 0 } {
        let of_one = chance.draw(one.len());
        let of_other = if is_paired { of_one.clone() } else { chance.draw(other.len()) };
        let both = one.figures(figures, &of_one).into_iter().zip(other.figures(figures, &of_other));
        for (drawn, (one, other)) in drawn.iter_mut().zip(both) {
            drawn.extend(one.zip(other).map(|(one, other)| other - one));
        }
    }
    let whole = |run: &RunSamples| run.figures(figures, &vec![1.0; run.len()]);
    let rows = figures.iter().zip(whole(one).into_iter().zip(whole(other))).zip(drawn);
    let compared = rows.map(|((&(name, quantile), (a, b)), drawn)| {
        let beyond = |run: &RunSamples| {
            let calls: f64 = run.calls.iter().sum();
            quantile.is_none_or(|quantile| calls * (1.0 - quantile) >= BEYOND_MIN)
        };
        let interval = if beyond(one) && beyond(other) { interval(drawn) } else { None };
        let estimate = a.zip(b).map(|(a, b)| b - a);
        let difference = estimate.zip(interval);
        ComparedMetric {
            name,
            unit: if quantile.is_some() { "ms" } else { "a second" },
            one: a,
            other: b,
            difference: difference.map(|(by, (low, high))| [by, low, high]),
            verdict: match difference {
                None => Significance::TooFew,
                Some((_, (low, _))) if low > 0.0 => Significance::Higher,
                Some((_, (_, high))) if high < 0.0 => Significance::Lower,
                Some(_) => Significance::Chance,
            },
        }
    });
    compared.collect()
}

/// The interval that contains 95 % of the resamples.
fn interval(mut drawn: Vec<f64>) -> Option<(f64, f64)> {
    drawn.sort_unstable_by(f64::total_cmp);
    let out = drawn.len() / 40;
    let low = drawn.get(out)?;
    let high = drawn.get(drawn.len().checked_sub(1 + out)?)?;
    Some((*low, *high))
}

impl RunSamples {
    fn of(slices: &[SliceReport], times: fn(&SliceReport) -> &LatencyHistogram) -> Self {
        let groups: Vec<&[SliceReport]> =
            slices.chunks(slices.len().div_ceil(PARTS.0).max(1)).collect();
        let mut bins: BTreeMap<u64, (Bin, Vec<f64>)> = BTreeMap::new();
        let mut calls = vec![0.0; groups.len()];
        for (part, group) in groups.iter().enumerate() {
            for bin in group.iter().flat_map(|slice| times(slice).bins()) {
                let row = bins.entry(bin.from);
                let (_, row) = row.or_insert_with(|| (bin, vec![0.0; groups.len()]));
                for counts in [&mut *row, &mut calls] {
                    if let Some(count) = counts.get_mut(part) {
                        *count += bin.calls as f64;
                    }
                }
            }
        }
        let sum = |of: fn(&SliceReport) -> f64| {
            let sums = groups.iter().map(|group| group.iter().map(of).sum());
            sums.collect::<Vec<f64>>()
        };
        Self {
            bins: bins.into_values().collect(),
            calls,
            came: sum(|slice| slice.came as f64),
            seconds: sum(|slice| slice.seconds),
        }
    }

    fn len(&self) -> usize {
        self.seconds.len()
    }

    /// The metrics of a resample in which each block occurs as often as `times` says.
    fn figures(&self, figures: &[ComparedFigure], times: &[f64]) -> Vec<Option<f64>> {
        let weigh = |counts: &[f64]| -> f64 {
            let both = counts.iter().zip(times);
            both.map(|(count, times)| count * times).sum()
        };
        let seconds = weigh(&self.seconds);
        let calls = weigh(&self.calls);
        let weighed: Vec<(Bin, f64)> =
            self.bins.iter().map(|(bin, counts)| (*bin, weigh(counts))).collect();
        let figure = |quantile: Option<f64>| match quantile {
            None => (seconds > 0.0).then(|| weigh(&self.came) / seconds),
            Some(quantile) => {
                let us = within(weighed.iter().copied(), calls, quantile);
                us.map(|us| us / 1_000.0)
            }
        };
        figures.iter().map(|(_, quantile)| figure(*quantile)).collect()
    }
}

/// A seeded random number generator, so that comparing the same files gives the same result.
struct SeededRandom(u64);

impl SeededRandom {
    /// Draws `parts - 1` blocks with replacement, and returns how often each was drawn. Drawing one
    /// fewer corrects the underestimated variance of a small sample.
    fn draw(&mut self, parts: usize) -> Vec<f64> {
        let mut times = vec![0.0; parts];
        for _ in 1..parts {
            let number = self.next() % u64::try_from(parts).unwrap_or(u64::MAX);
            if let Some(drawn) = usize::try_from(number).ok().and_then(|at| times.get_mut(at)) {
                *drawn += 1.0;
            }
        }
        times
    }

    /// `SplitMix64`.
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A run of `slices` slices whose calls take about `us` microseconds; `seed` sets the noise.
    fn run(slices: u32, us: u64, seed: u64) -> Vec<SliceReport> {
        let mut weather = SeededRandom(seed);
        let slice = |at: u32| {
            let mut times = LatencyHistogram::default();
            let slower = weather.next() % 100;
            for _ in 0..200 {
                times.record(us + slower + weather.next() % 300);
            }
            SliceReport {
                at: f64::from(at),
                seconds: 1.0,
                right: 200,
                came: 190 + weather.next() % 20,
                times_us: times,
                ..SliceReport::default()
            }
        };
        (0..slices).map(slice).collect()
    }

    fn decisions(comparison: &Comparison) -> Vec<Significance> {
        comparison.figures.iter().map(|figure| figure.verdict).collect()
    }

    #[test]
    fn a_slower_run_differs_significantly_and_an_identical_one_does_not() {
        use Significance::{Chance, Higher, Lower};
        let one = run(40, 1_000, 1);
        let slower = run(40, 1_500, 2);
        let found = compare(&one, &slower, false);
        assert_eq!(decisions(&found), [Chance, Higher, Higher, Higher]);
        let [by, low, high] = found.figures[1].difference.unwrap();
        assert!(low < by && by < high, "{low} {by} {high}");
        assert!((by - 0.5).abs() < 0.05, "{by}");
        let back = compare(&slower, &one, false);
        assert_eq!(decisions(&back), [Chance, Lower, Lower, Lower]);
        assert_eq!(decisions(&compare(&one, &one, true)), [Chance; 4]);
    }

    #[test]
    fn decision_times_are_compared_if_both_runs_have_them() {
        let with_decisions = |us: u64, seed: u64| {
            let mut slices = run(60, 1_000, seed);
            for (slice, decided) in slices.iter_mut().zip(run(60, us, seed)) {
                slice.decisions_us = decided.times_us;
            }
            slices
        };
        let found = compare(&with_decisions(10, 1), &with_decisions(400, 2), false);
        assert_eq!(decisions(&found)[4..], [Significance::Higher; 3]);
        assert_eq!(compare(&run(60, 10, 1), &with_decisions(10, 2), false).figures.len(), 4);
    }

    /// About one in twenty pairs of equivalent runs is a false positive.
    #[test]
    fn false_positives_are_rare() {
        let seems = |seed: u64| {
            let one = run(20, 1_000, seed);
            let other = run(20, 1_000, seed + 1_000);
            compare(&one, &other, false).figures[1].verdict != Significance::Chance
        };
        let wrong = (0..15).filter(|seed| seems(*seed)).count();
        assert!(wrong <= 3, "{wrong} of 15");
    }

    #[test]
    fn too_few_samples_give_no_conclusion() {
        let short = compare(&run(4, 1_000, 1), &run(40, 9_000, 2), false);
        assert_eq!(decisions(&short), [Significance::TooFew; 4]);
        let mut few = run(40, 1_000, 1);
        for slice in &mut few {
            slice.times_us = LatencyHistogram::default();
            slice.times_us.record(1_000);
        }
        let found = compare(&few, &run(40, 9_000, 2), false);
        assert_eq!(found.figures[1].verdict, Significance::Higher);
        assert_eq!(found.figures[3].verdict, Significance::TooFew);
    }
}
