//! The load generator behind `tollbook load`, which measures any MCP endpoint from outside.
//!
//! Latency counts from the time a call was scheduled, not from when it could be sent. This avoids
//! coordinated omission: a one-second stall affects every call due in that second.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, StatusCode};

pub mod chart;
mod clock;
pub mod compare;
mod connection;
mod fault;
mod histogram;
pub mod page;
mod plan;
mod probe;
pub mod report;
mod requests;
mod run;
pub mod sample;
pub mod show;
mod stats;
pub mod steps;
mod wire;
mod worker;

use tollbook_base::clock::Clock;
use tollbook_base::signals::StopSignal;
use tollbook_base::times::time;
use tollbook_mcp::Version;
use tollbook_upstream::TargetError;

use self::clock::SECOND;
use self::plan::LoadPlan;
use self::probe::ProbedEndpoint;
use self::report::{
    EndpointResults, FORM, Generator, LoadReport, LoadSummary, SeenFault, Setup, SliceReport,
};
use self::requests::CALLS_MAX;
use self::run::{LoadEndpoint, LoadRun, LoadThread};
use self::stats::LoadTally;

pub use self::connection::ConnectionReuse;
pub use self::plan::Pace;
pub use self::probe::LoadCall;

/// The default number of connections in a closed-loop run.
const LINES: usize = 16;
/// The default limit on connections in a run with a fixed schedule.
const LINES_MAX: usize = 512;
/// The most connections opened before the run. The first call's latency sets the actual number.
const LINES_AT_FIRST_MAX: usize = 64;
/// The interval between progress reports.
const NEWS_EVERY: Duration = Duration::from_secs(1);

/// An endpoint's token, as an `Authorization` header value.
#[derive(Clone, Debug)]
pub struct BearerHeader(HeaderValue);

/// The settings of a load test.
#[derive(Debug)]
pub struct LoadOptions {
    /// The URL and token of one endpoint, or of the direct server and the gateway.
    pub endpoints: Vec<(String, Option<BearerHeader>)>,
    pub call: LoadCall,
    pub pace: Pace,
    pub length: Duration,
    /// The MCP revision. `None` selects the newest that the endpoint supports.
    pub revision: Option<Version>,
    pub connections: Option<usize>,
    pub threads: usize,
    pub kept: ConnectionReuse,
    pub within: Duration,
}

/// A progress event of a run.
#[derive(Debug)]
pub enum LoadProgress {
    /// The run is starting: the tool or method, whether it was chosen automatically, and each
    /// endpoint's URL and revision.
    Begins { called: String, is_tool: bool, is_our_choice: bool, servers: Vec<(String, String)> },
    /// The statistics of the last second.
    Goes {
        seconds: f64,
        of: f64,
        per_second: f64,
        p50_ms: Option<f64>,
        p99_ms: Option<f64>,
        failed: u64,
    },
}

/// Why nothing was measured.
#[derive(Debug, thiserror::Error)]
pub enum LoadTestError {
    /// The endpoint does not speak MCP.
    #[error(
        "{url} does not respond as an MCP server: {said}; check the path, which is often `/mcp`"
    )]
    Answer { url: String, said: String },
    /// A required argument of the tool is missing.
    #[error("tool `{tool}` needs the argument `{missing}`; pass `--arguments JSON`")]
    Argument { tool: String, missing: String },
    /// The run needs more request IDs than there are.
    #[error(
        "the run would make {calls} calls, but the limit is {CALLS_MAX}; shorten it or lower the \
         rate"
    )]
    Calls { calls: u64 },
    /// The connection could not be opened.
    #[error("cannot connect to {url}; start the server, or check the host and port")]
    Connect {
        url: String,
        #[source]
        source: io::Error,
    },
    /// The first call failed, so the others would too.
    #[error("the first call to {url} failed: {said}; nothing was measured")]
    FirstCall { url: String, said: String },
    /// The endpoint did not respond in time.
    #[error(
        "{url} did not respond within {} s; check the server, or raise `--timeout`",
        within.as_secs_f64()
    )]
    Late { url: String, within: Duration },
    #[error("the server has no tool `{tool}`; it has: {has}")]
    NoTool { tool: String, has: String },
    /// The server speaks another revision.
    #[error("{url} does not support {wanted}; it offers {agreed}")]
    Revision { url: String, wanted: &'static str, agreed: &'static str },
    /// A signal came before the first call.
    #[error("stopped before anything was measured")]
    Stopped,
    /// A local resource could not be set up.
    #[error("cannot set up threads, timers or signal handlers")]
    System(#[from] io::Error),
    /// The endpoint requires authentication.
    #[error("{url} requires a valid token ({status}); pass `--token-file FILE`")]
    Token { url: String, status: StatusCode },
    /// The URL is not a valid endpoint.
    #[error(transparent)]
    Url(TargetError),
}

