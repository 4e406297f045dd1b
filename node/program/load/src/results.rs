//! Turns the tallies of a run's stages into its report.

use std::cmp::Reverse;
use std::sync::Arc;

use tollbook_base::text::{plural, shown};
use tollbook_mcp::methods::TOOLS_LIST;

use crate::calls::CallMix;
use crate::clock::SECOND;
use crate::connection::ConnectionReuse;
use crate::endpoint::LoadEndpoint;
use crate::fault::CallFault;
use crate::options::LoadOptions;
use crate::pace::{Pace, evaluate};
use crate::plan::LoadStage;
use crate::report::{
    DecidingRule, EndpointResults, FORM, Generator, LoadReport, LoadSummary, SeenFault, Setup,
    Shortfall, SliceReport, StageReport, TEXT_MAX,
};
use crate::run::StageEndpoint;
use crate::stats::LoadTally;

/// Collects one endpoint's results, stage by stage.
pub(crate) struct EndpointRecorder {
    pub(crate) endpoint: Arc<LoadEndpoint>,
    pub(crate) results: EndpointResults,
    /// Of all stages together, without slices.
    tally: LoadTally,
    /// The length of all stages so far, without the pauses between them.
    seconds: f64,
}

pub(crate) struct EndedStage {
    pub(crate) stage: LoadStage,
    /// The fraction of the time for which the busiest thread used the CPU.
    pub(crate) busy: f64,
    /// When a signal cut it short, in nanoseconds since it began.
    pub(crate) cut_at: Option<u64>,
}

impl EndpointRecorder {
    /// `server` is the server's name and version.
    pub(crate) fn new(endpoint: LoadEndpoint, server: String) -> Self {
        let called = match endpoint.requests.calls.as_deref() {
            None => TOOLS_LIST.to_owned(),
            Some(mix) if mix.len() == 1 => shown(&String::from_iter(mix.tool_names()), TEXT_MAX),
            Some(mix) => format!("{} calls of {}", mix.len(), plural(mix.tools.len(), "tool")),
        };
        let results = EndpointResults {
            url: endpoint.shown_url(),
            server,
            revision: endpoint.requests.revision.name().to_owned(),
            called,
            users: endpoint.users.len(),
            ..EndpointResults::default()
        };
        Self { endpoint: Arc::new(endpoint), results, tally: LoadTally::default(), seconds: 0.0 }
    }

    pub(crate) fn stages(&self) -> &[StageReport] {
        &self.results.stages
    }

    pub(crate) fn add_stage(
        &mut self,
        run: &StageEndpoint,
        ended: &EndedStage,
        options: &LoadOptions,
    ) {
        let tally = run.total();
        let slices = self.slices(run, &tally, ended.cut_at.unwrap_or(u64::MAX));
        let shortfall = match ended.cut_at {
            Some(_) if options.pace.has_several_stages() => Some(Shortfall::Stopped),
            Some(_) | None => evaluate(&slices, options.p99_max),
        };
        self.results.stages.push(StageReport {
            rate: ended.stage.rate.map(|(from, to)| from.max(to)),
            shortfall,
            total: LoadSummary::of(&slices),
            steps: tally.steps.summaries(),
            rules: rules(&tally, self.endpoint.requests.calls.as_deref()),
            connections: tally.connections,
            generator: Generator {
                busy: ended.busy,
                behind_p99_ms: tally.behind.quantile(0.99).unwrap_or(0.0) / 1_000.0,
            },
        });
        self.results.slices.extend(slices);
        self.seconds += ended.cut_at.map_or(ended.stage.length.as_secs_f64(), seconds);
        self.tally.add(&tally);
    }

