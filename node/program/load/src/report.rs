//! The JSON report of a run, a public format that `docs/reference/monitoring.md` describes. All
//! displayed figures derive from it, so a saved report shows the same results later.

use serde::{Deserialize, Serialize};

use crate::fault::FaultKind;
use crate::histogram::LatencyHistogram;
use crate::steps::StepSummary;

/// The name and version of the format. Fields may be added, but none changes its meaning.
pub(crate) const FORM: &str = "tollbook.load/1";
/// Slices that a report may have: more than any run makes.
const SLICES_MAX: usize = 10_000;
/// The HTML before and after the JSON report that a page embeds.
pub(crate) const DATA_BEGIN: &str = "<script type=\"application/json\" id=\"report\">";
pub(crate) const DATA_END: &str = "</script>";

/// The report of one run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LoadReport {
    /// Always [`FORM`].
    pub(crate) form: String,
    /// The version of Tollbook that wrote the report.
    pub version: String,
    /// When the first call was due, in RFC 3339.
    pub(crate) begun: String,
    /// How long calls were made.
    pub seconds: f64,
    /// Whether a signal stopped the run early.
    pub(crate) stopped: bool,
    pub(crate) setup: Setup,
    pub(crate) generator: Generator,
    /// One endpoint, or the direct server and the gateway.
    pub endpoints: Vec<EndpointResults>,
}

/// How calls were made.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Setup {
    /// `closed`, `steady`, `steps` or `ramp`.
    pub(crate) pace: String,
    /// Calls per second at the start and at the end. `None` in a closed loop.
    pub(crate) rate: Option<(f64, f64)>,
    /// The most connections that may be open to an endpoint.
    pub(crate) connections: usize,
    pub(crate) threads: usize,
    /// Whether each call has a connection of its own.
    pub(crate) new_connections: bool,
    /// The timeout for a response, and for sending a call once it is due.
    pub(crate) timeout_seconds: f64,
    /// The size of a request's body.
    pub(crate) request_bytes: usize,
    /// Whether error responses count as successes.
    pub(crate) accept_errors: bool,
}

/// Whether the generator itself kept up.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Generator {
    /// The fraction of the time for which the busiest thread used the CPU.
    pub(crate) busy: f64,
    /// The 99th percentile of the delay that the generator itself added to calls.
    pub(crate) behind_p99_ms: f64,
}

/// The results for one endpoint.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct EndpointResults {
    /// `direct` or `gate`, where there are two.
    pub name: Option<String>,
    /// The URL without its query.
    pub url: String,
    /// The server's name and version, as it reports them.
    pub server: String,
    /// The protocol's revision.
    pub revision: String,
    /// The tool, or the method if the call is not a tool call.
    pub called: String,
    /// For other readers of the file; Tollbook recomputes it from the slices.
    pub total: LoadSummary,
    pub faults: Vec<SeenFault>,
    /// The most connections that were open at once.
    pub connections: usize,
    /// The total size of all successful responses, without headers.
    pub(crate) answer_bytes: u64,
    /// The number of messages that preceded responses in streams.
    pub(crate) messages_before: u64,
    /// Where the gateway spent the time. Empty unless it has sent `Server-Timing`.
    #[serde(default)]
    pub steps: Vec<StepSummary>,
    pub(crate) slices: Vec<SliceReport>,
}

/// The calls that failed in one way.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SeenFault {
    pub(crate) kind: FaultKind,
    pub what: String,
    /// The server's first error message for this fault.
    pub words: Option<String>,
    pub calls: u64,
}

/// The calls that were due in a stretch of the run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SliceReport {
    /// Seconds since the run began.
    pub(crate) at: f64,
    pub(crate) seconds: f64,
    /// The scheduled calls per second. `None` in a closed loop.
    pub(crate) rate: Option<f64>,
    pub(crate) right: u64,
    pub(crate) wrong: u64,
    pub(crate) lost: u64,
    pub(crate) unsent: u64,
    /// Successful responses that arrived in this slice, whenever their calls were due.
    pub(crate) came: u64,
    /// Latencies, measured from when each call was due. For a call that timed out, the time waited.
    pub(crate) times_us: LatencyHistogram,
}

/// Summary statistics for any part of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LoadSummary {
    pub calls: u64,
    pub(crate) right: u64,
    pub(crate) wrong: u64,
    pub lost: u64,
    pub(crate) unsent: u64,
    /// Successful responses per second.
    pub per_second: f64,
    pub(crate) mean_ms: Option<f64>,
    pub p50_ms: Option<f64>,
    pub(crate) p90_ms: Option<f64>,
    pub p99_ms: Option<f64>,
    pub(crate) p999_ms: Option<f64>,
    pub(crate) longest_ms: Option<f64>,
}

/// Why a file cannot be read as a report.
#[derive(Debug, thiserror::Error)]
pub enum ReportReadError {
    /// It is not a load test report.
    #[error("it is not a `tollbook load` report; pass a file that `--report` wrote")]
    Other(#[source] Option<serde_json::Error>),
    /// It has another version of the format.
    #[error("its format is `{form}`, but this version reads `{FORM}`; upgrade tollbook")]
    Newer {
        /// The format that the file declares.
        form: String,
    },
}

impl LoadReport {
    /// Reads a report from its JSON, or from the page that was made of it.
    pub fn read(text: &str) -> Result<Self, ReportReadError> {
        let inside = text.split_once(DATA_BEGIN);
        let inside = inside.and_then(|(_, rest)| rest.split_once(DATA_END));
        let text = inside.map_or(text, |(data, _)| data);
        let other = |error| ReportReadError::Other(Some(error));
        let head: ReportHeader = serde_json::from_str(text).map_err(other)?;
        if head.form != FORM {
            let is_ours = head.form.starts_with("tollbook.load/");
            return Err(if is_ours {
                let form = tollbook_base::text::shown(&head.form, 40);
                ReportReadError::Newer { form }
            } else {
                ReportReadError::Other(None)
            });
        }
        let mut report: Self = serde_json::from_str(text).map_err(other)?;
        for measured in &mut report.endpoints {
            measured.make_harmless();
            measured.total = LoadSummary::of(&measured.slices);
        }
        let slices = report.endpoints.iter().flat_map(|one| &one.slices);
        let is_odd = |slice: &SliceReport| slice.seconds <= 0.0;
        if report.endpoints.is_empty()
            || slices.clone().count() > SLICES_MAX
            || slices.clone().any(is_odd)
        {
            return Err(ReportReadError::Other(None));
        }
        Ok(report)
    }

