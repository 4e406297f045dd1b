//! What `recheck --against` and `reconcile` share: the choice of calls, the auditor's files, and
//! the working paper in each format.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use clap::{Args, ValueEnum};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use tollbook_audit::hex;
use tollbook_evidence::recheck::{LogToTest, Population, RecheckError, RecheckEvent, TellEvent};
use tollbook_report::{EvidenceQuery, FindingKind, Format, ItemClass, PaperFinding, WorkingPaper};

use crate::evidence::{EvidenceArgs, EvidenceLog, failure_of, logs_to_test};
use crate::failure::{CommandFailure, Exit};
use crate::out::{self, Output};
use crate::progress;

const FILE_BYTES_MAX: u64 = 1 << 30;
const BAR_CHARS: u64 = 30;
const JSON_START: &str = "{\"findings\":[";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum PaperFormat {
    Table,
    Csv,
    Json,
    Jsonl,
    Html,
}

#[derive(Args, Debug)]
pub(crate) struct PaperArgs {
    /// Report only the calls to this server; repeatable
    #[arg(long = "server", value_name = "NAME")]
    servers: Vec<String>,
    /// Report only the calls of this tool; repeatable
    #[arg(long = "tool", value_name = "NAME")]
    tools: Vec<String>,
    /// Start of the period: a date in UTC, a time such as `2026-04-01T12:00:00+02:00`, or `30d`
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// End of the period, in the same forms; a date includes the whole day
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// A path, tool or mark that you expect no call to have; repeatable
    #[arg(long, value_name = "NAME")]
    absent: Vec<String>,
    /// Like --output, but also offers CSV, and the HTML report with the working paper in it
    #[arg(long, value_enum, value_name = "FORMAT")]
    format: Option<PaperFormat>,
}

/// The auditor's files that a test has read, as lines of its basis.
#[derive(Debug, Default)]
pub(crate) struct AuditorFiles(Vec<(&'static str, String)>);

impl AuditorFiles {
    /// Reads a text file with `parse`, and notes its digest.
    pub(crate) fn read<T>(
        &mut self,
        label: &'static str,
        path: &Path,
        decode: impl FnOnce(&[u8]) -> Result<String, String>,
        parse: impl FnOnce(String) -> Result<T, String>,
    ) -> Result<T, CommandFailure> {
        let unusable = |why: String| {
            let text = format!("cannot use `{}`: {why}", path.display());
            CommandFailure::new("TB-AUDITOR-FILE", Exit::Usage, text)
        };
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| unusable(error.to_string()))?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(unusable("it is larger than 1 GiB; test a shorter period".to_owned()));
        }
        let name = path.file_name().unwrap_or_default().display();
        self.0.push((label, format!("{name}, SHA-256 {}", hex(&Sha256::digest(&bytes)))));
        let text = decode(&bytes);
        drop(bytes);
        text.and_then(parse).map_err(unusable)
    }
}

/// What a test reads, and how its paper is printed.
pub(crate) struct PaperRun<'a> {
    pub(crate) evidence: &'a EvidenceArgs,
    pub(crate) files: AuditorFiles,
    pub(crate) population: Population,
    pub(crate) output: Output,
}

impl PaperArgs {
    fn period(&self) -> Result<EvidenceQuery, CommandFailure> {
        EvidenceQuery::new(None, self.since.as_deref(), self.until.as_deref())
            .map_err(|error| CommandFailure::of_log(Exit::Usage, error))
    }

    pub(crate) fn population(&self) -> Result<Population, CommandFailure> {
        let period = self.period()?;
        Ok(Population {
            servers: self.servers.clone(),
            tools: self.tools.clone(),
            since: period.from.map(|time| time.0),
            until: period.until.map(|time| time.0),
            absent: self.absent.clone(),
        })
    }

