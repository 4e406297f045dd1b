//! Formats the results and their targets.

use std::process::ExitCode;

use hdrhistogram::Histogram;

use crate::processes::HarnessError;

/// One line of the table.
pub(super) struct Row {
    what: String,
    found: String,
    target: String,
    /// `None` if there is no target.
    met: Option<bool>,
}

impl Row {
    /// A result with a target.
    pub(super) fn aimed(what: &str, found: String, target: &str, met: bool) -> Self {
        Self { what: what.to_owned(), found, target: target.to_owned(), met: Some(met) }
    }

    /// A row for a part that failed with an error.
    pub(super) fn broken(error: &HarnessError) -> Self {
        Self::aimed("broke off", error.to_string(), "", false)
    }

    /// A result without a target.
    pub(super) fn plain(what: &str, found: String) -> Self {
        Self { what: what.to_owned(), found, target: String::new(), met: None }
    }
}

/// Prints the rows as Markdown. Fails if any row missed its target.
pub(super) fn print(rows: &[Row]) -> ExitCode {
    println!("\n| | found | aimed at | |\n|---|---|---|---|");
    for row in rows {
        let met = match row.met {
            None => "",
            Some(true) => "met",
            Some(false) => "missed",
        };
        println!("| {} | {} | {} | {met} |", row.what, row.found, row.target);
    }
    if rows.iter().any(|row| row.met == Some(false)) {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}

/// Builds a histogram of microseconds, up to ten minutes.
pub(super) fn spread(micros: impl IntoIterator<Item = u64>) -> Histogram<u64> {
    let mut spread = Histogram::new_with_bounds(1, 600_000_000, 3).expect("the bounds are valid");
    for one in micros {
        spread.saturating_record(one);
    }
    spread
}

/// Formats p50, p99 and the maximum.
pub(super) fn quantiles(spread: &Histogram<u64>) -> String {
    let at = |quantile| millis(spread.value_at_quantile(quantile));
    format!("p50 {}, p99 {}, max {}", at(0.5), at(0.99), millis(spread.max()))
}

/// Formats a duration with about three significant digits.
pub(super) fn millis(micros: u64) -> String {
    let whole = micros / 1_000;
    let rest = micros % 1_000;
    match whole {
        0 => format!("{rest} µs"),
        1..10 => format!("{whole}.{:02} ms", rest / 10),
        10..100 => format!("{whole}.{} ms", rest / 100),
        _ => format!("{whole} ms"),
    }
}

/// Formats `one / other` with two decimal places.
pub(super) fn ratio(one: u64, other: u64) -> String {
    let hundredths = one.saturating_mul(100) / other.max(1);
    format!("{}.{:02}", hundredths / 100, hundredths % 100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_keep_their_first_three_digits() {
        let shown = [1, 999, 9_990, 12_345, 1_234_567].map(millis);
        assert_eq!(shown, ["1 µs", "999 µs", "9.99 ms", "12.3 ms", "1234 ms"]);
        assert_eq!([ratio(7, 2), ratio(1, 100), ratio(1, 0)], ["3.50", "0.01", "1.00"]);
    }
}