impl BearerHeader {
    /// `None` if the token is not a valid header value.
    pub fn new(text: &str) -> Option<Self> {
        let mut header = HeaderValue::try_from(format!("Bearer {text}")).ok()?;
        header.set_sensitive(true);
        Some(Self(header))
    }

    fn header(&self) -> HeaderValue {
        self.0.clone()
    }

    fn secret(&self) -> &str {
        let text = self.0.to_str().unwrap_or_default();
        text.strip_prefix("Bearer ").unwrap_or(text)
    }
}

/// Measures until the time is over or a stop signal arrives. A second signal ends it immediately.
pub async fn run(
    asked: &LoadOptions,
    tell: &mut dyn FnMut(&LoadProgress),
) -> Result<LoadReport, LoadTestError> {
    let mut signal = StopSignal::in_terminal()?;
    let sites = tokio::select! {
        sites = prepare(asked, tell) => sites?,
        () = signal.wait() => return Err(LoadTestError::Stopped),
    };
    let run = LoadRun::new(sites, asked.threads);
    let begun = time(Clock::default().wall());
    let hands = run.start()?;
    let stopped = watch(&run, &hands, &mut signal, tell).await;
    let mut busy = 0.0_f64;
    // After a second signal some threads are still running; do not join them.
    for hand in hands.into_iter().filter(|hand| hand.has_ended()) {
        busy = busy.max(hand.busy()?);
    }
    Ok(report(asked, &run, begun, stopped, busy))
}

/// Reports progress until the run is over. If it was stopped early, returns when, in nanoseconds
/// since its start.
async fn watch(
    run: &LoadRun,
    hands: &[LoadThread],
    signal: &mut StopSignal,
    tell: &mut dyn FnMut(&LoadProgress),
) -> Option<u64> {
    let mut stopped = None;
    let ended = async {
        for hand in hands {
            hand.ended().await;
        }
    };
    let mut ended = std::pin::pin!(ended);
    let mut news = tokio::time::interval(NEWS_EVERY);
    loop {
        tokio::select! {
            () = &mut ended => break,
            () = signal.wait() => {
                if stopped.is_some() {
                    break;
                }
                stopped = Some(clock::now().saturating_sub(run.begin()));
                run.stop.cancel();
            }
            _ = news.tick() => goes(run, tell),
        }
    }
    // A signal that arrives while only the last responses are pending is not an early stop.
    stopped.filter(|at| *at < run.length())
}

fn goes(run: &LoadRun, tell: &mut dyn FnMut(&LoadProgress)) {
    if !run.has_begun() {
        return;
    }
    let at = clock::now().saturating_sub(run.begin());
    let recent = run.take_recent();
    // Latencies mixed from two endpoints are meaningless.
    let is_one = run.sites().len() == 1;
    let millis = |us: Option<f64>| if is_one { us.map(|us| us / 1_000.0) } else { None };
    tell(&LoadProgress::Goes {
        seconds: at as f64 / SECOND as f64,
        of: run.length() as f64 / SECOND as f64,
        per_second: recent.right as f64 / NEWS_EVERY.as_secs_f64(),
        p50_ms: millis(recent.times.quantile(0.5)),
        p99_ms: millis(recent.times.quantile(0.99)),
        failed: recent.failed,
    });
}

/// Probes the endpoints, and makes one call to each.
async fn prepare(
    asked: &LoadOptions,
    tell: &mut dyn FnMut(&LoadProgress),
) -> Result<Vec<LoadEndpoint>, LoadTestError> {
    let mut contacts = Vec::new();
    for (url, token) in &asked.endpoints {
        let contact = ProbedEndpoint::make(url, token.clone(), asked.revision, asked.within);
        contacts.push(contact.await?);
    }
    // Choose from the last endpoint's tools, because a gateway lists only those that it allows.
    let chooses = contacts.last().ok_or(LoadTestError::Url(TargetError::Scheme))?;
    let chosen = chooses.choose(&asked.call)?;
    let server = |one: &ProbedEndpoint| (one.place.shown(), one.factory.revision.name().to_owned());
    tell(&LoadProgress::Begins {
        called: chosen.name().to_owned(),
        is_tool: chosen.is_tool(),
        is_our_choice: chosen.is_our_choice,
        servers: contacts.iter().map(server).collect(),
    });
    let endpoints = u64::try_from(contacts.len()).unwrap_or(1);
    let plans = LoadPlan::of(asked.pace, asked.length, endpoints);
    let mut sites = Vec::new();
    for (contact, plan) in contacts.into_iter().zip(plans) {
        if let Some(calls) = plan.calls().filter(|calls| *calls > CALLS_MAX) {
            return Err(LoadTestError::Calls { calls });
        }
        let template = contact.template(&chosen, asked.call.bytes);
        let took = contact.try_once(&template, &asked.call, asked.within);
        let (lines_at_first, lines_max) = lines(asked, took.await?);
        sites.push(LoadEndpoint {
            template,
            plan,
            lines_at_first,
            lines_max,
            kept: asked.kept,
            within: asked.within,
            accept_errors: asked.call.accept_errors,
            called: chosen.name().to_owned(),
            contact,
        });
    }
    Ok(sites)
}

