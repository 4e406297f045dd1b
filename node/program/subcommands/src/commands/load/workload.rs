//! The flags that `load run` and `load capacity` share: how fast calls are made, and which.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, value_parser};

use tollbook_load::{CallMix, CallMixBuilder, ConnectionReuse, LoadCalls, LoadOptions, Pace};
use tollbook_verify::failure::CommandFailure;
use tollbook_verify::progress;

use super::flags::{argument, read_length, read_rate, read_rates, read_revision, read_size};
use crate::commands::policy::call::{OfflineCall, each_call};
use crate::commands::{Exit, Failure, note};

/// The shortest and longest duration of a run.
const LENGTH: (Duration, Duration) = (Duration::from_millis(100), Duration::from_hours(31 * 24));
/// The default duration of a run, and of each step of a search.
const RUN_LENGTH: Duration = Duration::from_secs(10);
const SEARCH_STEP_LENGTH: Duration = Duration::from_secs(3);
/// The shortest and longest response timeout.
const TIMEOUT: (Duration, Duration) = (Duration::from_millis(1), Duration::from_hours(1));
/// The default and maximum number of steps for `--steps`.
const STEPS: (u32, u32) = (8, 100);
/// The default p99 of a search.
const SEARCH_P99: Duration = Duration::from_millis(50);
const LINES_PER_PROGRESS: u64 = 10_000;

#[derive(Args, Debug)]
pub(super) struct WorkloadArgs {
    /// Calls per second
    #[arg(long, value_name = "N", conflicts_with_all = ["steps", "ramp"])]
    rate: Option<String>,
    /// Raise the rate from A to B in N steps [default N: 8]
    #[arg(long, value_name = "A..B[/N]", conflicts_with = "ramp")]
    steps: Option<String>,
    /// Raise the rate linearly from A to B
    #[arg(long, value_name = "A..B")]
    ramp: Option<String>,
    /// Highest p99 of whole calls at which a rate counts as sustained [default in a search: 50ms]
    #[arg(long, value_name = "TIME")]
    p99: Option<String>,
    /// Total duration [default: 10s]; in a search, that of each step [default: 3s]
    #[arg(long = "for", value_name = "TIME")]
    length: Option<String>,
    /// Pad each call's longest string argument until the request has this size, such as `64k`
    #[arg(long, value_name = "BYTES")]
    size: Option<String>,
    /// Connections per endpoint [default: 16; with a rate, as many as needed, up to 512]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=60_000))]
    connections: Option<u16>,
    /// Open a new connection for each call
    #[arg(long)]
    new_connections: bool,
    /// Number of threads that send calls
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u16).range(1..=256))]
    threads: u16,
    /// MCP revision, `2025-03-26` or later [default: the newest that the endpoint supports]
    #[arg(long, value_name = "DATE")]
    revision: Option<String>,
    /// Timeout for each response
    #[arg(long, value_name = "TIME", default_value = "10s")]
    timeout: String,
}

impl WorkloadArgs {
    /// The options of a run, still without endpoints and calls. `default_pace` applies if no flag
    /// sets one.
    pub(super) fn options(&self, default_pace: Pace) -> Result<LoadOptions, Failure> {
        let pace = self.pace()?.unwrap_or(default_pace);
        let is_search = pace == Pace::Search;
        let length = match &self.length {
            Some(text) => read_length("--for", text, LENGTH)?,
            None if is_search => SEARCH_STEP_LENGTH,
            None => RUN_LENGTH,
        };
        let p99_max = self.p99.as_deref().map(|text| read_length("--p99", text, TIMEOUT));
        Ok(LoadOptions {
            endpoints: Vec::new(),
            calls: LoadCalls::Harmless,
            request_bytes: self.size.as_deref().map_or(Ok(0), |text| read_size("--size", text))?,
            accept_errors: false,
            pace,
            length,
            p99_max: p99_max.transpose()?.or_else(|| is_search.then_some(SEARCH_P99)),
            revision: self.revision.as_deref().map(read_revision).transpose()?,
            connections: self.connections.map(usize::from),
            threads: self.threads.into(),
            reuse: if self.new_connections { ConnectionReuse::No } else { ConnectionReuse::Yes },
            within: read_length("--timeout", &self.timeout, TIMEOUT)?,
        })
    }

    fn pace(&self) -> Result<Option<Pace>, Failure> {
        if let Some(text) = &self.rate {
            let rate = read_rate(text).filter(|rate| *rate > 0.0);
            let rate =
                rate.ok_or_else(|| argument("--rate", text, "calls per second, such as `200`"));
            return Ok(Some(Pace::Steady(rate?)));
        }
        if let Some(text) = &self.ramp {
            let wanted = "two rates, such as `0..500`";
            let (from, to) = read_rates(text).ok_or_else(|| argument("--ramp", text, wanted))?;
            return Ok(Some(Pace::Ramp { from, to }));
        }
        let Some(text) = &self.steps else {
            return Ok(None);
        };
        let (rates, steps) = match text.split_once('/') {
            Some((rates, steps)) => (rates, steps.trim().parse().ok()),
            None => (text.as_str(), Some(STEPS.0)),
        };
        let steps = steps.filter(|steps| (2..=STEPS.1).contains(steps));
        let rates = read_rates(rates).filter(|(from, to)| *from > 0.0 && *to > 0.0);
        let wanted = "two rates, such as `100..1000`, optionally with up to 100 steps, such as \
                      `100..1000/10`";
        let ((from, to), steps) =
            rates.zip(steps).ok_or_else(|| argument("--steps", text, wanted))?;
        Ok(Some(Pace::Steps { from, to, steps }))
    }
}

/// Reads a whole file of calls, so that a malformed one is found before the run. `observe` gets
/// each call.
pub(super) fn read_calls(
    path: &Path,
    request_bytes: usize,
    mut observe: impl FnMut(&OfflineCall),
) -> Result<Arc<CallMix>, Failure> {
    let invalid = |why: String| {
        let text = format!("cannot use `{}`: {why}", path.display());
        Failure::from(CommandFailure::new("TB-FILE-INVALID", Exit::Usage, text))
    };
    let unstored = |error| invalid(format!("cannot copy its calls to a temporary file: {error}"));
    let mut calls = CallMixBuilder::new(request_bytes).map_err(unstored)?;
    let mut has_inputs = false;
    let has_calls = each_call(path, |line, bytes| {
        let call = OfflineCall::read(bytes).map_err(|fault| {
            invalid(format!("line {line}: {}", fault.line().message.unwrap_or_default()))
        })?;
        if line % LINES_PER_PROGRESS == 0 {
            progress::step(&format!("reading the calls, line {line}"));
        }
        observe(&call);
        has_inputs |= ["user", "time", "checks"].iter().any(|it| call.fields().get(it).is_some());
        let arguments = call.arguments().map_or("{}", |arguments| arguments.raw());
        calls.push(&call.tool(), arguments).map_err(unstored)
    })?;
    if !has_calls {
        let advice = r#"write one `{"tool": …, "arguments": …}` per line"#;
        return Err(invalid(format!("it has no call; {advice}")));
    }
    if has_inputs {
        note("the fields `user`, `time` and `checks` of the calls are not sent");
    }
    Ok(Arc::new(calls.finish().map_err(unstored)?))
}
