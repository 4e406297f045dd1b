//! The CSV report (RFC 4180). Every row has every column, including the rows for the verification
//! result and the totals.
//!
//! To prevent formula injection, a text that could be a formula is prefixed with an apostrophe.

use std::borrow::Cow;
use std::io::{self, Write};

use super::row::{COLUMNS, Cell};
use super::show::clean;
use super::summary::cautions;
use super::{Evidence, basis, order};

/// Characters that begin a formula, including the full-width forms that some spreadsheets accept.
const FORMULA: [char; 10] = ['=', '+', '-', '@', '\t', '\r', '＝', '＋', '－', '＠'];

pub(super) fn write(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    write!(out, "{}\r\n", COLUMNS.join(","))?;
    let report = &evidence.report;
    let said = |entry: &'static str, text: String| {
        [("entry", Cell::Text(entry.into())), ("detail", Cell::Text(text.into()))]
    };
    let verdict = format!("{}: {}", report.verdict.name(), evidence.verdict());
    line(out, &said("verification", verdict))?;
    if let Some(finding) = &report.finding {
        line(out, &said("finding", finding.to_string()))?;
    }
    for exception in report.exceptions() {
        line(out, &said("exception", exception))?;
    }
    if let Some(warning) = evidence.warning() {
        line(out, &said("warning", warning.into()))?;
    }
    for caution in cautions(evidence) {
        line(out, &said("warning", caution))?;
    }
    for (name, text) in basis::facts(evidence) {
        line(out, &said("basis", format!("{name}: {text}")))?;
    }
    for (grant, ledger) in &evidence.tally.grants {
        let mut cells = said("grant", ledger.sentence()).to_vec();
        cells.push(("grant", Cell::Text(tollbook_audit::read::RecordText(grant).decode())));
        let label = ledger.label.as_deref();
        cells.extend(label.map(|label| ("label", Cell::Text(label.into()))));
        line(out, &cells)?;
    }
    order::rows(evidence, &mut |row| line(out, &row.cells()))
}

fn line(out: &mut dyn Write, cells: &[(&str, Cell<'_>)]) -> io::Result<()> {
    let known = |(name, _): &(&str, Cell<'_>)| COLUMNS.contains(name);
    assert!(cells.iter().all(known), "each cell has its column");
    for (at, column) in COLUMNS.iter().enumerate() {
        if at > 0 {
            out.write_all(b",")?;
        }
        match cells.iter().find(|(name, _)| name == column) {
            None => {}
            Some((_, Cell::Flag(flag))) => write!(out, "{}", if *flag { "yes" } else { "no" })?,
            Some((_, Cell::Number(number))) => write!(out, "{number}")?,
            Some((_, Cell::Text(text))) => quoted(out, text)?,
            Some((_, Cell::Texts(texts))) => {
                let texts: Vec<&str> = texts.iter().map(AsRef::as_ref).collect();
                quoted(out, &texts.join(", "))?;
            }
        }
    }
    out.write_all(b"\r\n")
}

/// Always quotes the text, so that another locale's separator, such as `;`, does not split it.
fn quoted(out: &mut dyn Write, text: &str) -> io::Result<()> {
    let is_formula = text.starts_with(FORMULA) || text.trim_start().starts_with(FORMULA);
    let guard = if is_formula { "'" } else { "" };
    let text = clean(text);
    let text = if text.contains('"') { Cow::Owned(text.replace('"', "\"\"")) } else { text };
    write!(out, "\"{guard}{text}\"")
}
