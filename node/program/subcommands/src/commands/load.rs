//! `tollbook load`: the arguments of load tests, and their report files.

use std::fs::Permissions;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand, value_parser};
use tempfile::NamedTempFile;

use tollbook_load::compare::compare;
use tollbook_load::report::LoadReport;
use tollbook_load::{
    ConnectionReuse, LoadCall, LoadOptions, LoadProgress, LoadTestError, Pace, page, show,
};

use self::display::{ProgressPrinter, differences, print};
use self::flags::{
    argument, read_arguments, read_length, read_rate, read_rates, read_revision, read_size,
    read_token,
};
use super::run::{failure, runtime};
use super::text_file::decode_file;
use super::{Exit, Failure, Output, out, warn};
use crate::client::check_encrypted;

mod display;
mod flags;

/// The shortest and longest duration of a run.
const LENGTH: (Duration, Duration) = (Duration::from_millis(100), Duration::from_hours(31 * 24));
/// The shortest and longest response timeout.
const TIMEOUT: (Duration, Duration) = (Duration::from_millis(1), Duration::from_hours(1));
/// The default and maximum number of steps for `--steps`.
const STEPS: (u32, u32) = (8, 100);

#[derive(Debug, Subcommand)]
pub(super) enum Load {
    Run(Box<LoadRunArgs>),
    Report(Compare),
}

/// Measure the throughput and latency of an MCP endpoint
///
/// Latency counts from the time a call was scheduled, so a stall affects every call due during it.
/// Without --rate, --steps or --ramp, each connection sends calls back to back. Exits with 3 if any
/// call failed.
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  \
    tollbook load run http://127.0.0.1:8000/mcp --rate 200 --for 1m --report run.html\n  \
    tollbook load run http://127.0.0.1:8000/mcp --steps 100..1000 --tool get_balance\n  \
    tollbook load run --direct \"$SERVER\" --gateway \"$ENDPOINT\" --token-file agent.token")]
pub(super) struct LoadRunArgs {
    /// MCP endpoint, such as `http://127.0.0.1:8000/mcp`
    #[arg(
        value_name = "URL",
        required_unless_present = "gate",
        conflicts_with_all = ["direct", "gate"]
    )]
    url: Option<String>,
    /// The server's own URL, to measure in turns with `--gateway` and compare
    #[arg(long, value_name = "URL", requires = "gate")]
    direct: Option<String>,
    /// The same server's endpoint at the gateway
    #[arg(id = "gate", long = "gateway", value_name = "URL", requires = "direct")]
    gateway: Option<String>,
    /// File with the endpoint's token; in a comparison, the gateway's token
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// File with the token for --direct
    #[arg(long, value_name = "FILE", requires = "direct")]
    direct_token_file: Option<PathBuf>,
    /// Send the token to another machine without TLS [env: `TOLLBOOK_ALLOW_PLAIN_HTTP`]
    #[arg(long)]
    allow_plain_http: bool,
    /// Calls per second
    #[arg(long, value_name = "N", conflicts_with_all = ["steps", "ramp"])]
    rate: Option<String>,
    /// Raise the rate from A to B in N steps [default N: 8]
    #[arg(long, value_name = "A..B[/N]", conflicts_with = "ramp")]
    steps: Option<String>,
    /// Raise the rate linearly from A to B
    #[arg(long, value_name = "A..B")]
    ramp: Option<String>,
    /// Total duration
    #[arg(long = "for", value_name = "TIME", default_value = "10s")]
    length: String,
    /// Tool to call [default: a read-only tool that needs no arguments]
    #[arg(long, value_name = "NAME")]
    tool: Option<String>,
    /// Tool arguments as JSON, or `@FILE`
    #[arg(long, value_name = "JSON", requires = "tool")]
    arguments: Option<String>,
    /// Pad each request to this size, such as `64k`; the tool does not see the padding
    #[arg(long, value_name = "BYTES")]
    size: Option<String>,
    /// Connections per endpoint [default: 16; with a rate, as many as needed, up to 512]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=60_000))]
    connections: Option<u32>,
    /// Open a new connection for each call
    #[arg(long)]
    new_connections: bool,
    /// Number of threads that send calls
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u32).range(1..=256))]
    threads: u32,
    /// MCP revision, `2025-03-26` or later [default: the newest that the endpoint supports]
    #[arg(long, value_name = "DATE")]
    revision: Option<String>,
    /// Timeout for each response
    #[arg(long, value_name = "TIME", default_value = "10s")]
    timeout: String,
    /// Count error responses as successes, to measure how fast calls are denied
    #[arg(long)]
    accept_errors: bool,
    /// Write a report as `.html` or `.json`; repeatable
    #[arg(long, value_name = "FILE")]
    report: Vec<PathBuf>,
}

/// Show a saved report, or compare two runs
///
/// Reads the HTML or JSON that `load run --report` wrote. With `--gateway`, the gateway's
/// figures are compared.
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  \
    tollbook load report before.html after.html --report both.html")]
