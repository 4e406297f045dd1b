//! Renders a report as one self-contained HTML page, without scripts and with all text escaped. The
//! report's JSON is embedded, so that the page can be compared with other runs later.

use tollbook_base::text::escaped;

use crate::chart::{Colour, Curve, HorizontalAxis, bars, svg};
use crate::compare::{Comparison, Significance};
use crate::report::{DATA_BEGIN, DATA_END, EndpointResults, LoadReport, LoadSummary, SliceReport};
use crate::show::{self, FigureTable};
use crate::steps::StepSummary;
use crate::thresholds::ThresholdResult;
use crate::verdict;

const STYLE: &str = include_str!("page.css");

/// One of the one or two endpoints that a page shows.
struct PageSubject<'r> {
    name: &'r str,
    report: &'r LoadReport,
    measured: &'r EndpointResults,
}

/// The page of one run.
pub fn of_run(
    report: &LoadReport,
    comparison: Option<&Comparison>,
    thresholds: &[ThresholdResult],
) -> String {
    let subjects = Vec::from_iter(report.endpoints.iter().map(|measured| PageSubject {
        name: measured.name.as_deref().unwrap_or_default(),
        report,
        measured,
    }));
    let begun = report.begun.get(..16).unwrap_or(&report.begun);
    let how = format!("{}; started {} UTC", show::setup(report), begun.replace('T', " "));
    let mut out = head(&subjects, &how);
    for threshold in thresholds {
        out += &notice(if threshold.has_passed { "good" } else { "bad" }, &threshold.text);
    }
    body(&subjects, comparison, &verdict::warnings(report), &mut out);
    // Escaping `<` leaves the JSON equivalent, and stops it from closing the `script` element.
    let data = serde_json::to_string(report).unwrap_or_default();
    out += &format!("{DATA_BEGIN}{}{DATA_END}\n", data.replace('<', "\\u003c"));
    out + "</body>\n</html>\n"
}

/// The page of two runs that are compared.
pub fn of_two(
    names: [&str; 2],
    runs: [&LoadReport; 2],
    comparison: &Comparison,
    warnings: &[String],
) -> String {
    let subjects = names.into_iter().zip(runs).filter_map(|(name, report)| {
        Some(PageSubject { name, report, measured: report.endpoints.last()? })
    });
    let subjects = Vec::from_iter(subjects);
    let mut out = head(&subjects, "comparison of two runs");
    body(&subjects, Some(comparison), warnings, &mut out);
    out + "</body>\n</html>\n"
}

fn head(subjects: &[PageSubject<'_>], how: &str) -> String {
    let of = |subject: &PageSubject<'_>| match subject.name {
        "" => show::subject(subject.measured),
        name => format!("{name}: {}", show::subject(subject.measured)),
    };
    let title = subjects.first().map_or("", |subject| &subject.measured.called);
    let lines: String =
        subjects.iter().map(|subject| format!("<p>{}</p>\n", escaped(&of(subject)))).collect();
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" \
         content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>Load: {title}</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n\
         <h1>Load: {title}</h1>\n{lines}<p class=\"soft\">{}</p>\n",
        escaped(how),
        title = escaped(title),
    )
}