/// The initial and maximum number of connections, given that one call took `took` nanoseconds.
fn lines(asked: &LoadOptions, took: u64) -> (usize, usize) {
    let Some(rate) = asked.pace.most() else {
        let lines = asked.connections.unwrap_or(LINES).max(asked.threads);
        return (lines, lines);
    };
    let most = asked.connections.unwrap_or(LINES_MAX).max(asked.threads);
    // Twice the expected number of in-flight calls, if all take as long.
    let on_way = plan::whole(rate * 2.0 * took as f64 / SECOND as f64);
    let at_first = usize::try_from(on_way).unwrap_or(usize::MAX);
    (at_first.clamp(asked.threads, LINES_AT_FIRST_MAX.max(asked.threads)).min(most), most)
}

fn report(
    asked: &LoadOptions,
    run: &Arc<LoadRun>,
    begun: String,
    stopped: Option<u64>,
    busy: f64,
) -> LoadReport {
    let ended = stopped.unwrap_or_else(|| run.length());
    let mut behind = histogram::LatencyHistogram::default();
    let mut endpoints = Vec::new();
    let names: &[Option<&str>] = match run.sites() {
        [_] => &[None],
        _ => &[Some("direct"), Some("gate")],
    };
    for (at, (site, name)) in run.sites().iter().zip(names).enumerate() {
        let tally = run.total(at);
        behind.add(&tally.behind);
        endpoints.push(measured(site, *name, &tally, ended));
    }
    let (pace, rate) = match asked.pace {
        Pace::Closed => ("closed", None),
        Pace::Steady(rate) => ("steady", Some((rate, rate))),
        Pace::Steps { from, to, .. } => ("steps", Some((from, to))),
        Pace::Ramp { from, to } => ("ramp", Some((from, to))),
    };
    let first = run.sites().first();
    LoadReport {
        form: FORM.to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        begun,
        seconds: ended as f64 / SECOND as f64,
        stopped: stopped.is_some(),
        setup: Setup {
            pace: pace.to_owned(),
            rate,
            connections: first.map_or(0, |site| site.lines_max),
            threads: asked.threads,
            new_connections: asked.kept == ConnectionReuse::No,
            timeout_seconds: asked.within.as_secs_f64(),
            request_bytes: first.map_or(0, |site| site.template.len()),
            accept_errors: asked.call.accept_errors,
        },
        generator: Generator {
            busy,
            behind_p99_ms: behind.quantile(0.99).unwrap_or(0.0) / 1_000.0,
        },
        endpoints,
    }
}

fn measured(
    site: &LoadEndpoint,
    name: Option<&str>,
    tally: &LoadTally,
    ended: u64,
) -> EndpointResults {
    let seconds = |nanos: u64| nanos as f64 / SECOND as f64;
    let slices = site.plan.slices().zip(&tally.slices);
    let slices = slices.filter(|((begin, ..), _)| *begin < ended);
    let slices: Vec<SliceReport> = slices
        .map(|((begin, length, rate), slice)| SliceReport {
            at: seconds(begin),
            seconds: seconds(length.min(ended - begin)),
            rate,
            right: slice.right,
            wrong: slice.wrong,
            lost: slice.lost,
            unsent: slice.unsent,
            came: slice.came,
            times_us: slice.times.as_deref().cloned().unwrap_or_default(),
        })
        .collect();
    let seen = tally.faults.iter().map(|(fault, met)| SeenFault {
        kind: fault.kind(),
        what: fault.to_string(),
        words: met.words.clone(),
        calls: met.calls,
    });
    EndpointResults {
        name: name.map(str::to_owned),
        url: site.contact.place.shown(),
        server: site.contact.server.clone(),
        revision: site.contact.factory.revision.name().to_owned(),
        called: site.called.clone(),
        total: LoadSummary::of(&slices),
        faults: seen.collect(),
        connections: tally.lines,
        answer_bytes: tally.bytes,
        messages_before: tally.before,
        steps: tally.steps.summaries(),
        slices,
    }
}
