//! The rows of the system of record, by their keys.

use std::collections::HashMap;

use super::amounts::{ExactAmount, decimal_mark};
use super::fields::{CallValue, ColumnPair};
use super::{sheet, times};

/// Joins the cells of a key, and the compared cells of a row.
pub(super) const SEPARATOR: &str = "\u{1f}";

/// How rows are read and matched.
#[derive(Clone, Debug, Default)]
pub struct ReconcileOptions {
    pub keys: Vec<ColumnPair>,
    pub compared: Vec<ColumnPair>,
    /// The column with each row's time.
    pub time: Option<String>,
    pub time_format: Option<String>,
    /// How far a row's time can be from its call's.
    pub within_us: u64,
    pub decimal_mark: Option<char>,
    pub ignores_sign: bool,
    pub has_exact_keys: bool,
}

impl ReconcileOptions {
    /// The keys, then the compared fields.
    pub(super) fn pairs(&self) -> impl Iterator<Item = &ColumnPair> {
        self.keys.iter().chain(&self.compared)
    }

    pub(super) fn reads_results(&self) -> bool {
        self.pairs().any(|pair| matches!(pair.source, CallValue::Result(_)))
    }

    /// Spreadsheets drop the leading zeros of a number, and ledgers add them. `None` if all parts
    /// are empty.
    pub(super) fn key_of(&self, parts: &[&str]) -> Option<String> {
        let normal = parts.iter().map(|part| {
            let whole = part.strip_suffix(".0").unwrap_or(part);
            let is_number = !whole.is_empty() && whole.bytes().all(|byte| byte.is_ascii_digit());
            match whole.trim_start_matches('0') {
                _ if self.has_exact_keys || !is_number => *part,
                "" => "0",
                digits => digits,
            }
        });
        parts.iter().any(|part| !part.is_empty()).then(|| Vec::from_iter(normal).join(SEPARATOR))
    }

    /// Rejects a cell that would be misread.
    fn check(&self, cells: &[&str]) -> Result<(), String> {
        if cells.iter().any(|cell| cell.contains(char::REPLACEMENT_CHARACTER)) {
            return Err("it is not UTF-8; give its `--encoding`, such as `windows-1252`".to_owned());
        }
        let is_formatted = |cell: &&&str| {
            let number = cell.split_once("E+").or_else(|| cell.split_once("e+"));
            let key = self.key_of(&[cell]).unwrap_or_default();
            !key.bytes().all(|byte| byte.is_ascii_digit())
                && cell.starts_with(|c: char| c.is_ascii_digit())
                && cell.ends_with(|c: char| c.is_ascii_digit())
                && ['.', ','].iter().any(|mark| {
                    ExactAmount::of_cell(number.map_or(cell, |it| it.0), *mark).is_some()
                })
        };
        match cells.iter().take(self.keys.len()).find(is_formatted) {
            Some(cell) if !self.has_exact_keys => Err(format!(
                "the key `{cell}` looks like a formatted number; export its column as text, or \
                 pass `--exact-keys` if calls spell it in the same way"
            )),
            Some(_) | None => Ok(()),
        }
    }
}

/// What became of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RowMatch {
    None,
    /// The index of its call's intent.
    Call(u64),
    OutsidePeriod,
}

#[derive(Debug)]
pub(super) struct LedgerRow {
    pub(super) line: u32,
    /// The compared cells.
    cells: Box<str>,
    /// The earliest and the latest time of its call.
    pub(super) span: (u64, u64),
    pub(super) matched: RowMatch,
}

impl LedgerRow {
    pub(super) fn cells(&self) -> impl Iterator<Item = &str> {
        self.cells.split(SEPARATOR)
    }
}

/// The auditor's file.
#[derive(Debug)]
pub struct LedgerRows<'o> {
    pub(super) options: &'o ReconcileOptions,
    /// The first row with each key, in the order of the file.
    pub(super) rows: Vec<LedgerRow>,
    pub(super) places: HashMap<Box<str>, usize>,
    /// The key and the line of each further row.
    pub(super) repeats: Vec<(String, u32)>,
    pub(super) lines_without_key: Vec<u32>,
    /// The decimal mark of each compared column.
    pub(super) marks: Vec<char>,
    pub(super) skipped: u64,
}

impl<'o> LedgerRows<'o> {
    /// Reads a decoded file, or says what is wrong with it and which flag settles that.
    pub fn read(text: String, options: &'o ReconcileOptions) -> Result<Self, String> {
        let mut all = Self {
            options,
            rows: Vec::new(),
            places: HashMap::new(),
            repeats: Vec::new(),
            lines_without_key: Vec::new(),
            marks: Vec::new(),
            skipped: 0,
        };
        let columns = options.pairs().map(|pair| &*pair.column).chain(options.time.as_deref());
        let facts = sheet::read(text, &Vec::from_iter(columns), &mut |line, cells| {
            all.add(line, cells).map_err(|why| format!("line {line}: {why}"))
        })?;
        all.skipped = facts.skipped;
        let given = options.decimal_mark.or_else(|| facts.has_json_fraction.then_some('.'));
        for (at, pair) in options.compared.iter().enumerate() {
            let cells = all.rows.iter().filter_map(|row| Some((row.line, row.cells().nth(at)?)));
            let mark = given.map_or_else(|| decimal_mark(cells), Ok).map_err(|(line, cell)| {
                format!(
                    "line {line}: the column `{}` does not show which decimal mark `{cell}` has; \
                     pass `--decimal point` or `--decimal comma`",
                    pair.column
                )
            })?;
            all.marks.push(mark);
        }
        Ok(all)
    }

    fn add(&mut self, line: u32, cells: &[&str]) -> Result<(), String> {
        let options = self.options;
        options.check(cells)?;
        let (key, rest) = cells.split_at(options.keys.len());
        let (compared, time) = rest.split_at(options.compared.len());
        let Some(key) = options.key_of(key) else {
            self.lines_without_key.push(line);
            return Ok(());
        };
        if self.places.contains_key(&*key) {
            self.repeats.push((key, line));
            return Ok(());
        }
        let (first, last) = match time.first().filter(|cell| !cell.is_empty()) {
            None => (0, u64::MAX),
            Some(cell) => {
                times::span_of(cell, options.time_format.as_deref()).ok_or_else(|| {
                    format!(
                        "`{cell}` is not a time of a known format; pass `--time-format`, such as \
                     `%m/%d/%Y %H:%M` or `%d/%m/%Y`"
                    )
                })?
            }
        };
        let span =
            (first.saturating_sub(options.within_us), last.saturating_add(options.within_us));
        self.places.insert(key.into(), self.rows.len());
        let cells = compared.join(SEPARATOR).into();
        self.rows.push(LedgerRow { line, cells, span, matched: RowMatch::None });
        Ok(())
    }
}
