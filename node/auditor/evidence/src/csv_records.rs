//! Splits CSV text (RFC 4180) into records, for ledgers and review sheets.

use std::io::Read as _;

use csv::{ReaderBuilder, StringRecord};
use thiserror::Error;

/// The delimiters that spreadsheets write in different locales.
pub(crate) const DELIMITERS: [u8; 4] = *b"|\t;,";
/// The `csv` crate accepts a quote that is never closed. So this line is read after the text: an
/// open quote swallows it, and otherwise it is a record of its own.
const END: &str = "\n\u{1}";

#[derive(Clone, Copy, Debug, Error)]
#[error("a quote is not closed; close it, or remove it")]
pub(crate) struct UnclosedQuote {
    /// The line on which the record begins.
    pub(crate) line: usize,
}

/// The records of a text whose lines end in `\n`, each with the number of its first line.
pub(crate) fn records(
    text: &str,
    delimiter: u8,
) -> impl Iterator<Item = Result<(usize, StringRecord), UnclosedQuote>> {
    let mut builder = ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true);
    let reader = builder.from_reader(text.as_bytes().chain(END.as_bytes()));
    let mut line = 1;
    let mut counted = 0;
    reader.into_records().map_while(move |record| {
        // Valid UTF-8 in memory, with rows of any length, has no other errors.
        let Ok(record) = record else { return Some(Err(UnclosedQuote { line })) };
        // The position is before the empty lines that the reader skipped.
        let position = usize::try_from(record.position()?.byte()).ok()?;
        let rest = text.get(position..)?.trim_start_matches('\n');
        if rest.is_empty() {
            return None;
        }
        let start = text.len() - rest.len();
        line += text.get(counted..start)?.matches('\n').count();
        counted = start;
        if record.as_slice().ends_with(END) {
            return Some(Err(UnclosedQuote { line }));
        }
        Some(Ok((line, record)))
    })
}