    /// Runs a test, and prints its paper. CSV and JSON are printed as the findings come, since
    /// there can be more than fit in memory.
    pub(crate) fn run(
        &self,
        PaperRun { evidence, files, population, output }: PaperRun<'_>,
        logs: &mut [EvidenceLog],
        test: impl FnOnce(
            Vec<LogToTest<'_>>,
            &Population,
            TellEvent<'_>,
        ) -> Result<WorkingPaper, RecheckError>,
    ) -> Result<Exit, CommandFailure> {
        let identities = evidence.identities()?;
        let options = evidence.verify_options(logs);
        let format = self.format.unwrap_or(match output {
            Output::Table => PaperFormat::Table,
            Output::Json => PaperFormat::Json,
            Output::Jsonl => PaperFormat::Jsonl,
        });
        let mut printed = Ok(());
        let mut is_first = true;
        let to_test = logs_to_test(logs, options.clone(), identities.as_ref());
        let tested = test(to_test, &population, &mut |event| match event {
            RecheckEvent::Progress(percent) => progress::part("checking calls", percent, 100),
            RecheckEvent::Finding(finding) if printed.is_ok() => {
                printed = print_finding(finding, format, std::mem::take(&mut is_first));
            }
            RecheckEvent::Finding(_) | RecheckEvent::Violation(_) => {}
        });
        let mut paper = tested.map_err(failure_of)?;
        let command =
            Vec::from_iter(std::env::args_os().skip(1).map(|it| quoted(&it.to_string_lossy())));
        paper.basis.splice(0..0, [("arguments", command.join(" "))].into_iter().chain(files.0));
        paper.basis.push(("version", env!("CARGO_PKG_VERSION").to_owned()));
        let verdict = paper.assess();
        let printed = printed.and_then(|()| match format {
            PaperFormat::Table => out::text(&table(&paper)),
            PaperFormat::Csv => print_csv_end(&paper, is_first),
            PaperFormat::Jsonl => out::json(&summary(&paper)),
            PaperFormat::Json => {
                let summary = out::json_line(&summary(&paper))?;
                let start = if is_first { JSON_START } else { "" };
                out::text(&format!("{start}],{}", summary.strip_prefix('{').unwrap_or(&summary)))
            }
            PaperFormat::Html => {
                // The paper covers all logs, and the report behind it the first that was named.
                let first = logs.iter().zip(&options).next();
                let (log, options) = first.ok_or_else(|| CommandFailure::usage("name a log"))?;
                let mut report =
                    tollbook_report::report(log.folder.path(), &self.period()?, options);
                report.paper = Some(paper);
                crate::report::print(&report, Format::Html)
            }
        });
        out::verdict(&verdict, printed)
    }
}

