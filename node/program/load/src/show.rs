//! Formats a run's results as text, for the terminal and the HTML report.

use crate::compare::{ComparedMetric, Significance};
use crate::report::{DecidingRule, EndpointResults, LoadReport, LoadSummary, Setup};
use crate::steps::StepSummary;

/// The most rules in a table.
const RULES_SHOWN: usize = 20;

/// Figures that the terminal and the page both show.
#[derive(Debug)]
pub struct FigureTable {
    pub heads: Vec<&'static str>,
    pub rows: Vec<Vec<String>>,
}

/// Formats a latency with three significant digits.
pub fn millis(ms: Option<f64>) -> String {
    match ms {
        None => "-".to_owned(),
        Some(ms) if ms.abs() >= 1_000.0 => format!("{} s", digits(ms / 1_000.0)),
        Some(ms) => format!("{} ms", digits(ms)),
    }
}

/// Formats a number with three significant digits, but with its whole integer part.
pub fn digits(number: f64) -> String {
    let size = number.abs();
    let places = match size {
        _ if size >= 99.95 => 0,
        _ if size >= 9.995 => 1,
        _ if size >= 0.9995 => 2,
        _ => 3,
    };
    let text = format!("{number:.places$}");
    let (sign, text) = match text.strip_prefix('-') {
        Some(text) => ("-", text),
        None => ("", text.as_str()),
    };
    let (whole, rest) = text.split_at(text.find('.').unwrap_or(text.len()));
    format!("{sign}{}{rest}", grouped(whole))
}

pub fn count(number: u64) -> String {
    grouped(&number.to_string())
}

/// Formats a fraction.
pub fn percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

/// Where the gateway spent the time, at the rate that stands for the run.
pub fn shown_steps<'e>(report: &LoadReport, endpoint: &'e EndpointResults) -> &'e [StepSummary] {
    report.result_of(endpoint).map_or(&endpoint.steps, |stage| &stage.steps)
}

pub fn steps_table(steps: &[StepSummary]) -> FigureTable {
    let row = |step: &StepSummary| {
        let [mean, p50, p99] = [step.mean_ms, step.p50_ms, step.p99_ms].map(|ms| millis(Some(ms)));
        let name = step.step.name().to_owned();
        vec![step.subject().to_owned(), name, count(step.calls), mean, p50, p99]
    };
    let heads = vec!["result", "step", "calls", "mean", "p50", "p99"];
    FigureTable { heads, rows: steps.iter().map(row).collect() }
}

/// The rules that have denied calls or sent them for approval, in the whole run.
pub fn rules_table(endpoint: &EndpointResults) -> FigureTable {
    let row = |rule: &DecidingRule| {
        let decision = if rule.asked { "asked" } else { "denied" };
        vec![count(rule.calls), decision.to_owned(), rule.rule.clone()]
    };
    let mut rows = Vec::from_iter(endpoint.rules.iter().take(RULES_SHOWN).map(row));
    if let Some(others @ [_, ..]) = endpoint.rules.get(RULES_SHOWN..) {
        let calls = others.iter().map(|rule| rule.calls).fold(0, u64::saturating_add);
        rows.push(vec![count(calls), String::new(), format!("{} other rules", others.len())]);
    }
    FigureTable { heads: vec!["calls", "decision", "rule"], rows }
}

/// A row for each rate if there are several, and otherwise one for the whole run.
pub fn rates_table(endpoint: &EndpointResults) -> FigureTable {
    let has_decisions = endpoint.total.decision_p50_ms.is_some();
    let has_results = endpoint.stages.len() > 1;
    let row = |rate: String, total: &LoadSummary, result: &str| {
        let mut cells = vec![rate, count(total.calls), count(total.unexpected())];
        cells.push(digits(total.per_second));
        let latencies = [total.p50_ms, total.p90_ms, total.p99_ms, total.p999_ms, total.longest_ms];
        cells.extend(latencies.map(millis));
        cells.extend(has_decisions.then(|| millis(total.decision_p99_ms)));
        cells.extend(has_results.then(|| result.to_owned()));
        cells
    };
    let mut heads =
        vec!["due/s", "calls", "failed", "responses/s", "p50", "p90", "p99", "p99.9", "longest"];
    heads.extend(has_decisions.then_some("decision p99"));
    heads.extend(has_results.then_some("result"));
    let rates = endpoint.by_rate();
    let mut rows = Vec::new();
    if rates.len() > 1 {
        rows.extend(rates.iter().map(|it| row(digits(it.rate), &it.total, it.result)));
    }
    // The sum of sustained and overloaded stages would describe neither.
    if !has_results {
        rows.push(row("all".to_owned(), &endpoint.total, ""));
    }
    FigureTable { heads, rows }
}

