//! Prometheus metrics. No label ever contains a token, an argument or any other client-chosen
//! value.

use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use tollbook_state::command::{Removal, Status};
use tollbook_state::{ApprovalStatus, Micros, State};

use crate::answer::refusal::Refusal;

/// Seconds; from a cached answer to the call deadline.
const BUCKETS: [f64; 12] = [
    0.000_5, 0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 1.0, 10.0, 300.0,
];

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Reason {
    reason: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StatusLabel {
    status: &'static str,
}

/// The version and the commit of the running binary: the labels of `tollbook_build_info`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct Build {
    /// The semantic version.
    pub version: &'static str,
    /// The commit that was built.
    pub commit: &'static str,
}

/// Everything that is counted.
#[derive(Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    refusals: Family<Reason, Counter>,
    outcomes: Family<StatusLabel, Counter>,
    admit_seconds: Histogram,
    call_seconds: Histogram,
    tools: ToolMetrics,
    /// Calls on their way.
    pub(crate) calls: Gauge,
    /// Connections refused at the limit.
    pub(crate) connections_refused: Counter,
    /// Records in the book.
    pub(crate) records: Gauge<u64, AtomicU64>,
    /// Records under the newest signed checkpoint.
    pub(crate) records_signed: Gauge<u64, AtomicU64>,
}

#[derive(Debug, Default)]
struct ToolMetrics {
    held: Gauge<u64, AtomicU64>,
    waiting: Gauge<u64, AtomicU64>,
    broken_glass: Gauge<u64, AtomicU64>,
    redacted: Counter,
    withheld: Counter,
}

impl ToolMetrics {
    fn new(registry: &mut Registry) -> Self {
        let all = Self::default();
        registry.register(
            "tools_held",
            "Quarantined tools that are pending review",
            all.held.clone(),
        );
        registry.register(
            "approvals_waiting",
            "Calls and changes pending approval",
            all.waiting.clone(),
        );
        registry.register(
            "break_glass_timestamp_seconds",
            "Time of the last break-glass change to two-person approval",
            all.broken_glass.clone(),
        );
        registry.register(
            "results_redacted",
            "Responses redacted by a rule",
            all.redacted.clone(),
        );
        registry.register(
            "results_withheld",
            "Responses blocked by a rule",
            all.withheld.clone(),
        );
        all
    }
}

impl Metrics {
    /// All at zero.
    pub(crate) fn new(build: Build) -> Self {
        let mut registry = Registry::with_prefix("tollbook");
        let builds: Family<Build, Gauge> = Family::default();
        builds.get_or_create(&build).set(1);
        registry.register("build_info", "Version and commit; always 1", builds);
        let refusals = Family::default();
        registry.register("refusals", "Rejected requests, by reason", refusals.clone());
        let outcomes = Family::default();
        registry.register("outcomes", "Forwarded calls, by outcome", outcomes.clone());
        let admit_seconds = Histogram::new(BUCKETS);
        registry.register(
            "admit_seconds",
            "Time from receiving the request headers until the intent is on disk on a quorum",
            admit_seconds.clone(),
        );
        let call_seconds = Histogram::new(BUCKETS);
        registry.register(
            "call_seconds",
            "Time from forwarding a call until the end of the response",
            call_seconds.clone(),
        );
        let calls = Gauge::default();
        registry.register("calls", "In-flight calls", calls.clone());
        let connections_refused = Counter::default();
        registry.register(
            "connections_refused",
            "Connections closed because limits.connections was reached",
            connections_refused.clone(),
        );
        let records: Gauge<u64, AtomicU64> = Gauge::default();
        registry.register("records", "Records in the audit log", records.clone());
        let records_signed: Gauge<u64, AtomicU64> = Gauge::default();
        registry.register(
            "records_signed",
            "Records covered by the latest signed checkpoint",
            records_signed.clone(),
        );
        Self {
            tools: ToolMetrics::new(&mut registry),
            registry,
            refusals,
            outcomes,
            admit_seconds,
            call_seconds,
            calls,
            connections_refused,
            records,
            records_signed,
        }
    }

    /// Counts a refusal.
    pub(crate) fn refused(&self, refusal: &Refusal) {
        self.refusals
            .get_or_create(&Reason {
                reason: refusal.label(),
            })
            .inc();
    }

    /// Counts an intent that is on a quorum, `micros` after the request's head.
    pub(crate) fn admitted(&self, micros: u64) {
        self.admit_seconds.observe(seconds(micros));
    }

    /// Counts an answer that its client does not get whole.
    pub(crate) fn removed(&self, removal: Removal) {
        match removal {
            Removal::Redacted => self.tools.redacted.inc(),
            Removal::Withheld => self.tools.withheld.inc(),
        };
    }

    /// Counts the tools and calls that wait for a person.
    pub(crate) fn count_waiting(&self, state: &State, now: Micros) {
        let tools = state.servers().flat_map(|server| state.tools_of(server.id));
        let held = tools.filter(|tool| state.is_quarantined(tool));
        self.tools.held.set(held.count() as u64);
        let waiting = state
            .requests()
            .filter(|one| one.status == ApprovalStatus::Waiting && now < one.until);
        let changes = state
            .change_requests()
            .filter(|one| one.status == ApprovalStatus::Waiting && now < one.until);
        self.tools
            .waiting
            .set((waiting.count() + changes.count()) as u64);
        self.tools.broken_glass.set(
            state
                .broken_glass()
                .map_or(0, |broken| broken.time.0 / 1_000_000),
        );
    }

    /// Counts an outcome.
    pub(crate) fn ended(&self, status: Status, micros: u64) {
        self.outcomes
            .get_or_create(&StatusLabel {
                status: word(status),
            })
            .inc();
        self.call_seconds.observe(seconds(micros));
    }

    /// The text of `/metrics`.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        match encode(&mut text, &self.registry) {
            Ok(()) => text,
            Err(_cannot_format) => String::new(),
        }
    }
}

fn word(status: Status) -> &'static str {
    match status {
        Status::Cancelled => "cancelled",
        Status::Detached => "detached",
        Status::NotSent => "not_sent",
        Status::Ok => "ok",
        Status::RpcError => "rpc_error",
        Status::Timeout => "timeout",
        Status::ToolError => "tool_error",
        Status::Unknown => "unknown",
        Status::UpstreamDown => "upstream_down",
    }
}

/// Metrics are in seconds by convention; a histogram does not need more than 2^52 µs.
fn seconds(micros: u64) -> f64 {
    std::time::Duration::from_micros(micros).as_secs_f64()
}