/// A word as a shell needs it.
fn quoted(word: &str) -> String {
    if word.chars().all(|c| c.is_alphanumeric() || "-_./=:@+".contains(c)) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

fn print_finding(
    finding: &PaperFinding,
    format: PaperFormat,
    is_first: bool,
) -> Result<(), CommandFailure> {
    let cells = finding.cells();
    let object = || {
        let filled = PaperFinding::COLUMNS.iter().zip(&cells).filter(|(_, cell)| !cell.is_empty());
        Map::from_iter(filled.map(|(name, cell)| {
            let number =
                if matches!(*name, "record" | "line") { cell.parse::<u64>().ok() } else { None };
            ((*name).to_owned(), number.map_or_else(|| json!(cell), Value::from))
        }))
    };
    match format {
        PaperFormat::Table | PaperFormat::Html => Ok(()),
        PaperFormat::Csv => {
            if is_first {
                out::csv_line(&PaperFinding::COLUMNS)?;
            }
            out::csv_line(&cells.each_ref().map(String::as_str))
        }
        PaperFormat::Jsonl => out::json(&object()),
        PaperFormat::Json => {
            out::text(if is_first { JSON_START } else { "," })?;
            out::json(&object())
        }
    }
}

/// The totals and the basis follow the findings, with their label in the column `key`.
fn print_csv_end(paper: &WorkingPaper, needs_header: bool) -> Result<(), CommandFailure> {
    if needs_header {
        out::csv_line(&PaperFinding::COLUMNS)?;
    }
    let with_money = |kind, key, text: &str, amount: &str, currency: &str| {
        out::csv_line(&[kind, "", "", "", "", "", "", "", key, text, amount, currency])
    };
    let line = |kind, key, text: &str| with_money(kind, key, text, "", "");
    line("result", paper.title, paper.result())?;
    for (kind, total) in &paper.totals {
        line("total", kind.name, &total.to_string())?;
    }
    for (kind, sum) in paper.money() {
        with_money("amount", kind.name, "", &sum.plain(), &sum.currency)?;
    }
    paper.facts().try_for_each(|(label, text)| line("basis", label, &text))
}

fn summary(paper: &WorkingPaper) -> Value {
    let totals = paper.totals.iter().map(|(kind, total)| (kind.name.to_owned(), json!(total)));
    let left_out = paper.accountings().flat_map(|(_, accounting)| accounting.left_out());
    let accountings = paper.accountings().map(|(subject, accounting)| {
        let classes = ItemClass::ALL.map(|class| (class.name(), accounting.count(class)));
        let counts = classes.into_iter().chain([("all", accounting.total)]);
        (subject.to_owned(), Value::from_iter(counts))
    });
    let amounts = paper.money().map(|(kind, sum)| {
        json!({"finding": kind.name, "currency": sum.currency, "amount": sum.plain()})
    });
    json!({
        "test": paper.title,
        "result": paper.result(),
        "totals": Map::from_iter(totals),
        "amounts": Value::from_iter(amounts),
        "accounting": Map::from_iter(accountings),
        "left_out": Value::from_iter(left_out.map(|(reason, _, count)| (reason, count))),
        "incomplete": paper.gaps,
        "basis": paper.basis,
    })
}

fn table(paper: &WorkingPaper) -> String {
    let rows = Vec::from_iter(paper.findings.iter().map(PaperFinding::cells));
    let is_used = |at: &usize| rows.iter().any(|row| row.get(*at).is_some_and(|it| !it.is_empty()));
    let used = Vec::from_iter((0..PaperFinding::COLUMNS.len()).filter(is_used));
    let heads =
        Vec::from_iter(used.iter().filter_map(|at| PaperFinding::COLUMNS.get(*at).copied()));
    let rows = rows.iter().map(|row| used.iter().filter_map(|at| row.get(*at).cloned()).collect());
    let most = paper.totals.values().copied().max().unwrap_or(0).max(1);
    let totals = paper.totals.iter().map(|(kind, total)| {
        let bar = (0..(total * BAR_CHARS).div_ceil(most)).map(|_| '█').collect();
        Vec::from([kind.label.to_owned(), total.to_string(), bar])
    });
    let facts = paper.facts().map(|(label, text)| Vec::from([label.to_owned(), text]));
    let result = format!("{}: {}\n", paper.title, paper.result());
    let mut parts = Vec::from([result.clone()]);
    parts.extend((!heads.is_empty()).then(|| out::table_text(&heads, rows)));
    parts.extend(paper.more().map(|more| more + "\n"));
    parts.push(out::table_text(&[], facts));
    parts.push(out::table_text(&[], totals));
    let sums = Vec::from_iter(paper.money().map(|(kind, sum)| (kind, sum.grouped(), sum.currency)));
    if let Some(width) = sums.iter().map(|(_, sum, _)| sum.len()).max() {
        let line = |(kind, sum, currency): (FindingKind, _, _)| {
            Vec::from([kind.label.to_owned(), format!("{sum:>width$}"), currency])
        };
        parts.push(out::table_text(&["amounts", "sum", "currency"], sums.into_iter().map(line)));
    }
    let warnings = paper.basis.iter().filter(|(label, _)| *label == "warning").count();
    parts.extend((warnings > 0).then(|| format!("warnings above: {warnings}\n")));
    // A long paper's first line has scrolled away.
    parts.push(result);
    parts.join("\n")
}