fn body(
    subjects: &[PageSubject<'_>],
    comparison: Option<&Comparison>,
    warnings: &[String],
    out: &mut String,
) {
    for PageSubject { name, report, measured } in subjects {
        let result = report.result_of(measured).filter(|stage| stage.shortfall.is_none());
        let limits = verdict::limits(report, measured);
        let class = match result {
            None => "bad",
            Some(stage) if stage.total.unexpected() > 0 || !limits.is_empty() => "look",
            Some(_) => "good",
        };
        let colon = if name.is_empty() { "" } else { ": " };
        *out += &notice(class, &format!("{name}{colon}{}", verdict::sentence(report, measured)));
        for text in [verdict::counts(measured)].into_iter().chain(limits) {
            *out += &format!("<p>{}</p>\n", with_code(&text));
        }
    }
    for warning in warnings {
        *out += &notice("look", warning);
    }
    if let Some(comparison) = comparison {
        differences(subjects, comparison, out);
    }
    if subjects.iter().any(|subject| subject.measured.by_rate().len() > 1) {
        *out += &over_rate(subjects);
    }
    // A search jumps between rates, so its course says nothing.
    if !subjects.iter().any(|subject| subject.report.is_search()) {
        *out += &over_time(subjects);
    }
    for subject in subjects {
        *out += &subject.heading("Results");
        *out += &table(&show::rates_table(subject.measured));
        steps(subject, out);
        if !subject.measured.rules.is_empty() {
            *out += &subject.heading("Rules that decided");
            *out += &table(&show::rules_table(subject.measured));
        }
    }
    faults(subjects, out);
}

impl PageSubject<'_> {
    fn heading(&self, title: &str) -> String {
        let colon = if self.name.is_empty() { "" } else { ": " };
        format!("<h2>{title}{colon}{}</h2>\n", escaped(self.name))
    }
}

/// A framed text.
fn notice(class: &str, text: &str) -> String {
    format!("<p class=\"verdict {class}\">{}</p>\n", with_code(text))
}

/// Escapes a text in which backticks mark code.
fn with_code(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(at, part)| match at % 2 {
        0 => escaped(part),
        _ => format!("<code>{}</code>", escaped(part)),
    });
    parts.collect()
}

fn table(table: &FigureTable) -> String {
    let row = |tag: &str, cells: Vec<&str>| {
        let cells = cells.into_iter().zip(&table.heads).map(|(cell, head)| {
            let is_text = ["decision", "result", "rule", "step"].contains(head);
            let class = if is_text { "" } else { " class=\"n\"" };
            format!("<{tag}{class}>{}</{tag}>", escaped(cell))
        });
        format!("<tr>{}</tr>\n", String::from_iter(cells))
    };
    let rows = table.rows.iter().map(|cells| row("td", cells.iter().map(String::as_str).collect()));
    format!(
        "<div class=\"scroll\"><table>\n<thead>{}</thead>\n<tbody>\n{}</tbody>\n</table></div>\n",
        row("th", table.heads.clone()),
        String::from_iter(rows)
    )
}

