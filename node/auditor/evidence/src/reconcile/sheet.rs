//! Reads chosen columns of a CSV or JSON Lines file, as spreadsheets and ledgers save it.

use std::collections::BTreeMap;

use csv::{Reader, ReaderBuilder, StringRecord};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use serde_json::value::RawValue;

/// The header must be among this many first records.
const HEADER_RECORDS_MAX: usize = 50;
/// Appended as the last record. An open quote swallows it.
const END: &str = "\u{1}";
/// The first cells of rows that only add up others.
const TOTALS: [&str; 7] = ["total", "totals", "subtotal", "grand total", "sum", "summe", "gesamt"];

/// A row's line, and its cells in the chosen columns.
pub(super) type EachRow<'a> = &'a mut dyn FnMut(u32, &[&str]) -> Result<(), String>;

/// What reading has learned about the whole file.
#[derive(Debug, Default)]
pub(super) struct SheetFacts {
    /// The rows that repeat the header, or have totals.
    pub(super) skipped: u64,
    /// A chosen column has a JSON number with a fraction.
    pub(super) has_json_fraction: bool,
}

/// Decodes a text file, and ends each line with `\n`. Invalid bytes become U+FFFD.
pub fn decode(bytes: &[u8], label: Option<&str>) -> Result<String, String> {
    let encoding = match (label, bytes) {
        (_, [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..]) => {
            return Err("it is a workbook or an archive; save the sheet as CSV".to_owned());
        }
        (Some(label), _) => Encoding::for_label(label.as_bytes())
            .ok_or_else(|| format!("`--encoding` cannot be `{label}`; try `windows-1252`"))?,
        (None, [1..=255, 0, ..]) => UTF_16LE,
        (None, [0, 1..=255, ..]) => UTF_16BE,
        (None, _) => UTF_8,
    };
    let text = encoding.decode(bytes).0.replace("\r\n", "\n");
    Ok(if text.contains('\r') { text.replace('\r', "\n") } else { text })
}

pub(super) fn read(
    mut text: String,
    columns: &[&str],
    each: EachRow<'_>,
) -> Result<SheetFacts, String> {
    remove_code_fence(&mut text);
    if text.trim().is_empty() {
        return Err("it is empty; export it again, with its header".to_owned());
    }
    if text.trim_start().starts_with('{') {
        return read_json_lines(&text, columns, each);
    }
    if text.trim_start().strip_prefix('[').is_some_and(|rest| rest.trim_start().starts_with('{')) {
        return Err("it is one JSON array; convert it to JSON Lines with `jq -c '.[]'`".to_owned());
    }
    text.extend(["\n", END]);
    let (mut reader, header, delimiter) = find_header(&text, columns)?;
    let places = Vec::from_iter(columns.iter().map(|name| place_of(&header, name)));
    if let Some((name, _)) = columns.iter().zip(&places).find(|(_, places)| places.len() > 1) {
        return Err(format!("it has several columns `{name}`; rename the others"));
    }
    let (mut facts, mut record, mut line, mut counted) =
        (SheetFacts::default(), StringRecord::new(), 1, 0);
    let (mut width, mut is_ended) = (None, false);
    while reader.read_record(&mut record).map_err(|error| error.to_string())? {
        let start = record.position().and_then(|it| usize::try_from(it.byte()).ok()).unwrap_or(0);
        let start = text.len() - text.get(start..).unwrap_or("").trim_start_matches('\n').len();
        line += text.get(counted..start).unwrap_or("").matches('\n').count();
        (counted, is_ended) = (start, record.get(0) == Some(END));
        let first = record.iter().map(str::trim).find(|cell| !cell.is_empty());
        let Some(first) = first.filter(|_| !is_ended) else { continue };
        let cells = places.iter().map(|at| at.first().and_then(|at| record.get(*at)));
        let cells = Vec::from_iter(cells.map(|cell| plain(cell.unwrap_or(""))));
        // A row with a key of its own counts, whatever it is called.
        let has_key = cells.first().is_some_and(|key| !key.is_empty() && *key != first);
        let is_total = TOTALS.iter().any(|it| it.eq_ignore_ascii_case(first.trim_end_matches(':')));
        if record == header || (is_total && !has_key) {
            facts.skipped += 1;
            continue;
        }
        // Some programs end every row with a delimiter.
        let is_usual = *width.get_or_insert(record.len()) == record.len();
        if record.iter().skip(header.len()).any(|cell| !(is_usual && cell.trim().is_empty())) {
            return Err(format!(
                "line {line} has more cells than the header; put quotes around cells that contain \
                 the delimiter"
            ));
        }
        if has_swallowed_rows(&record, delimiter) {
            break;
        }
        each(u32::try_from(line).unwrap_or(u32::MAX), &cells)?;
    }
    is_ended.then_some(facts).ok_or_else(|| format!("line {line}: a quote is not closed"))
}

