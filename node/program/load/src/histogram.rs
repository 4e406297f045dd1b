//! A latency histogram with a precision of 1 %.

use hdrhistogram::Histogram;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Longer latencies are clamped to this: a day, in microseconds.
const LONGEST_US: u64 = 86_400_000_000;
/// The histogram's precision in significant digits.
const DIGITS: u8 = 2;
/// The most bins accepted when reading a report.
const BINS_MAX: usize = 1 << 16;

/// Call latencies in microseconds. In JSON, a list of `[microseconds, calls]`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LatencyHistogram(Histogram<u64>);

/// One histogram bin: a latency range and its number of calls.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Bin {
    /// The inclusive lower bound.
    pub(crate) from: u64,
    /// The exclusive upper bound.
    pub(crate) to: u64,
    pub(crate) calls: u64,
}

impl Default for LatencyHistogram {
    fn default() -> Self {
        let times = Histogram::new_with_bounds(1, LONGEST_US, DIGITS);
        Self(times.expect("the bounds are valid"))
    }
}

impl LatencyHistogram {
    pub(crate) fn record(&mut self, us: u64) {
        self.0.saturating_record(us);
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.0.add(&other.0).expect("all have the same bounds");
    }

    pub(crate) fn clear(&mut self) {
        self.0.reset();
    }

    pub(crate) fn calls(&self) -> u64 {
        self.0.len()
    }

    /// The latency at this quantile, in microseconds. `None` without calls.
    pub(crate) fn quantile(&self, quantile: f64) -> Option<f64> {
        let bins = self.bins().map(|bin| (bin, bin.calls as f64));
        within(bins, self.calls() as f64, quantile)
    }

    /// The longest, in microseconds.
    pub(crate) fn longest(&self) -> Option<f64> {
        (self.calls() > 0).then(|| self.0.max() as f64)
    }

    pub(crate) fn mean(&self) -> Option<f64> {
        (self.calls() > 0).then(|| self.0.mean())
    }

    pub(crate) fn bins(&self) -> impl Iterator<Item = Bin> {
        self.0.iter_recorded().map(|bin| {
            let us = bin.value_iterated_to();
            Bin {
                from: self.0.lowest_equivalent(us),
                to: self.0.next_non_equivalent(us),
                calls: bin.count_at_value(),
            }
        })
    }
}

/// The latency at a quantile of `all` calls. It interpolates linearly within a bin, so that two
/// runs do not appear to differ by a bin's width.
pub(crate) fn within(
    bins: impl Iterator<Item = (Bin, f64)>,
    all: f64,
    quantile: f64,
) -> Option<f64> {
    let wanted = all * quantile;
    let mut before = 0.0;
    let mut last = None;
    for (bin, calls) in bins.filter(|(_, calls)| *calls > 0.0) {
        let from = bin.from as f64;
        let to = bin.to as f64;
        if before + calls >= wanted {
            return Some(from + (to - from) * (wanted - before) / calls);
        }
        before += calls;
        last = Some(to);
    }
    last
}

impl Serialize for LatencyHistogram {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.bins().map(|bin| (bin.from, bin.calls)))
    }
}

impl<'de> Deserialize<'de> for LatencyHistogram {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bins: Vec<(u64, u64)> = Vec::deserialize(deserializer)?;
        if bins.len() > BINS_MAX {
            return Err(D::Error::custom("more times than any run has"));
        }
        let mut times = Self::default();
        for (us, calls) in bins {
            times.0.saturating_record_n(us, calls);
        }
        Ok(times)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(all: impl IntoIterator<Item = u64>) -> LatencyHistogram {
        let mut times = LatencyHistogram::default();
        all.into_iter().for_each(|us| times.record(us));
        times
    }

    #[test]
    fn a_quantile_is_within_one_percent_of_the_true_one() {
        let times = times(1..=100_000);
        for (quantile, true_us) in [(0.5, 50_000.0), (0.9, 90_000.0), (0.999, 99_900.0)] {
            let found = times.quantile(quantile).unwrap();
            assert!((found / true_us - 1.0).abs() < 0.01, "{quantile}: {found}");
        }
        assert_eq!(LatencyHistogram::default().quantile(0.5), None);
    }

    #[test]
    fn a_histogram_round_trips_through_json() {
        let times = times([0, 1, 255, 256, 70_000, 3_000_000, u64::MAX]);
        let text = serde_json::to_string(&times).unwrap();
        assert!(text.starts_with("[[0,1],[1,1],[255,1],[256,1],"), "{text}");
        let read: LatencyHistogram = serde_json::from_str(&text).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), text);
        assert_eq!(read.quantile(0.5), times.quantile(0.5));
    }
}
