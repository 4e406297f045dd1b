//! Terminal output of `tollbook load`: progress and final results.

use tollbook_load::compare::Comparison;
use tollbook_load::report::{EndpointResults, LoadReport, LoadSummary};
use tollbook_load::steps::StepSummary;
use tollbook_load::{LoadProgress, show};
use tollbook_verify::progress;

use crate::commands::{Failure, Output, note, out};

/// The number of progress lines in a run when stderr is not a terminal.
const NEWS_LINES: f64 = 10.0;

/// Prints a run's progress, and tracks how much has been printed.
#[derive(Debug, Default)]
pub(super) struct ProgressPrinter {
    /// The tenths of the run for which a line has been printed.
    lines: f64,
}

impl ProgressPrinter {
    pub(super) fn tell(&mut self, news: &LoadProgress) {
        match news {
            LoadProgress::Begins { called, is_tool, is_our_choice, servers } => {
                for (url, revision) in servers {
                    note(&format!("calling `{called}` at {url}, revision {revision}"));
                }
                if *is_our_choice && !is_tool {
                    note(
                        "no tool is read-only and needs no arguments, so `tools/list` is measured; \
                         pass `--tool NAME` to call a tool",
                    );
                }
            }
            LoadProgress::Goes { seconds, of, per_second, p50_ms, p99_ms, failed } => {
                let failed = match failed {
                    0 => String::new(),
                    failed => format!("  {} failed", show::count(*failed)),
                };
                let time = |name: &str, ms: &Option<f64>| match ms {
                    Some(ms) => format!("  {name} {}", show::millis(Some(*ms))),
                    None => String::new(),
                };
                let line = format!(
                    "{:>4.0} of {of:.0} s  {:>7} responses/s{}{}{failed}",
                    seconds.min(*of),
                    show::digits(*per_second),
                    time("p50", p50_ms),
                    time("p99", p99_ms)
                );
                self.goes(&line, seconds / of);
            }
        }
    }

    /// Prints a progress line. On a terminal it overwrites the last one; otherwise only one is
    /// printed for each tenth of the run.
    fn goes(&mut self, line: &str, part: f64) {
        if progress::is_visible() {
            progress::step(line);
        } else if part * NEWS_LINES >= self.lines + 1.0 {
            self.lines = (part * NEWS_LINES).floor();
            note(line);
        }
    }
}

pub(super) fn print(
    report: &LoadReport,
    comparison: Option<&Comparison>,
    output: Output,
) -> Result<(), Failure> {
    if matches!(output, Output::Json | Output::Jsonl) {
        return out::json(report);
    }
    out::line(&show::setup(report))?;
    for measured in &report.endpoints {
        print_one(measured)?;
    }
    match comparison {
        Some(comparison) => {
            let names = report.endpoints.iter().map(|one| one.name.clone().unwrap_or_default());
            differences(comparison, &names.collect::<Vec<_>>())
        }
        None => Ok(()),
    }
}

fn print_one(measured: &EndpointResults) -> Result<(), Failure> {
    let name = measured.name.as_ref().map(|name| format!("{name}: "));
    let name = name.unwrap_or_default();
    out::line("")?;
    out::line(&format!("{name}{}", show::subject(measured)))?;
    out::line(&show::verdict(measured))?;
    for seen in &measured.faults {
        let words = seen.words.as_ref().map(|words| format!(": {words}"));
        let words = words.unwrap_or_default();
        out::line(&format!("  {}  {}{words}", show::count(seen.calls), seen.what))?;
    }
    let rates = measured.by_rate();
    let several = if rates.len() > 1 { Vec::from_iter(rates.iter()) } else { Vec::new() };
    let rows = several.into_iter().map(|(rate, figures)| row(show::digits(*rate), figures));
    let rows: Vec<Vec<String>> = rows.chain([row("all".to_owned(), &measured.total)]).collect();
    let heads =
        ["due/s", "calls", "failed", "responses/s", "p50", "p90", "p99", "p99.9", "longest"];
    out::list(Output::Table, &rows, &heads, Clone::clone)?;
    print_steps(&measured.steps)
}

/// Prints where the gateway spent the time, with a bar for each median.
fn print_steps(steps: &[StepSummary]) -> Result<(), Failure> {
    const BAR_MAX: u8 = 30;
    if steps.is_empty() {
        return Ok(());
    }
    let longest = steps.iter().map(|step| step.p50_ms).fold(0.0, f64::max);
    let heads: Vec<&str> = show::STEP_HEADS.into_iter().chain([""]).collect();
    out::line("")?;
    out::list(Output::Table, steps, &heads, |step| {
        let reaches = |part: &u8| longest * f64::from(*part) < step.p50_ms * f64::from(BAR_MAX);
        let bar = "█".repeat((0..BAR_MAX).take_while(reaches).count());
        show::step_cells(step).into_iter().chain([bar]).collect()
    })
}

fn row(rate: String, figures: &LoadSummary) -> Vec<String> {
    [rate].into_iter().chain(show::cells(figures)).collect()
}

pub(super) fn differences(comparison: &Comparison, names: &[String]) -> Result<(), Failure> {
    let heads: Vec<&str> =
        [""].into_iter().chain(names.iter().map(String::as_str)).chain(["difference"]).collect();
    out::line("")?;
    out::list(Output::Table, &comparison.figures, &heads, |figure| {
        let name = match figure.unit {
            "ms" => figure.name.to_owned(),
            _ => format!("{} per second", figure.name),
        };
        vec![
            name,
            show::figure(figure, figure.one),
            show::figure(figure, figure.other),
            show::difference(figure),
        ]
    })?;
    out::line(comparison.method)
}
