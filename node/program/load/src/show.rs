//! Formats a run's results as text, for the terminal and the HTML report.

use crate::compare::{ComparedMetric, Significance};
use crate::report::{EndpointResults, LoadReport, LoadSummary, Setup};
use crate::steps::StepSummary;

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

/// Digits in groups of three.
/// The headings of [`step_cells`].
pub const STEP_HEADS: [&str; 6] = ["result", "step", "calls", "mean", "p50", "p99"];

/// One row of the table of a gateway's steps.
pub fn step_cells(step: &StepSummary) -> [String; 6] {
    let [mean, p50, p99] = [step.mean_ms, step.p50_ms, step.p99_ms].map(|ms| millis(Some(ms)));
    [step.subject().to_owned(), step.step.name().to_owned(), count(step.calls), mean, p50, p99]
}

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

/// The table cells for the calls at one rate.
pub fn cells(figures: &LoadSummary) -> [String; 8] {
    [
        count(figures.calls),
        count(figures.failed()),
        digits(figures.per_second),
        millis(figures.p50_ms),
        millis(figures.p90_ms),
        millis(figures.p99_ms),
        millis(figures.p999_ms),
        millis(figures.longest_ms),
    ]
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
        (_, Some((from, to))) => format!("{} to {} calls per second", digits(from), digits(to)),
        (_, None) => format!("{} connections, each sending calls back to back", setup.connections),
    };
    let mut parts = vec![pace];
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
    format!("{} ({server}revision {}): {}", measured.url, measured.revision, measured.called)
}

/// A sentence that says how many calls succeeded and failed.
pub fn verdict(measured: &EndpointResults) -> String {
    let total = &measured.total;
    let calls = count(total.calls);
    let right = count(total.right);
    if total.calls == 0 {
        return "no call was made".to_owned();
    }
    if total.failed() == 0 {
        return format!("all {calls} calls succeeded");
    }
    let parts = [(total.wrong, "failed"), (total.lost, "lost"), (total.unsent, "never sent")];
    let parts = parts.into_iter().filter(|(calls, _)| *calls > 0);
    let parts: Vec<String> =
        parts.map(|(calls, what)| format!("{} {what}", count(calls))).collect();
    format!("{right} of {calls} calls succeeded; {}", parts.join(", "))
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
