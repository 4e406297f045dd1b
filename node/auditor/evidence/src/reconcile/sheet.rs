//! Reads chosen columns of a CSV or JSON file, as spreadsheets and ledgers save it.

use std::collections::HashSet;

use csv::StringRecord;

use super::json_rows;
use super::sheet_row::{EachRow, OtherCells, RowShape, SheetRow};
use crate::csv_records::{self, DELIMITERS, UnclosedQuote};

/// The header must be among this many first records.
const HEADER_RECORDS_MAX: usize = 50;
/// How much of a skipped row the paper shows.
const SHOWN_CHARS_MAX: usize = 120;

/// Returns whether a chosen column has a JSON number with a fraction.
pub(super) fn read(text: &str, columns: &[&str], each: EachRow<'_>) -> Result<bool, String> {
    let start = text.trim_start();
    if start.is_empty() {
        return Err("it is empty; export it again, with its header".to_owned());
    }
    if start.strip_prefix('[').unwrap_or(start).trim_start().starts_with('{') {
        return json_rows::read(text, columns, each);
    }
    read_csv(text, &SheetLayout::find(text, columns)?, each).map(|()| false)
}

/// Where the header and the chosen columns are.
struct SheetLayout {
    delimiter: u8,
    /// The number of records before the header, and the header. `None` if columns have no names.
    header: Option<(usize, StringRecord)>,
    width: usize,
    places: Vec<usize>,
}

/// The index of a column that is written as `#3`.
fn position_of(name: &str) -> Option<usize> {
    name.strip_prefix('#')?.parse::<usize>().ok()?.checked_sub(1)
}

fn places_of(header: &StringRecord, name: &str) -> Vec<usize> {
    let words = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_lowercase));
    let cells = header.iter().enumerate();
    let wanted = words(name);
    let named = Vec::from_iter(cells.filter(|(_, cell)| words(cell) == wanted).map(|(at, _)| at));
    let position = position_of(name).filter(|at| *at < header.len());
    if named.is_empty() { Vec::from_iter(position) } else { named }
}

impl SheetLayout {
    /// Takes the delimiter that gives the widest header.
    fn find(text: &str, columns: &[&str]) -> Result<Self, String> {
        let is_nameless = columns.iter().all(|name| position_of(name).is_some());
        let mut found = Vec::new();
        let mut widest = StringRecord::new();
        for delimiter in DELIMITERS {
            let records = csv_records::records(text, delimiter).take(HEADER_RECORDS_MAX);
            let records = records.map_while(Result::ok).map(|(_, record)| record);
            let mut records = Vec::from_iter(records.enumerate());
            for (_, record) in &records {
                if record.len() > widest.len() {
                    widest = record.clone();
                }
            }
            if is_nameless {
                // A row of the usual width stands in for the header.
                records.sort_by_key(|(_, record)| record.len());
                records = Vec::from_iter(records.get(records.len() / 2).cloned());
            }
            let has_all = |record: &_| columns.iter().all(|it| !places_of(record, it).is_empty());
            let header = records.into_iter().find(|(_, record)| has_all(record));
            found.extend(header.map(|header| (delimiter, header)));
        }
        let found = found.into_iter().max_by_key(|(_, (_, header))| header.len());
        let (delimiter, (at, header)) = found.ok_or_else(|| no_header(columns, &widest))?;
        let place = |name: &&str| match places_of(&header, name)[..] {
            [place] => Ok(place),
            ref places => Err(format!(
                "it has several columns `{name}`; name one by its number, such as `#{}`",
                places.first().map_or(1, |place| place + 1)
            )),
        };
        let places = columns.iter().map(place).collect::<Result<_, _>>()?;
        let width = header.len();
        Ok(Self { delimiter, header: (!is_nameless).then_some((at, header)), width, places })
    }

    /// Whether the record would be a whole row under another delimiter.
    fn has_other_delimiter(&self, record: &StringRecord) -> bool {
        let text = record.as_slice();
        let splits =
            |delimiter: &u8| text.split(char::from(*delimiter)).count() >= self.width.max(3);
        text.contains(char::is_numeric) && DELIMITERS.iter().any(splits)
    }

