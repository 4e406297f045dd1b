//! Terminal output of `tollbook load`: progress and final results.

use tollbook_load::compare::Comparison;
use tollbook_load::report::{EndpointResults, LoadReport};
use tollbook_load::show::FigureTable;
use tollbook_load::steps::StepSummary;
use tollbook_load::thresholds::ThresholdResult;
use tollbook_load::{LoadOptions, LoadProgress, Shortfall, show, verdict};
use tollbook_verify::progress;

use crate::commands::{Failure, Output, note, out};

/// The number of progress lines in a run when stderr is not a terminal.
const NEWS_LINES: f64 = 10.0;

/// Prints a run's progress, and tracks how much has been printed.
#[derive(Debug)]
pub(super) struct ProgressPrinter {
    /// Each stage then gets a line of its own.
    has_several_stages: bool,
    /// The tenths of the run for which a line has been printed.
    lines: f64,
}

impl ProgressPrinter {
    pub(super) const fn of(options: &LoadOptions) -> Self {
        Self { has_several_stages: options.pace.has_several_stages(), lines: 0.0 }
    }

    pub(super) fn tell(&mut self, news: &LoadProgress<'_>) {
        match news {
            LoadProgress::Begins { called, url, revision } => {
                note(&format!("sending {called} to {url}, revision {revision}"));
            }
            LoadProgress::HasNoHarmlessTool => note(
                "no tool is read-only and needs no arguments, so `tools/list` is measured; pass \
                 `--tool NAME` to call a tool",
            ),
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
            LoadProgress::StageEnded(stage) => note(&format!(
                "{:>9} calls per second: {}, p99 {}",
                show::digits(stage.reached_rate()),
                stage.shortfall.map_or("sustained", Shortfall::text),
                show::millis(stage.total.p99_ms)
            )),
        }
    }

    /// Prints a progress line. On a terminal it overwrites the last one; otherwise only one is
    /// printed for each tenth of the run.
    fn goes(&mut self, line: &str, part: f64) {
        if progress::is_visible() {
            progress::step(line);
        } else if !self.has_several_stages && part * NEWS_LINES >= self.lines + 1.0 {
            self.lines = (part * NEWS_LINES).floor();
            note(line);
        }
    }
}

/// Prints the figures, and ends with one sentence for each endpoint.
pub(super) fn print(
    report: &LoadReport,
    comparison: Option<&Comparison>,
    thresholds: &[ThresholdResult],
) -> Result<(), Failure> {
    out::line(&show::setup(report))?;
    for endpoint in &report.endpoints {
        print_figures(report, endpoint)?;
    }
    if let Some(comparison) = comparison {
        let names = report.endpoints.iter().map(|one| one.name.clone().unwrap_or_default());
        differences(comparison, &names.collect::<Vec<_>>())?;
    }
    out::line("")?;
    thresholds.iter().try_for_each(|result| out::line(&result.text))?;
    for endpoint in &report.endpoints {
        print_conclusion(report, endpoint, endpoint.name.as_deref())?;
    }
    Ok(())
}

pub(super) fn print_conclusion(
    report: &LoadReport,
    endpoint: &EndpointResults,
    name: Option<&str>,
) -> Result<(), Failure> {
    let name = name.map(|name| format!("{name}: ")).unwrap_or_default();
    let mut sentences = verdict::limits(report, endpoint);
    sentences.push(verdict::sentence(report, endpoint));
    sentences.iter().try_for_each(|sentence| out::line(&format!("{name}{sentence}")))
}

fn print_figures(report: &LoadReport, endpoint: &EndpointResults) -> Result<(), Failure> {
    let name = endpoint.name.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
    out::line("")?;
    out::line(&format!("{name}{}", show::subject(endpoint)))?;
    out::line(&verdict::counts(endpoint))?;
    for seen in &endpoint.faults {
        let words = seen.words.as_ref().map(|words| format!(": {words}"));
        let words = words.unwrap_or_default();
        out::line(&format!("  {}  {}{words}", show::count(seen.calls), seen.what))?;
    }
    print_table(&show::rules_table(endpoint))?;
    print_table(&show::rates_table(endpoint))?;
    print_table(&steps_with_bars(show::shown_steps(report, endpoint)))
}

fn print_table(table: &FigureTable) -> Result<(), Failure> {
    if table.rows.is_empty() {
        return Ok(());
    }
    out::line("")?;
    out::list(Output::Table, &table.rows, &table.heads, Clone::clone)
}

/// Where the gateway spent the time, with a bar for each median.
fn steps_with_bars(steps: &[StepSummary]) -> FigureTable {
    const BAR_MAX: u8 = 30;
    let longest = steps.iter().map(|step| step.p50_ms).fold(0.0, f64::max);
    let mut table = show::steps_table(steps);
    table.heads.push("");
    for (row, step) in table.rows.iter_mut().zip(steps) {
        let reaches = |part: &u8| longest * f64::from(*part) < step.p50_ms * f64::from(BAR_MAX);
        row.push("█".repeat((0..BAR_MAX).take_while(reaches).count()));
    }
    table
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