pub(super) struct Compare {
    /// Saved report
    #[arg(value_name = "FILE")]
    one: PathBuf,
    /// Second report to compare with the first
    #[arg(value_name = "FILE")]
    other: Option<PathBuf>,
    /// Also write the result as an `.html` page
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

/// A report file. It is staged as a temporary file, and renamed once its content is written.
struct OutputFile {
    path: PathBuf,
    file: NamedTempFile,
    is_page: bool,
}

pub(super) fn run(load: Load, output: Output) -> Result<Exit, Failure> {
    match load {
        Load::Run(run) => measure(&run, output),
        Load::Report(compare) => report(&compare, output),
    }
}

fn measure(run: &LoadRunArgs, output: Output) -> Result<Exit, Failure> {
    let asked = run.asked()?;
    // Check that the reports can be written before the run, which may take hours.
    let reports = run.report.iter().map(|path| OutputFile::new(path));
    let reports = reports.collect::<Result<Vec<OutputFile>, Failure>>()?;
    let mut told = ProgressPrinter::default();
    let runtime = runtime()?;
    let measured = runtime.block_on(tollbook_load::run(&asked, &mut |news: &LoadProgress| {
        told.tell(news);
    }));
    // Do not wait for threads that are still running after a second stop signal.
    runtime.shutdown_background();
    let report = measured.map_err(of_load)?;
    let comparison = match report.endpoints.as_slice() {
        [direct, gateway] => Some(compare(direct, gateway, true)),
        _ => None,
    };
    for promised in reports {
        let text = if promised.is_page {
            page::of_run(&report, comparison.as_ref())
        } else {
            out::json_line(&report)?
        };
        promised.keep(&text)?;
    }
    report.warnings().iter().for_each(|warning| warn(warning));
    let exit = if report.is_good() { Exit::Done } else { Exit::Negative };
    out::exit_with(exit, print(&report, comparison.as_ref(), output))
}

fn report(asked: &Compare, output: Output) -> Result<Exit, Failure> {
    let promised = asked.report.as_deref().map(OutputFile::new).transpose()?;
    if let Some(promised) = promised.as_ref().filter(|promised| !promised.is_page) {
        return Err(argument("--report", &promised.path, "a file whose name ends with `.html`"));
    }
    let one = read(&asked.one)?;
    let Some(path) = &asked.other else {
        let comparison = match one.endpoints.as_slice() {
            [direct, gateway] => Some(compare(direct, gateway, true)),
            _ => None,
        };
        if let Some(promised) = promised {
            promised.keep(&page::of_run(&one, comparison.as_ref()))?;
        }
        return out::exit_with(Exit::Done, print(&one, comparison.as_ref(), output));
    };
    let other = read(path)?;
    let last = |report: &LoadReport| report.endpoints.last().cloned();
    let (Some(a), Some(b)) = (last(&one), last(&other)) else {
        return Ok(Exit::Done);
    };
    let comparison = compare(&a, &b, false);
    let unlike = show::unlike(&one, &other);
    let unlike = unlike.iter().map(|what| format!("the runs used different settings: {what}"));
    let unlike: Vec<String> = unlike.collect();
    unlike.iter().for_each(|what| warn(what));
    let names =
        [&asked.one, path].map(|path| tollbook_base::text::shown(&path.to_string_lossy(), 60));
    if let Some(promised) = promised {
        let names = names.each_ref().map(String::as_str);
        promised.keep(&page::of_two(names, [&a, &b], &comparison, &unlike))?;
    }
    match output {
        Output::Json | Output::Jsonl => out::json(&comparison)?,
        Output::Table => {
            let both = ["one", "other"].map(str::to_owned);
            for ((place, name), run) in both.iter().zip(&names).zip([&a, &b]) {
                out::line(&format!("{place:<5}  {name}: {}", show::subject(run)))?;
            }
            differences(&comparison, &both)?;
        }
    }
    Ok(Exit::Done)
}

fn read(path: &Path) -> Result<LoadReport, Failure> {
    let bytes =
        std::fs::read(path).map_err(|source| Failure::File { path: path.to_owned(), source })?;
    let text = decode_file(path, &bytes)?;
    LoadReport::read(&text).map_err(|source| {
        let path = path.to_owned();
        failure("TB-LOAD-REPORT", Exit::Usage, UnreadableReport { path, source })
    })
}

#[derive(Debug, thiserror::Error)]
#[error("`{path}` cannot be used")]
struct UnreadableReport {
    path: PathBuf,
    source: tollbook_load::report::ReportReadError,
}

impl LoadRunArgs {
    fn asked(&self) -> Result<LoadOptions, Failure> {
        let token = |path: &Option<PathBuf>| path.as_deref().map(read_token).transpose();
        let endpoints = match (&self.url, &self.direct, &self.gateway) {
            (Some(url), ..) => vec![(url.clone(), token(&self.token_file)?)],
            (None, Some(direct), Some(gateway)) => vec![
                (direct.clone(), token(&self.direct_token_file)?),
                (gateway.clone(), token(&self.token_file)?),
            ],
            (None, ..) => Vec::new(),
        };
        for (url, _) in endpoints.iter().filter(|(_, token)| token.is_some()) {
            check_encrypted(url, self.allow_plain_http)?;
        }
        let of = |number: u32| usize::try_from(number).unwrap_or(usize::MAX);
        Ok(LoadOptions {
            endpoints,
            call: LoadCall {
                tool: self.tool.clone(),
                arguments: self.arguments.as_deref().map(read_arguments).transpose()?,
                bytes: self.size.as_deref().map_or(Ok(0), read_size)?,
                accept_errors: self.accept_errors,
            },
            pace: self.pace()?,
            length: read_length("--for", &self.length, LENGTH)?,
            revision: self.revision.as_deref().map(read_revision).transpose()?,
            connections: self.connections.map(of),
            threads: of(self.threads),
            kept: if self.new_connections { ConnectionReuse::No } else { ConnectionReuse::Yes },
            within: read_length("--timeout", &self.timeout, TIMEOUT)?,
        })
    }

