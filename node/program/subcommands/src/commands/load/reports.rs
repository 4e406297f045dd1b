//! The results of `tollbook load`: report files, thresholds and the exit code.

use std::fs::Permissions;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use tempfile::NamedTempFile;

use tollbook_base::text::shown;
use tollbook_load::compare::{compare_endpoints, compare_runs};
use tollbook_load::report::{LoadReport, ReportReadError};
use tollbook_load::thresholds::{Threshold, ThresholdResult, check_all};
use tollbook_load::{page, show, verdict};

use super::display::{differences, print, print_conclusion};
use super::flags::argument;
use crate::commands::run::failure;
use crate::commands::text_file::decode_file;
use crate::commands::{Exit, Failure, Output, note, out, warn};

#[derive(Args, Debug)]
pub(super) struct ResultArgs {
    #[command(flatten)]
    thresholds: ThresholdArgs,
    /// Write a report as `.html` or `.json`; repeatable
    #[arg(long, value_name = "FILE")]
    report: Vec<PathBuf>,
}

#[derive(Args, Debug)]
struct ThresholdArgs {
    /// Condition that decides the exit code, such as `rate>=2000`, `decision.p99<1ms` or
    /// `failed<0.1%`; repeatable
    #[arg(long = "threshold", value_name = "CONDITION")]
    all: Vec<Threshold>,
}

/// Show a saved report, or compare two runs
///
/// Reads the HTML or JSON that `--report` wrote. With `--gateway`, the gateway's figures are
/// compared. Thresholds apply to the last report.
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  \
    tollbook load report before.html after.html --report both.html")]
pub(in crate::commands) struct Compare {
    /// Saved report
    #[arg(value_name = "FILE")]
    one: PathBuf,
    /// Second report to compare with the first
    #[arg(value_name = "FILE")]
    other: Option<PathBuf>,
    /// Also write the result as an `.html` page
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    #[command(flatten)]
    thresholds: ThresholdArgs,
}

/// A report file. It is staged as a temporary file, and renamed once its content is written.
pub(super) struct OutputFile {
    path: PathBuf,
    file: NamedTempFile,
    is_page: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("`{path}` cannot be used")]
struct UnreadableReport {
    path: PathBuf,
    source: ReportReadError,
}

impl ResultArgs {
    /// Checks that the reports can be written before the run, which may take hours.
    pub(super) fn create_files(&self) -> Result<Vec<OutputFile>, Failure> {
        self.report.iter().map(|path| OutputFile::new(path)).collect()
    }

    /// Saves and prints a new report.
    pub(super) fn conclude(
        &self,
        report: &LoadReport,
        files: Vec<OutputFile>,
        output: Output,
    ) -> Result<Exit, Failure> {
        let without_thresholds = if report.is_good() { Exit::Done } else { Exit::Negative };
        show_one(report, &self.thresholds, without_thresholds, files, output)
    }
}

impl ThresholdArgs {
    /// Their results, and the exit code if there are any.
    fn check(&self, report: &LoadReport) -> (Vec<ThresholdResult>, Option<Exit>) {
        let results = check_all(&self.all, report);
        let exit = match results.iter().all(|result| result.has_passed) {
            _ if results.is_empty() => None,
            false => Some(Exit::Negative),
            // The part of the run that is missing could have failed.
            true if report.stopped => Some(Exit::Inconclusive),
            true => Some(Exit::Done),
        };
        (results, exit)
    }
}

fn show_one(
    report: &LoadReport,
    thresholds: &ThresholdArgs,
    without_thresholds: Exit,
    files: Vec<OutputFile>,
    output: Output,
) -> Result<Exit, Failure> {
    let comparison = compare_endpoints(report);
    let (results, exit) = thresholds.check(report);
    for file in files {
        let text = match file.is_page {
            true => page::of_run(report, comparison.as_ref(), &results),
            false => out::json_line(report)?,
        };
        file.keep(&text)?;
    }
    verdict::warnings(report).iter().for_each(|warning| warn(warning));
    let printed = match output {
        Output::Json | Output::Jsonl => {
            results.iter().for_each(|result| note(&result.text));
            out::json(report)
        }
        Output::Table => print(report, comparison.as_ref(), &results),
    };
    out::exit_with(exit.unwrap_or(without_thresholds), printed)
}

pub(super) fn show_saved(asked: &Compare, output: Output) -> Result<Exit, Failure> {
    let file = asked.report.as_deref().map(OutputFile::new).transpose()?;
    if let Some(file) = file.as_ref().filter(|file| !file.is_page) {
        return Err(argument("--report", &file.path, "a file whose name ends with `.html`"));
    }
    let one = read(&asked.one)?;
    let Some(other_path) = &asked.other else {
        return show_one(&one, &asked.thresholds, Exit::Done, Vec::from_iter(file), output);
    };
    let other = read(other_path)?;
    if one.has_two_policies() || other.has_two_policies() {
        warn("a report has two policies, and only its second is compared");
    }
    let comparison = compare_runs(&one, &other);
    let unlike = show::unlike(&one, &other);
    let unlike = unlike.iter().map(|what| format!("the runs used different settings: {what}"));
    let unlike: Vec<String> = unlike.collect();
    unlike.iter().for_each(|what| warn(what));
    let names = [&asked.one, other_path].map(|path| shown(&path.to_string_lossy(), 60));
    if let Some(file) = file {
        let names = names.each_ref().map(String::as_str);
        file.keep(&page::of_two(names, [&one, &other], &comparison, &unlike))?;
    }
    let (results, exit) = asked.thresholds.check(&other);
    results.iter().for_each(|result| note(&result.text));
    match output {
        Output::Json | Output::Jsonl => out::json(&comparison)?,
        Output::Table => {
            let places = ["one", "other"].map(str::to_owned);
            let runs = places.iter().zip(&names).zip([&one, &other]);
            let runs = runs.filter_map(|(names, run)| Some((names, run, run.endpoints.last()?)));
            for ((place, name), _, endpoint) in runs.clone() {
                out::line(&format!("{place:<5}  {name}: {}", show::subject(endpoint)))?;
            }
            differences(&comparison, &places)?;
            out::line("")?;
            for ((place, _), run, endpoint) in runs {
                print_conclusion(run, endpoint, Some(place))?;
            }
        }
    }
    Ok(exit.unwrap_or(Exit::Done))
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