/// The curves to draw: four quantiles for one endpoint, or p50 and p99 for each of two.
fn curves(
    subjects: &[PageSubject<'_>],
    points: impl Fn(usize, fn(&LoadSummary) -> Option<f64>) -> Vec<(f64, Option<f64>)>,
) -> Vec<Curve> {
    type Figure = (&'static str, fn(&LoadSummary) -> Option<f64>);
    const P50: Figure = ("p50", |figures| figures.p50_ms);
    const P90: Figure = ("p90", |figures| figures.p90_ms);
    const P99: Figure = ("p99", |figures| figures.p99_ms);
    const LONGEST: Figure = ("longest", |figures| figures.longest_ms);
    const DECISION: Figure = ("decision p99", |figures| figures.decision_p99_ms);
    let curve = |subject: usize, (name, figure): Figure, colour, is_dashed| {
        let whose = subjects.get(subject).map_or("", |subject| subject.name);
        Curve {
            name: format!("{whose} {name}").trim().to_owned(),
            colour,
            is_dashed,
            points: points(subject, figure),
        }
    };
    if let [only] = subjects {
        let mut curves = vec![
            curve(0, LONGEST, Colour::Grey, false),
            curve(0, P99, Colour::Orange, false),
            curve(0, P90, Colour::Green, false),
            curve(0, P50, Colour::Blue, false),
        ];
        if only.measured.total.decision_p99_ms.is_some() {
            curves.push(curve(0, DECISION, Colour::Orange, true));
        }
        return curves;
    }
    let colours = [Colour::Blue, Colour::Orange];
    let both = colours.into_iter().enumerate();
    both.flat_map(|(at, colour)| [curve(at, P50, colour, false), curve(at, P99, colour, true)])
        .collect()
}

fn over_time(subjects: &[PageSubject<'_>]) -> String {
    let points = |subject: usize, figure: fn(&LoadSummary) -> Option<f64>| {
        let slices = subjects.get(subject).map(|subject| &subject.measured.slices);
        let slices = slices.into_iter().flatten();
        let point = |slice: &SliceReport| {
            (slice.at + slice.seconds / 2.0, figure(&LoadSummary::of([slice])))
        };
        slices.map(point).collect()
    };
    svg("Latency over time", HorizontalAxis::Time, &curves(subjects, points), &[])
}

fn over_rate(subjects: &[PageSubject<'_>]) -> String {
    let points = |subject: usize, figure: fn(&LoadSummary) -> Option<f64>| {
        let rates = subjects.get(subject).into_iter().flat_map(|it| it.measured.by_rate());
        rates.map(|figures| (figures.rate, figure(&figures.total))).collect()
    };
    svg("Latency by request rate", HorizontalAxis::Rate, &curves(subjects, points), &[])
}

fn differences(subjects: &[PageSubject<'_>], comparison: &Comparison, out: &mut String) {
    let name = |at: usize| escaped(subjects.get(at).map_or("", |subject| subject.name));
    *out += &format!(
        "<h2>Comparison</h2>\n<div class=\"scroll\"><table>\n<thead><tr><th></th>\
         <th class=\"n\">{}</th><th class=\"n\">{}</th><th>difference</th></tr></thead>\n<tbody>\n",
        name(0),
        name(1)
    );
    for figure in &comparison.figures {
        let unit = if figure.unit == "ms" { "" } else { " per second" };
        let class = match figure.verdict {
            Significance::Higher | Significance::Lower => "",
            Significance::Chance | Significance::TooFew => " class=\"soft\"",
        };
        *out += &format!(
            "<tr><th>{}{unit}</th><td class=\"n\">{}</td><td class=\"n\">{}</td>\
             <td{class}>{}</td></tr>\n",
            figure.name,
            show::figure(figure, figure.one),
            show::figure(figure, figure.other),
            escaped(&show::difference(figure))
        );
    }
    *out += &format!("</tbody>\n</table></div>\n<p class=\"soft\">{}</p>\n", comparison.method);
}

/// Writes the gateway's steps as a chart and a table, if it has reported them.
fn steps(subject: &PageSubject<'_>, out: &mut String) {
    let steps = show::shown_steps(subject.report, subject.measured);
    if steps.is_empty() {
        return;
    }
    let bar = |step: &StepSummary| {
        let colour = if step.denied { Colour::Orange } else { Colour::Blue };
        (format!("{}: {}", step.subject(), step.step.name()), colour, step.p50_ms)
    };
    let title = match subject.report.result_of(subject.measured) {
        Some(stage) => {
            format!(
                "Median of each step at {} calls per second",
                show::digits(stage.reached_rate())
            )
        }
        None => "Median of each step".to_owned(),
    };
    *out += &subject.heading("Time in the gateway");
    *out += &bars(&title, &steps.iter().map(bar).collect::<Vec<_>>());
    *out += &table(&show::steps_table(steps));
}

fn faults(subjects: &[PageSubject<'_>], out: &mut String) {
    if subjects.iter().all(|subject| subject.measured.faults.is_empty()) {
        return;
    }
    *out += "<h2>Failures</h2>\n<div class=\"scroll\"><table>\n<thead><tr><th>failure</th>\
             <th>first server message</th><th class=\"n\">calls</th></tr></thead>\n<tbody>\n";
    for PageSubject { name, measured, report: _ } in subjects {
        for seen in &measured.faults {
            *out += &format!(
                "<tr><td>{}</td><td>{}</td><td class=\"n\">{}</td></tr>\n",
                escaped(format!("{name} {}", seen.what).trim()),
                escaped(seen.words.as_deref().unwrap_or("-")),
                show::count(seen.calls)
            );
        }
    }
    *out += "</tbody>\n</table></div>\n";
}
