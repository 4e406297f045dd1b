//! Takes a load test through its steps: the probes, each stage, and the report.

use std::sync::Arc;
use std::time::Duration;

use tollbook_base::clock::Clock;
use tollbook_base::signals::StopSignal;
use tollbook_base::times::time;

use crate::clock::SECOND;
use crate::options::{LoadCalls, LoadOptions, LoadTestError};
use crate::plan::LoadStage;
use crate::probe::{choose_calls, prepare, probe, server_name, try_once};
use crate::report::{LoadReport, StageReport};
use crate::requests::CALLS_MAX;
use crate::results::{EndedStage, EndpointRecorder, report};
use crate::run::{LoadThread, StageRun, StageSettings};

/// The interval between progress reports.
const NEWS_EVERY: Duration = Duration::from_secs(1);

/// A progress event of a run.
#[derive(Debug)]
pub enum LoadProgress<'p> {
    /// The run is starting at this endpoint.
    Begins { called: &'p str, url: &'p str, revision: &'p str },
    /// No tool is safe to call, so `tools/list` is measured.
    HasNoHarmlessTool,
    /// The statistics of the last second of a stage.
    Goes {
        seconds: f64,
        of: f64,
        per_second: f64,
        p50_ms: Option<f64>,
        p99_ms: Option<f64>,
        failed: u64,
    },
    /// One of several stages has ended, with these results for the last endpoint.
    StageEnded(&'p StageReport),
}

/// Measures until the last stage is over or a stop signal arrives. A second signal abandons the
/// calls in flight.
pub async fn measure(
    options: &LoadOptions,
    signal: &mut StopSignal,
    tell: &mut dyn FnMut(LoadProgress<'_>),
) -> Result<LoadReport, LoadTestError> {
    let mut recorders = tokio::select! {
        recorders = Box::pin(prepare_all(options, tell)) => recorders?,
        () = signal.wait() => return Err(LoadTestError::Stopped),
    };
    let endpoints = Vec::from_iter(recorders.iter().map(|it| Arc::clone(&it.endpoint)));
    let begun = time(Clock::default().wall());
    let mut settings = StageSettings {
        threads: options.threads,
        connections_at_first: options.connections_at_first(),
        connections_max: options.connections_max(),
        expected: options.expected_faults(),
        // The trial call has the first number.
        first_number: 1,
    };
    let mut is_stopped = false;
    while !is_stopped && let Some(stage) = next_stage(options, &recorders) {
        let run = StageRun::new(&endpoints, stage, settings);
        let calls = run.endpoints.iter().filter_map(|endpoint| endpoint.plan.calls()).max();
        settings.first_number += calls.unwrap_or(0);
        if settings.first_number > CALLS_MAX {
            return Err(LoadTestError::Calls { calls: settings.first_number });
        }
        let threads = run.start()?;
        let stopped_at = watch(&run, &threads, signal, tell).await;
        is_stopped = stopped_at.is_some();
        let mut busy = 0.0_f64;
        // After a second signal some threads are still running; do not join them.
        for thread in threads.into_iter().filter(LoadThread::has_ended) {
            busy = busy.max(thread.busy()?);
        }
        // A signal that arrives while only the last responses are pending cuts nothing short.
        let ended = EndedStage { stage, busy, cut_at: stopped_at.filter(|at| *at < run.length()) };
        for (recorder, endpoint) in recorders.iter_mut().zip(&run.endpoints) {
            recorder.add_stage(endpoint, &ended, options);
        }
        if options.pace.has_several_stages()
            && let Some(last) = recorders.last().and_then(|it| it.stages().last())
        {
            tell(LoadProgress::StageEnded(last));
        }
        is_stopped &= ended.cut_at.is_some() || next_stage(options, &recorders).is_some();
    }
    for endpoint in &endpoints {
        endpoint.end_sessions().await;
    }
    Ok(report(options, recorders, begun, is_stopped))
}

/// The last endpoint decides, because in a comparison that is the gateway.
fn next_stage(options: &LoadOptions, recorders: &[EndpointRecorder]) -> Option<LoadStage> {
    options.pace.next_stage(options.length, recorders.last()?.stages())
}

/// Probes the endpoints, and makes a trial call to each.
async fn prepare_all(
    options: &LoadOptions,
    tell: &mut dyn FnMut(LoadProgress<'_>),
) -> Result<Vec<EndpointRecorder>, LoadTestError> {
    let mut servers = Vec::new();
    for endpoint in &options.endpoints {
        servers.push(probe(endpoint, options).await?);
    }
    // Choose from the last endpoint's tools, because a gateway lists only those that it allows.
    let calls = choose_calls(options, &servers.last().ok_or(LoadTestError::NoUrl)?.tools)?;
    if calls.is_none() {
        tell(LoadProgress::HasNoHarmlessTool);
    }
    let mut recorders = Vec::new();
    for (endpoint, server) in options.endpoints.iter().zip(&servers) {
        let endpoint = prepare(endpoint, server, calls.clone(), options).await?;
        // One call of a mix says little about the others.
        if !matches!(options.calls, LoadCalls::Mix(_)) {
            try_once(&endpoint, options).await?;
        }
        let recorder = EndpointRecorder::new(endpoint, server_name(server));
        let results = &recorder.results;
        tell(LoadProgress::Begins {
            called: &results.called,
            url: &results.url,
            revision: &results.revision,
        });
        recorders.push(recorder);
    }
    Ok(recorders)
}

/// Reports progress until the stage is over. If a signal came, returns when, in nanoseconds since
/// the stage began.
async fn watch(
    run: &StageRun,
    threads: &[LoadThread],
    signal: &mut StopSignal,
    tell: &mut dyn FnMut(LoadProgress<'_>),
) -> Option<u64> {
    let mut stopped_at = None;
    let mut ended = std::pin::pin!(async {
        for thread in threads {
            thread.ended().await;
        }
    });
    let mut news = tokio::time::interval(NEWS_EVERY);
    // The first tick is at once, when there is nothing to report.
    news.reset();
    loop {
        tokio::select! {
            () = &mut ended => return stopped_at,
            () = signal.wait() => {
                if stopped_at.is_some() {
                    return stopped_at;
                }
                stopped_at = Some(run.elapsed().unwrap_or(0));
                run.stop.cancel();
            }
            _ = news.tick() => report_progress(run, tell),
        }
    }
}

fn report_progress(run: &StageRun, tell: &mut dyn FnMut(LoadProgress<'_>)) {
    let Some(elapsed) = run.elapsed() else {
        return;
    };
    let recent = run.take_recent();
    // Latencies mixed from two endpoints are meaningless.
    let is_one = run.endpoints.len() == 1;
    let millis = |us: Option<f64>| if is_one { us.map(|us| us / 1_000.0) } else { None };
    tell(LoadProgress::Goes {
        seconds: elapsed as f64 / SECOND as f64,
        of: run.length() as f64 / SECOND as f64,
        per_second: recent.right as f64 / NEWS_EVERY.as_secs_f64(),
        p50_ms: millis(recent.times.quantile(0.5)),
        p99_ms: millis(recent.times.quantile(0.99)),
        failed: recent.failed,
    });
}
