//! Reads a reviewer's decisions from the CSV file of an access review, as spreadsheets save it.

use std::collections::HashMap;

use csv::StringRecord;
use thiserror::Error;

use tollbook_state::limits::REASON_BYTES;

use crate::auditor_files;
use crate::csv_records::{self, DELIMITERS};

/// The largest file. The rows of the most grants that a cluster can have fit in it.
pub const SHEET_BYTES_MAX: u64 = 256 << 20;
/// The header must be among this many first records.
const HEADER_RECORDS_MAX: usize = 20;
/// Characters of a cell that an error quotes.
const QUOTED_CHARS_MAX: usize = 40;

/// A line of the file that has a decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SheetDecision {
    pub row: String,
    /// The decision is `revoke`, and not `keep`.
    pub revokes: bool,
    pub reason: Option<String>,
}

/// Why no decision of a file is used.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum SheetError {
    #[error("it is larger than 256 MiB; split it, and repeat the header in each file")]
    TooLarge,
    #[error("{0}")]
    Unreadable(String),
    #[error(
        "it has no header with one column `row` and one column `decision`; edit the output of \
         `tollbook access review --format csv`, and save it as CSV"
    )]
    NoHeader,
    #[error("no line has a decision; write `keep` or `revoke` in the column `decision`")]
    NoDecision,
    #[error("line {0}: {1}")]
    Line(usize, String),
}

/// Returns the decisions in the order of the file. Lines without a decision are skipped.
pub fn read_decisions(bytes: &[u8]) -> Result<Vec<SheetDecision>, SheetError> {
    if bytes.len() as u64 > SHEET_BYTES_MAX {
        return Err(SheetError::TooLarge);
    }
    let text = auditor_files::decode(bytes, None).map_err(SheetError::Unreadable)?;
    let found = DELIMITERS.into_iter().find_map(|delimiter| {
        let mut records = csv_records::records(&text, delimiter);
        let mut first = records.by_ref().take(HEADER_RECORDS_MAX);
        let columns = first.find_map(|record| SheetColumns::of(&trimmed(&record.ok()?.1)))?;
        Some((columns, records))
    });
    let (columns, records) = found.ok_or(SheetError::NoHeader)?;
    let mut decisions = Vec::new();
    let mut seen = HashMap::new();
    for record in records {
        let (line, record) =
            record.map_err(|error| SheetError::Line(error.line, error.to_string()))?;
        let decision = columns.decision(&trimmed(&record));
        let Some(decision) = decision.map_err(|why| SheetError::Line(line, why))? else {
            continue;
        };
        match seen.insert(decision.row.clone(), (line, decision.revokes)) {
            None => decisions.push(decision),
            Some((_, revokes)) if revokes == decision.revokes => {}
            Some((other, _)) => {
                let why = format!("line {other} has another decision for this row; delete one");
                return Err(SheetError::Line(line, why));
            }
        }
    }
    if decisions.is_empty() {
        return Err(SheetError::NoDecision);
    }
    Ok(decisions)
}

fn trimmed(record: &StringRecord) -> Vec<&str> {
    record.iter().map(str::trim).collect()
}

/// The positions of the columns that are read.
#[derive(PartialEq, Eq)]
struct SheetColumns {
    row: usize,
    decision: usize,
    reason: Option<usize>,
    count: usize,
}

impl SheetColumns {
    fn of(header: &[&str]) -> Option<Self> {
        let only = |name: &str| {
            let all = header.iter().enumerate();
            let mut found = all.filter(|(_, cell)| cell.eq_ignore_ascii_case(name));
            let (at, _) = found.next()?;
            found.next().is_none().then_some(at)
        };
        Some(Self {
            row: only("row")?,
            decision: only("decision")?,
            reason: only("reason"),
            count: header.len(),
        })
    }

    fn decision(&self, cells: &[&str]) -> Result<Option<SheetDecision>, String> {
        let cell = |at: usize| cells.get(at).copied().unwrap_or_default();
        if cells.iter().skip(self.count).any(|cell| !cell.is_empty()) {
            return Err("it has more cells than the header; put the reason in quotes".to_owned());
        }
        let revokes = match &*cell(self.decision).to_lowercase() {
            "" => return Ok(None),
            "decision" if Self::of(cells).as_ref() == Some(self) => return Ok(None),
            "keep" => false,
            "revoke" => true,
            _ => {
                let found = String::from_iter(cell(self.decision).chars().take(QUOTED_CHARS_MAX));
                return Err(format!(
                    "`{found}` is not a decision; write `keep` or `revoke`, or leave the cell empty"
                ));
            }
        };
        if cell(self.row).is_empty() {
            return Err("the column `row` is empty; copy it from the original file".to_owned());
        }
        let reason = Vec::from_iter(self.reason.map_or("", cell).split_whitespace()).join(" ");
        if reason.contains(char::REPLACEMENT_CHARACTER) {
            return Err("the reason is not UTF-8; save the file as `CSV UTF-8`".to_owned());
        }
        if !tollbook_audit::fits(&reason, REASON_BYTES) {
            return Err(format!("the reason is longer than {REASON_BYTES} bytes; shorten it"));
        }
        Ok(Some(SheetDecision {
            row: cell(self.row).to_owned(),
            revokes,
            reason: Some(reason).filter(|reason| !reason.is_empty()),
        }))
    }
}