    /// Whether every endpoint had calls, and all of them succeeded.
    pub fn is_good(&self) -> bool {
        let good =
            |one: &EndpointResults| one.total.right > 0 && one.total.right == one.total.calls;
        self.endpoints.iter().all(good)
    }

    /// Warnings that the generator itself may have distorted the results.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let Generator { busy, behind_p99_ms } = self.generator;
        let p50 = self.endpoints.iter().filter_map(|one| one.total.p50_ms);
        let p50 = p50.fold(f64::INFINITY, f64::min);
        // A delay that is small compared with the median latency does not matter.
        if behind_p99_ms > BEHIND_MS && behind_p99_ms > p50 / 10.0 {
            warnings.push(format!(
                "the load generator fell behind its schedule: 1 % of calls were sent more than \
                 {behind_p99_ms:.1} ms late, which inflates the latencies; use more `--threads` or \
                 a dedicated machine"
            ));
        }
        if busy > BUSY {
            warnings.push(format!(
                "the load generator was busy {:.0} % of the time, so it may be the bottleneck; use \
                 more `--threads` or a dedicated machine",
                busy * 100.0
            ));
        }
        warnings
    }
}

/// A generator delay above this causes a warning.
const BEHIND_MS: f64 = 1.0;
/// A thread that is busy for more than this fraction of the time counts as saturated.
const BUSY: f64 = 0.9;

#[derive(Deserialize)]
struct ReportHeader {
    form: String,
}

impl EndpointResults {
    /// Sanitizes all texts, because a report file is untrusted and is printed to a terminal.
    fn make_harmless(&mut self) {
        let own = [&mut self.url, &mut self.server, &mut self.revision, &mut self.called];
        let seen = self.faults.iter_mut();
        let seen = seen.flat_map(|seen| std::iter::once(&mut seen.what).chain(&mut seen.words));
        for text in own.into_iter().chain(&mut self.name).chain(seen) {
            *text = tollbook_base::text::shown(text, TEXT_MAX);
        }
    }

    /// The figures of each rate: of each step, or of parts of a ramp.
    pub fn by_rate(&self) -> Vec<(f64, LoadSummary)> {
        let rates = self.slices.iter().filter_map(|slice| slice.rate);
        let mut distinct: Vec<f64> = rates.collect();
        distinct.dedup();
        // Group rates, because a ramp has a different rate in each slice and too few calls in each.
        let wide = distinct.len().div_ceil(RATES_MAX).max(1);
        let mut found = Vec::new();
        for group in distinct.chunks(wide) {
            let of_group =
                |slice: &&SliceReport| slice.rate.is_some_and(|rate| group.contains(&rate));
            let slices: Vec<&SliceReport> = self.slices.iter().filter(of_group).collect();
            let rate = group.iter().sum::<f64>() / group.len().max(1) as f64;
            found.push((rate, LoadSummary::of(slices)));
        }
        found
    }
}

/// The most characters of a text in a report.
const TEXT_MAX: usize = 2_000;
/// The most rates in a table or a curve.
const RATES_MAX: usize = 20;

impl SliceReport {
    fn calls(&self) -> u64 {
        self.right + self.wrong + self.lost + self.unsent
    }
}

impl LoadSummary {
    pub fn of<'s>(slices: impl IntoIterator<Item = &'s SliceReport>) -> Self {
        let mut figures = Self::default();
        let mut times = LatencyHistogram::default();
        let mut seconds = 0.0;
        let mut came = 0;
        for slice in slices {
            figures.calls += slice.calls();
            figures.right += slice.right;
            figures.wrong += slice.wrong;
            figures.lost += slice.lost;
            figures.unsent += slice.unsent;
            times.add(&slice.times_us);
            seconds += slice.seconds;
            came += slice.came;
        }
        let millis = |us: Option<f64>| us.map(|us| us.round() / 1_000.0);
        Self {
            per_second: if seconds > 0.0 { came as f64 / seconds } else { 0.0 },
            mean_ms: millis(times.mean()),
            p50_ms: millis(times.quantile(0.5)),
            p90_ms: millis(times.quantile(0.9)),
            p99_ms: millis(times.quantile(0.99)),
            p999_ms: millis(times.quantile(0.999)),
            longest_ms: millis(times.longest()),
            ..figures
        }
    }

    /// The number of calls without a successful response.
    pub(crate) fn failed(&self) -> u64 {
        self.wrong + self.lost + self.unsent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_a_report_are_replaced() {
        let mut measured = EndpointResults {
            called: "echo\u{1b}[2J".to_owned(),
            name: Some("\r".to_owned()),
            ..EndpointResults::default()
        };
        measured.make_harmless();
        assert_eq!(measured.called, "echo\u{fffd}[2J");
        assert_eq!(measured.name.as_deref(), Some("\u{fffd}"));
    }
}