/// Removes a Markdown fence around the whole text. The lines keep their numbers.
fn remove_code_fence(text: &mut String) {
    const FENCE: &str = "```";
    let Some((rest, last)) = text.trim_end().rsplit_once('\n') else { return };
    let body = rest.trim_start();
    if last.trim() == FENCE && body.starts_with(FENCE) {
        let start = rest.len() - body.len();
        let opening = start..start + body.find('\n').unwrap_or(body.len());
        text.truncate(rest.len());
        text.replace_range(opening, "");
    }
}

/// Two stray quotes join all rows between them into one cell.
fn has_swallowed_rows(record: &StringRecord, delimiter: char) -> bool {
    let mut later_lines = record.iter().flat_map(|cell| cell.split('\n').skip(1));
    later_lines
        .any(|line| line == END || line.matches(delimiter).count() >= record.len().max(3) - 1)
}

/// Removes what makes a spreadsheet treat a number as text.
fn plain(cell: &str) -> &str {
    let cell = cell.trim();
    let quoted = cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"'));
    let marked = cell.strip_prefix('\'').filter(|rest| !rest.ends_with('\''));
    quoted.or(marked).unwrap_or(cell)
}

fn place_of(header: &StringRecord, name: &str) -> Vec<usize> {
    let cells = header.iter().enumerate();
    let found = cells.filter(|(_, cell)| cell.trim().to_lowercase() == name.to_lowercase());
    found.map(|(at, _)| at).collect()
}

/// A reader that continues after the widest record with all columns, that record and its delimiter.
fn find_header<'t>(
    text: &'t str,
    columns: &[&str],
) -> Result<(Reader<&'t [u8]>, StringRecord, char), String> {
    let (mut found, mut widest) = (Vec::new(), StringRecord::new());
    for delimiter in *b"|\t;," {
        let mut builder = ReaderBuilder::new();
        builder.delimiter(delimiter).has_headers(false).flexible(true);
        let mut reader = builder.from_reader(text.as_bytes());
        let mut first = reader.records().take(HEADER_RECORDS_MAX).map_while(Result::ok);
        let header = first.find(|record| {
            if record.len() > widest.len() {
                widest = record.clone();
            }
            columns.iter().all(|name| !place_of(record, name).is_empty())
        });
        found.extend(header.map(|header| (reader, header, char::from(delimiter))));
    }
    found.into_iter().max_by_key(|(_, header, _)| header.len()).ok_or_else(|| {
        let cells = Vec::from_iter(&widest).join("`, `");
        let advice = if cells.contains(char::REPLACEMENT_CHARACTER) {
            "it is not UTF-8, so give its `--encoding`, such as `windows-1252`"
        } else {
            "name its columns in `--match`, `--compare` and `--time`"
        };
        format!(
            "none of its first {HEADER_RECORDS_MAX} rows has the columns `{}`, and the widest has \
             `{}`; {advice}",
            columns.join("`, `"),
            String::from_iter(cells.chars().take(400))
        )
    })
}

/// A column is a key, or keys that are joined by dots.
fn json_cell<'t>(object: &'t str, column: &str) -> Option<&'t str> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(object).ok()?;
    fields.get(column).map(|value| value.get()).or_else(|| {
        let (key, rest) = column.split_once('.')?;
        json_cell(fields.get(key)?.get(), rest)
    })
}

fn read_json_lines(text: &str, columns: &[&str], each: EachRow<'_>) -> Result<SheetFacts, String> {
    let (mut facts, mut is_found) = (SheetFacts::default(), vec![false; columns.len()]);
    for (line, object) in (1..).zip(text.lines()).filter(|(_, it)| !it.trim().is_empty()) {
        serde_json::from_str::<BTreeMap<String, &RawValue>>(object)
            .map_err(|_| format!("line {line} is not one JSON object; convert it with `jq -c`"))?;
        let cells = columns.iter().zip(&mut is_found).map(|(column, is_found)| {
            let raw = json_cell(object, column).inspect(|_| *is_found = true).unwrap_or("null");
            facts.has_json_fraction |= !raw.starts_with(['"', '{', '[']) && raw.contains('.');
            serde_json::from_str::<Option<String>>(raw)
                .map_or_else(|_| raw.to_owned(), Option::unwrap_or_default)
        });
        let cells = Vec::from_iter(cells);
        each(line, &Vec::from_iter(cells.iter().map(|cell| cell.trim())))?;
    }
    match columns.iter().zip(is_found).find(|(_, is_found)| !is_found) {
        Some((column, _)) => Err(format!("no line has the field `{column}`; names are exact")),
        None => Ok(facts),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_fence_is_no_row() {
        for (text, line) in [("```csv\nid,n\n7,1\n```\n", 3), ("```\n{\"id\":7}\n```", 2)] {
            let mut rows = Vec::new();
            let mut collect = |line: u32, cells: &[&str]| {
                rows.push((line, cells.concat()));
                Ok(())
            };
            read(text.to_owned(), &["id"], &mut collect).unwrap();
            assert_eq!(rows, [(line, "7".to_owned())], "{text}");
        }
    }
}
