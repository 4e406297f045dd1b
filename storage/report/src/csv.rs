//! The CSV report (RFC 4180). Every row has every column, including the rows for the verification
//! result and the totals.
//!
//! To prevent formula injection, a text that could be a formula is prefixed with an apostrophe.

use std::borrow::Cow;
use std::io::{self, Write};

use tollbook_audit::escape::is_formula;

use super::columns::RowColumn;
use super::row::Cell;
use super::show::clean;
use super::summary::cautions;
use super::{Evidence, basis};

pub(super) fn start(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    write!(out, "{}\r\n", RowColumn::ALL.map(RowColumn::name).join(","))?;
    let report = &evidence.report;
    let said = |entry: &'static str, text: String| {
        [(RowColumn::Entry, Cell::Text(entry.into())), (RowColumn::Detail, Cell::Text(text.into()))]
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
        cells
            .push((RowColumn::Grant, Cell::Text(tollbook_audit::read::RecordText(grant).decode())));
        let label = ledger.label.as_deref();
        cells.extend(label.map(|label| (RowColumn::Label, Cell::Text(label.into()))));
        line(out, &cells)?;
    }
    Ok(())
}

pub(super) fn line(
    out: &mut (impl Write + ?Sized),
    cells: &[(RowColumn, Cell<'_>)],
) -> io::Result<()> {
    let mut by_column = [None; RowColumn::ALL.len()];
    for (column, cell) in cells {
        if let Some(place) = by_column.get_mut(*column as usize) {
            *place = Some(cell);
        }
    }
    for (at, cell) in by_column.into_iter().enumerate() {
        if at > 0 {
            out.write_all(b",")?;
        }
        match cell {
            None => {}
            Some(Cell::Flag(flag)) => out.write_all(if *flag { b"yes" } else { b"no" })?,
            Some(Cell::Number(number)) => write!(out, "{number}")?,
            Some(Cell::Text(text)) => quoted(out, text)?,
            Some(Cell::Texts(texts)) => quoted(out, &texts.join(", "))?,
        }
    }
    out.write_all(b"\r\n")
}

/// Always quotes the text, so that another locale's separator, such as `;`, does not split it.
fn quoted(out: &mut (impl Write + ?Sized), text: &str) -> io::Result<()> {
    let guard = if is_formula(text) { "'" } else { "" };
    let text = clean(text);
    let text = if text.contains('"') { Cow::Owned(text.replace('"', "\"\"")) } else { text };
    ["\"", guard, &text, "\""].into_iter().try_for_each(|part| out.write_all(part.as_bytes()))
}
