//! Prometheus metrics. `table` defines each metric once, for `/metrics` and for the manual.

pub mod table;

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Metric, Registry};

use tollbook_audit::Micros;

/// One metric.
#[derive(Debug)]
pub struct MetricDefinition {
    /// The name without the `_total` suffix.
    name: &'static str,
    kind: MetricType,
    labels: &'static [&'static str],
    help: &'static str,
}

/// The samples of one request for `/metrics`.
///
/// A label's value must be a fixed string, or the validated name of a server, a node or a
/// destination. It must never be anything that a client chose, and it is not escaped.
#[derive(Debug, Default)]
pub struct Scrape(Vec<(&'static MetricDefinition, Vec<ScrapedSeries>)>);

type ScrapedSeries = (Vec<(&'static str, String)>, Box<dyn Metric>);

/// A histogram that was counted elsewhere.
#[derive(Debug)]
pub struct CountedHistogram {
    /// The sum of all values.
    pub sum: f64,
    /// Each bucket's upper bound and its own count. The last bound is infinity.
    pub buckets: Vec<(f64, u64)>,
}

impl Scrape {
    /// Adds a series, with the values of the metric's labels in their order.
    pub fn add(&mut self, metric: &'static MetricDefinition, labels: &[&str], value: impl Metric) {
        let values = labels.iter().map(|value| (*value).to_owned());
        let labels = metric.labels.iter().copied().zip(values).collect();
        let series: ScrapedSeries = (labels, Box::new(value));
        match self.0.iter_mut().find(|(known, _)| known.name == metric.name) {
            Some((_, all)) => all.push(series),
            None => self.0.push((metric, vec![series])),
        }
    }

    /// Adds a counter or a gauge with a whole number.
    pub fn count(&mut self, metric: &'static MetricDefinition, labels: &[&str], value: u64) {
        if matches!(metric.kind, MetricType::Counter) {
            self.add(metric, labels, ConstCounter::new(value));
        } else {
            self.add(metric, labels, ConstGauge::new(value));
        }
    }

    /// Adds a gauge that is 1 or 0.
    pub fn flag(&mut self, metric: &'static MetricDefinition, labels: &[&str], is_set: bool) {
        self.count(metric, labels, is_set.into());
    }

    /// Adds a counter or a gauge with a fraction.
    pub fn number(&mut self, metric: &'static MetricDefinition, labels: &[&str], value: f64) {
        if matches!(metric.kind, MetricType::Counter) {
            self.add(metric, labels, ConstCounter::new(value));
        } else {
            self.add(metric, labels, ConstGauge::new(value));
        }
    }

    /// Adds a gauge with seconds since the Unix epoch, or 0 for never.
    pub fn time(&mut self, metric: &'static MetricDefinition, labels: &[&str], at: Option<Micros>) {
        self.count(metric, labels, at.map_or(0, |time| time.0 / 1_000_000));
    }

    /// The text of the scrape.
    #[must_use]
    pub fn into_text(self) -> String {
        let mut registry = Registry::default();
        let mut text = String::new();
        registry.register_collector(Box::new(self));
        encode(&mut text, &registry).map_or_else(|_| String::new(), |()| text)
    }
}

/// Converts a scrape to Prometheus's older text format. There, the help text and the type of a
/// counter belong to its name with `_total`.
#[must_use]
pub fn to_prometheus_text(open_metrics: &str) -> String {
    let lines = open_metrics.lines();
    let counters = lines.filter_map(|it| it.strip_prefix("# TYPE ")?.strip_suffix(" counter"));
    counters.fold(open_metrics.to_owned(), |text, name| {
        text.replace(&format!("# HELP {name} "), &format!("# HELP {name}_total "))
            .replace(&format!("# TYPE {name} "), &format!("# TYPE {name}_total "))
    })
}

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (metric, all) in &self.0 {
            let mut encoder =
                encoder.encode_descriptor(metric.name, metric.help, None, metric.kind)?;
            match all.as_slice() {
                [(labels, value)] if labels.is_empty() => value.encode(encoder)?,
                all => all
                    .iter()
                    .try_for_each(|(labels, value)| value.encode(encoder.encode_family(labels)?))?,
            }
        }
        Ok(())
    }
}

impl EncodeMetric for CountedHistogram {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let count = self.buckets.iter().map(|(_, count)| count).sum();
        encoder.encode_histogram::<NoLabelSet>(self.sum, count, &self.buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}