/// Digits in groups of three.
fn grouped(digits: &str) -> String {
    let mut grouped = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

/// How calls were made, and for how long.
pub fn setup(report: &LoadReport) -> String {
    let mut parts = describe_setup(&report.setup);
    parts.insert(1, format!("for {} s", digits(report.seconds)));
    if report.stopped {
        parts.push("ended early".to_owned());
    }
    parts.join(", ")
}

fn describe_setup(setup: &Setup) -> Vec<String> {
    let pace = match (setup.pace.as_str(), setup.rate) {
        ("steady", Some((from, _))) => format!("{} calls per second", digits(from)),
        ("steps", Some((from, to))) => {
            format!("{} to {} calls per second in steps", digits(from), digits(to))
        }
        ("search", _) => "a search for the highest rate".to_owned(),
        (_, Some((from, to))) => format!("{} to {} calls per second", digits(from), digits(to)),
        (_, None) => format!("{} connections, each sending calls back to back", setup.connections),
    };
    let mut parts = vec![pace];
    parts.extend(setup.p99_max_ms.map(|ms| format!("with a p99 of at most {}", millis(Some(ms)))));
    if setup.new_connections {
        parts.push("a new connection for each call".to_owned());
    }
    if setup.accept_errors {
        parts.push("errors count as successes".to_owned());
    }
    parts
}

/// Describes the endpoint, server, revision and tool.
pub fn subject(measured: &EndpointResults) -> String {
    let server = match measured.server.as_str() {
        "" => String::new(),
        server => format!("{server}, "),
    };
    let users = match measured.users {
        0 | 1 => String::new(),
        users => format!(", by {} users", count(users as u64)),
    };
    let EndpointResults { url, revision, called, .. } = measured;
    format!("{url} ({server}revision {revision}): {called}{users}")
}

/// A figure with its unit.
pub fn figure(compared: &ComparedMetric, value: Option<f64>) -> String {
    match (compared.unit, value) {
        (_, None) => "-".to_owned(),
        ("ms", value) => millis(value),
        (_, Some(value)) => digits(value),
    }
}

/// Describes the difference in one metric, with its confidence interval.
pub fn difference(compared: &ComparedMetric) -> String {
    let signed = |value: f64| {
        let sign = if value > 0.0 { "+" } else { "" };
        format!("{sign}{}", figure(compared, Some(value)))
    };
    match (compared.verdict, compared.difference) {
        (Significance::TooFew, _) | (_, None) => {
            "too few calls or too short a run to compare".to_owned()
        }
        (Significance::Chance, Some([_, low, high])) => {
            format!("no significant difference ({} to {})", signed(low), signed(high))
        }
        (Significance::Higher | Significance::Lower, Some([by, low, high])) => {
            let part = compared.one.filter(|one| *one > 0.0).map(|one| by / one * 100.0);
            let part = part.map_or_else(String::new, |part| format!(", {part:+.0} %"));
            format!("{}{part} ({} to {})", signed(by), signed(low), signed(high))
        }
    }
}

/// The settings in which two runs differ, which may explain a difference in their results.
pub fn unlike(one: &LoadReport, other: &LoadReport) -> Vec<String> {
    let mut unlike = Vec::new();
    let mut compare = |what: &str, one: String, other: String| {
        if one != other {
            unlike.push(format!("{what}: {one}, and {other}"));
        }
    };
    let of = |report: &LoadReport| describe_setup(&report.setup).join(", ");
    compare("load pattern", of(one), of(other));
    let bytes =
        |report: &LoadReport| format!("{} bytes", digits(report.setup.request_bytes as f64));
    compare("request size", bytes(one), bytes(other));
    let called = |report: &LoadReport| {
        let first = report.endpoints.first();
        first.map_or_else(String::new, |one| one.called.clone())
    };
    compare("tool or method", called(one), called(other));
    let revision = |report: &LoadReport| {
        let first = report.endpoints.first();
        first.map_or_else(String::new, |one| one.revision.clone())
    };
    let users = |report: &LoadReport| {
        let last = report.endpoints.last();
        last.map_or(1, |one| one.users.max(1)).to_string()
    };
    compare("users", users(one), users(other));
    compare("MCP revision", revision(one), revision(other));
    unlike
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_three_significant_digits() {
        for (ms, shown) in [
            (0.0834, "0.083 ms"),
            (1.234, "1.23 ms"),
            (9.999, "10.0 ms"),
            (99.99, "100 ms"),
            (-1_234.0, "-1.23 s"),
            (1_234_567.0, "1,235 s"),
        ] {
            assert_eq!(millis(Some(ms)), shown);
        }
        assert_eq!((millis(None), count(1_234_567)), ("-".into(), "1,234,567".into()));
    }
}