    /// The slices that began before `end`, placed after those of the earlier stages.
    fn slices(&self, run: &StageEndpoint, tally: &LoadTally, end: u64) -> Vec<SliceReport> {
        let slices = run.plan.slices().zip(&tally.slices);
        let slices = slices.filter(|((begin, ..), _)| *begin < end);
        Vec::from_iter(slices.map(|((begin, length, rate), slice)| SliceReport {
            at: self.seconds + seconds(begin),
            seconds: seconds(length.min(end - begin)),
            stage: self.results.stages.len(),
            rate,
            right: slice.right,
            wrong: slice.wrong,
            lost: slice.lost,
            unsent: slice.unsent,
            counts: Some(slice.counts),
            came: slice.came,
            times_us: slice.times.as_deref().cloned().unwrap_or_default(),
            decisions_us: slice.decisions.as_deref().cloned().unwrap_or_default(),
        }))
    }

    fn finish(self, name: Option<&str>) -> EndpointResults {
        let Self { endpoint, results, tally, seconds: _ } = self;
        let faults = tally.faults.iter().map(|(fault, seen)| SeenFault {
            kind: fault.kind(),
            what: fault.to_string(),
            words: seen.words.clone(),
            calls: seen.calls,
        });
        EndpointResults {
            name: name.map(str::to_owned),
            total: LoadSummary::of(&results.slices),
            faults: faults.collect(),
            rules: rules(&tally, endpoint.requests.calls.as_deref()),
            delayed_denials: tally.delayed_denials,
            connections: results.stages.iter().map(|stage| stage.connections).max().unwrap_or(0),
            answer_bytes: tally.bytes,
            messages_before: tally.before,
            steps: tally.steps.summaries(),
            ..results
        }
    }
}

fn seconds(nanos: u64) -> f64 {
    nanos as f64 / SECOND as f64
}

/// The rules that have decided, those with the most calls first.
fn rules(tally: &LoadTally, mix: Option<&CallMix>) -> Vec<DecidingRule> {
    let mut rules = Vec::from_iter(tally.rules.iter().map(|((decision, rule), seen)| {
        let share = mix.map_or(1.0, |mix| {
            let tools = seen.tools.iter().filter_map(|index| mix.tools.get(*index));
            tools.map(|tool| tool.calls).sum::<u64>() as f64 / mix.len() as f64
        });
        DecidingRule {
            asked: *decision == CallFault::Asked,
            rule: shown(rule, TEXT_MAX),
            calls: seen.calls,
            share_of_tools: share,
            limit: seen.limit.clone(),
        }
    }));
    rules.sort_by_key(|rule| Reverse(rule.calls));
    rules
}

pub(crate) fn report(
    options: &LoadOptions,
    recorders: Vec<EndpointRecorder>,
    begun: String,
    stopped: bool,
) -> LoadReport {
    let seconds = recorders.first().map_or(0.0, |first| first.seconds);
    let request_bytes = recorders.first().map_or(0, |first| first.endpoint.first_request_bytes());
    let names: &[Option<&str>] = match recorders.len() {
        1 => &[None],
        _ => &[Some("direct"), Some("gate")],
    };
    let endpoints = recorders.into_iter().zip(names).map(|(it, name)| it.finish(*name));
    let endpoints = Vec::from_iter(endpoints);
    let (pace, rate) = match options.pace {
        Pace::Closed => ("closed", None),
        Pace::Steady(rate) => ("steady", Some((rate, rate))),
        Pace::Steps { from, to, .. } => ("steps", Some((from, to))),
        Pace::Ramp { from, to } => ("ramp", Some((from, to))),
        Pace::Search => ("search", None),
    };
    let decisive = endpoints.last().and_then(EndpointResults::limiting_stage);
    LoadReport {
        form: FORM.to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        begun,
        seconds,
        stopped,
        setup: Setup {
            pace: pace.to_owned(),
            rate,
            p99_max_ms: options.p99_max.map(|p99| p99.as_secs_f64() * 1_000.0),
            connections: options.connections_max(),
            threads: options.threads,
            new_connections: options.reuse == ConnectionReuse::No,
            timeout_seconds: options.within.as_secs_f64(),
            request_bytes,
            accept_errors: options.accept_errors,
            one_after_another: false,
        },
        generator: decisive.map(|stage| stage.generator).unwrap_or_default(),
        endpoints,
    }
}