    fn shape(&self, at: usize, record: &StringRecord, cells: &[&str]) -> RowShape {
        let filled = || record.iter().map(str::trim).filter(|cell| !cell.is_empty());
        let text = || {
            let text = Vec::from_iter(filled()).join(" | ");
            String::from_iter(text.chars().take(SHOWN_CHARS_MAX)).into()
        };
        match &self.header {
            Some((_, header)) if header == record => RowShape::RepeatedHeader,
            Some((header_at, _)) if at < *header_at => {
                let is_full = record.len() == self.width
                    && 3 * filled().count() >= 2 * self.width
                    && cells.iter().all(|cell| !cell.is_empty() && !cell.ends_with(':'))
                    && cells.iter().any(|cell| cell.contains(char::is_numeric));
                if is_full { RowShape::AboveHeader } else { RowShape::Title(text()) }
            }
            _ if !record.as_slice().contains(char::is_alphanumeric) => RowShape::Title(text()),
            _ if self.width > 1
                && filled().nth(1).is_none()
                && record.as_slice().contains(char::is_alphabetic)
                && !self.has_other_delimiter(record) =>
            {
                RowShape::Lone(text())
            }
            Some(_) | None => RowShape::Usual,
        }
    }
}

fn no_header(columns: &[&str], widest: &StringRecord) -> String {
    let mut seen = HashSet::new();
    let names = Vec::from_iter(columns.iter().copied().filter(|name| seen.insert(*name)));
    let cells = Vec::from_iter(widest).join("`, `");
    let advice = if cells.contains(char::REPLACEMENT_CHARACTER) {
        "it is not UTF-8, so give its `--encoding`, such as `windows-1252`"
    } else {
        "name its columns as its header does, or by their numbers, such as `#3`"
    };
    format!(
        "none of its first {HEADER_RECORDS_MAX} rows has the columns `{}`, and the widest has \
         `{}`; {advice}",
        names.join("`, `"),
        String::from_iter(cells.chars().take(400))
    )
}

fn read_csv(text: &str, layout: &SheetLayout, each: EachRow<'_>) -> Result<(), String> {
    let header_at = layout.header.as_ref().map(|(at, _)| *at);

    let mut width = None;
    for (at, record) in csv_records::records(text, layout.delimiter).enumerate() {
        let (line, record) = record.map_err(|error| format!("line {}: {error}", error.line))?;
        if header_at == Some(at) || record.as_slice().trim().is_empty() {
            continue;
        }
        let cells = layout.places.iter().map(|at| plain(record.get(*at).unwrap_or("")));
        let cells = Vec::from_iter(cells);
        let shape = layout.shape(at, &record, &cells);
        if matches!(shape, RowShape::Usual | RowShape::Lone(_)) {
            // Some exports end every row with a delimiter.
            let is_usual = *width.get_or_insert(record.len()) == record.len();
            if record.iter().skip(layout.width).any(|cell| !(is_usual && cell.trim().is_empty())) {
                return Err(format!(
                    "line {line} has more cells than the header; put quotes around cells that \
                     contain the delimiter"
                ));
            }
            if has_swallowed_rows(&record, layout.delimiter.into()) {
                return Err(format!("line {line}: {}", UnclosedQuote { line }));
            }
        }
        let missing = layout.places.iter().enumerate().filter(|(_, at)| **at >= record.len());
        each(SheetRow {
            line: u32::try_from(line).unwrap_or(u32::MAX),
            cells: &cells,
            missing: missing.map(|(column, _)| column).collect(),
            shape,
            content: OtherCells::of(record.iter().map(plain)),
        });
    }
    Ok(())
}

/// Two stray quotes join all rows between them into one cell.
fn has_swallowed_rows(record: &StringRecord, delimiter: char) -> bool {
    let mut later_lines = record.iter().flat_map(|cell| cell.split('\n').skip(1));
    later_lines.any(|line| line.matches(delimiter).count() >= record.len().max(3) - 1)
}

/// Removes what makes a spreadsheet treat a number as text.
fn plain(cell: &str) -> &str {
    let cell = cell.trim();
    let quoted = cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"'));
    let marked = cell.strip_prefix('\'').filter(|rest| !rest.ends_with('\''));
    quoted.or(marked).unwrap_or(cell)
}