    fn pace(&self) -> Result<Pace, Failure> {
        if let Some(text) = &self.rate {
            let rate = read_rate(text).filter(|rate| *rate > 0.0);
            let wanted = "calls per second, such as `200`";
            return rate.map(Pace::Steady).ok_or_else(|| argument("--rate", text, wanted));
        }
        if let Some(text) = &self.ramp {
            let wanted = "two rates, such as `0..500`";
            return match read_rates(text) {
                Some((from, to)) => Ok(Pace::Ramp { from, to }),
                None => Err(argument("--ramp", text, wanted)),
            };
        }
        let Some(text) = &self.steps else {
            return Ok(Pace::Closed);
        };
        let (rates, steps) = match text.split_once('/') {
            Some((rates, steps)) => (rates, steps.trim().parse().ok()),
            None => (text.as_str(), Some(STEPS.0)),
        };
        let steps = steps.filter(|steps| (2..=STEPS.1).contains(steps));
        let rates = read_rates(rates).filter(|(from, to)| *from > 0.0 && *to > 0.0);
        let both = rates.zip(steps);
        both.map(|((from, to), steps)| Pace::Steps { from, to, steps }).ok_or_else(|| {
            let wanted = "two rates, such as `100..1000`, optionally with up to 100 steps, \
                              such as `100..1000/10`";
            argument("--steps", text, wanted)
        })
    }
}

impl OutputFile {
    fn new(path: &Path) -> Result<Self, Failure> {
        let ending = path.extension().and_then(|ending| ending.to_str());
        let is_page = match ending {
            Some("html" | "htm") => true,
            Some("json") => false,
            Some(_) | None => {
                let wanted = "a file whose name ends with `.html` or `.json`";
                return Err(argument("--report", path, wanted));
            }
        };
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        let file = tempfile::Builder::new()
            .prefix(".tollbook-load-")
            .permissions(Permissions::from_mode(0o666))
            .tempfile_in(folder.unwrap_or_else(|| Path::new(".")));
        let file = file.map_err(|source| Failure::Write { path: path.to_owned(), source })?;
        Ok(Self { path: path.to_owned(), file, is_page })
    }

    fn keep(mut self, text: &str) -> Result<(), Failure> {
        let written = self.file.write_all(text.as_bytes());
        // A crash before the rename leaves the old file, and a stray temporary file.
        let kept = written.and_then(|()| Ok(self.file.persist(&self.path).map(drop)?));
        kept.map_err(|source| Failure::Write { path: self.path, source })
    }
}

fn of_load(error: LoadTestError) -> Failure {
    let (code, exit) = match &error {
        LoadTestError::Answer { .. } | LoadTestError::Revision { .. } => {
            ("TB-LOAD-ANSWER", Exit::Failed)
        }
        LoadTestError::Argument { .. } | LoadTestError::NoTool { .. } => {
            ("TB-LOAD-TOOL", Exit::Usage)
        }
        LoadTestError::Calls { .. } => ("TB-LOAD-CALLS", Exit::Usage),
        LoadTestError::Connect { .. } => ("TB-LOAD-CONNECT", Exit::Failed),
        LoadTestError::FirstCall { .. } => ("TB-LOAD-FIRST-CALL", Exit::Negative),
        LoadTestError::Late { .. } => ("TB-LOAD-TIMEOUT", Exit::Failed),
        LoadTestError::Stopped | LoadTestError::System(_) => ("TB-LOAD-SYSTEM", Exit::Failed),
        LoadTestError::Token { .. } => ("TB-LOAD-TOKEN", Exit::NotPermitted),
        LoadTestError::Url(_) => ("TB-LOAD-URL", Exit::Usage),
    };
    failure(code, exit, error)
}
