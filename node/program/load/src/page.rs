//! Renders a report as one self-contained HTML page, without scripts and with all text escaped. The
//! report's JSON is embedded, so that the page can be compared with other runs later.

use tollbook_base::text::escaped;

use crate::chart::{Colour, Curve, HorizontalAxis, bars, svg};
use crate::compare::{Comparison, Significance};
use crate::report::{DATA_BEGIN, DATA_END, EndpointResults, LoadReport, LoadSummary, SliceReport};
use crate::show;
use crate::steps::StepSummary;

const STYLE: &str = include_str!("page.css");

/// One of the one or two endpoints that a page shows.
struct PageSubject<'r> {
    name: &'r str,
    measured: &'r EndpointResults,
}

/// The page of one run.
pub fn of_run(report: &LoadReport, comparison: Option<&Comparison>) -> String {
    let subjects: Vec<PageSubject<'_>> = report
        .endpoints
        .iter()
        .map(|measured| PageSubject {
            name: measured.name.as_deref().unwrap_or_default(),
            measured,
        })
        .collect();
    let begun = report.begun.get(..16).unwrap_or(&report.begun);
    let how = format!("{}; started {} UTC", show::setup(report), begun.replace('T', " "));
    let mut out = head(&subjects, &how);
    body(&subjects, comparison, &report.warnings(), &mut out);
    // Escaping `<` leaves the JSON equivalent, and stops it from closing the `script` element.
    let data = serde_json::to_string(report).unwrap_or_default();
    out += &format!("{DATA_BEGIN}{}{DATA_END}\n", data.replace('<', "\\u003c"));
    out + "</body>\n</html>\n"
}

/// The page of two runs that are compared.
pub fn of_two(
    names: [&str; 2],
    runs: [&EndpointResults; 2],
    comparison: &Comparison,
    warnings: &[String],
) -> String {
    let [one, other] = runs;
    let [name, other_name] = names;
    let subjects =
        [PageSubject { name, measured: one }, PageSubject { name: other_name, measured: other }];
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
    for PageSubject { name, measured } in subjects {
        let total = &measured.total;
        let class = match (total.failed(), total.right) {
            (0, 1..) => "good",
            (_, 0) => "bad",
            _ => "look",
        };
        let colon = if name.is_empty() { "" } else { ": " };
        let verdict = escaped(&format!("{name}{colon}{}", show::verdict(measured)));
        *out += &format!("<p class=\"verdict {class}\">{verdict}</p>\n");
    }
    for warning in warnings {
        let parts = warning.split('`').enumerate().map(|(at, part)| match at % 2 {
            0 => escaped(part),
            _ => format!("<code>{}</code>", escaped(part)),
        });
        let warning: String = parts.collect();
        *out += &format!("<p class=\"verdict look\">{warning}</p>\n");
    }
    if let Some(comparison) = comparison {
        differences(subjects, comparison, out);
    }
    *out += &over_time(subjects);
    let rates: Vec<Vec<(f64, LoadSummary)>> =
        subjects.iter().map(|subject| subject.measured.by_rate()).collect();
    if rates.iter().any(|rates| rates.len() > 1) {
        *out += &over_rate(subjects, &rates);
    }
    for (subject, rates) in subjects.iter().zip(&rates) {
        figures(subject, rates, out);
        steps(&subject.measured.steps, out);
    }
    faults(subjects, out);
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
    let curve = |subject: usize, (name, figure): Figure, colour, is_dashed| {
        let whose = subjects.get(subject).map_or("", |subject| subject.name);
        Curve {
            name: format!("{whose} {name}").trim().to_owned(),
            colour,
            is_dashed,
            points: points(subject, figure),
        }
    };
    if subjects.len() == 1 {
        return vec![
            curve(0, LONGEST, Colour::Grey, false),
            curve(0, P99, Colour::Orange, false),
            curve(0, P90, Colour::Green, false),
            curve(0, P50, Colour::Blue, false),
        ];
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

fn over_rate(subjects: &[PageSubject<'_>], rates: &[Vec<(f64, LoadSummary)>]) -> String {
    let points = |subject: usize, figure: fn(&LoadSummary) -> Option<f64>| {
        let rates = rates.get(subject).into_iter().flatten();
        rates.map(|(rate, figures)| (*rate, figure(figures))).collect()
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

/// Writes one endpoint's results as a table, with a row for each rate and one for the total.
fn figures(subject: &PageSubject<'_>, rates: &[(f64, LoadSummary)], out: &mut String) {
    let name = match subject.name {
        "" => "Figures".to_owned(),
        name => format!("Results: {}", escaped(name)),
    };
    *out += &format!(
        "<h2>{name}</h2>\n<div class=\"scroll\"><table>\n<thead><tr><th>calls due per \
         second</th><th class=\"n\">calls</th><th class=\"n\">failed</th><th class=\"n\">responses \
         per second</th><th class=\"n\">p50</th><th class=\"n\">p90</th><th \
         class=\"n\">p99</th><th class=\"n\">p99.9</th><th \
         class=\"n\">longest</th></tr></thead>\n<tbody>\n"
    );
    let several = if rates.len() > 1 { Vec::from_iter(rates.iter()) } else { Vec::new() };
    let several = several.into_iter().map(|(rate, figures)| (show::digits(*rate), figures));
    let total = ("all".to_owned(), &subject.measured.total);
    for (rate, figures) in several.chain([total]) {
        let cells = show::cells(figures).map(|cell| format!("<td class=\"n\">{cell}</td>"));
        *out += &format!("<tr><th>{rate}</th>{}</tr>\n", cells.concat());
    }
    *out += "</tbody>\n</table></div>\n";
}

/// Writes the gateway's steps as a chart and a table, if it has reported them.
fn steps(steps: &[StepSummary], out: &mut String) {
    if steps.is_empty() {
        return;
    }
    let bar = |step: &StepSummary| {
        let colour = if step.denied { Colour::Orange } else { Colour::Blue };
        (format!("{}: {}", step.subject(), step.step.name()), colour, step.p50_ms)
    };
    *out += "<h2>Time in the gateway</h2>\n";
    *out += &bars("Median of each step", &steps.iter().map(bar).collect::<Vec<_>>());
    let heads = show::STEP_HEADS.map(|head| format!("<th class=\"n\">{head}</th>")).concat();
    *out += &format!("<div class=\"scroll\"><table>\n<thead><tr>{heads}</tr></thead>\n<tbody>\n");
    for step in steps {
        let cells = show::step_cells(step).map(|cell| format!("<td class=\"n\">{cell}</td>"));
        *out += &format!("<tr>{}</tr>\n", cells.concat());
    }
    *out += "</tbody>\n</table></div>\n";
}

fn faults(subjects: &[PageSubject<'_>], out: &mut String) {
    if subjects.iter().all(|subject| subject.measured.faults.is_empty()) {
        return;
    }
    *out += "<h2>Failures</h2>\n<div class=\"scroll\"><table>\n<thead><tr><th>failure</th>\
             <th>first server message</th><th class=\"n\">calls</th></tr></thead>\n<tbody>\n";
    for PageSubject { name, measured } in subjects {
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
