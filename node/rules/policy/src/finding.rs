//! Policy errors and warnings, with their source locations.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt::Write as _;
use core::ops::Range;

use crate::json::{Kind, Value, line_and_column};
use crate::limits::FINDINGS;

pub(crate) use crate::code;

/// Whether a finding is an error or a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// The policy is rejected.
    Error,
    /// The policy loads, but should be reviewed.
    Warning,
}

/// An error or warning about a policy's text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Stable: `TB-POL-` and three digits.
    pub code: &'static str,
    pub severity: Severity,
    /// Counted from 1.
    pub line: u32,
    /// Counted from 1, in characters.
    pub column: u32,
    /// The line of the end of the range, which is exclusive.
    pub end_line: u32,
    /// The column of the end of the range. Equal to `column` if something is missing there.
    pub end_column: u32,
    /// A JSON pointer (RFC 6901) to the affected value or field.
    pub pointer: String,
    pub message: String,
    /// Advice on fixing the problem, if the message is not enough.
    pub help: Option<String>,
}

impl core::fmt::Display for Finding {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let severity = match self.severity {
            Severity::Error => "error",
            Severity::Warning => "warning",
        };
        write!(f, "{}:{}: {severity} {}: {}", self.line, self.column, self.code, self.message)?;
        if !self.pointer.is_empty() {
            write!(f, " (at {})", self.pointer)?;
        }
        match &self.help {
            Some(help) => write!(f, "; {help}"),
            None => Ok(()),
        }
    }
}

/// Every finding code with its description, in order.
pub fn codes() -> &'static [(&'static str, &'static str)] {
    code::ALL
}

/// A place in a document: a value, or a part of one.
#[derive(Clone, Debug)]
pub(crate) struct SourceLocation<'d> {
    value: Value<'d>,
    span: Range<usize>,
}

impl<'d> From<Value<'d>> for SourceLocation<'d> {
    /// Spans the whole value, or only the opening bracket of a multi-line array or object.
    fn from(value: Value<'d>) -> Self {
        let mut span = value.span();
        let container = matches!(value.kind(), Kind::Array | Kind::Object);
        if container && value.raw().contains('\n') {
            span.end = span.start + 1;
        }
        Self { value, span }
    }
}

impl<'d> SourceLocation<'d> {
    /// Part of a string. `part` is a range of the unescaped text, and is mapped back to the source.
    pub(crate) fn within(string: Value<'d>, part: &Range<usize>) -> Self {
        let Some(mut chars) = string.chars() else {
            return string.into();
        };
        let inner_end = string.span().end.saturating_sub(1);
        let mut read = 0;
        let mut place = |wanted: usize| {
            while read < wanted {
                match chars.next() {
                    Some(c) => read += c.len_utf8(),
                    None => break,
                }
            }
            inner_end - chars.source_left()
        };
        let start = place(part.start);
        let end = place(part.end);
        Self { value: string, span: start..end }
    }
}

/// Findings of one document.
pub(crate) struct Findings<'d> {
    text: &'d str,
    root: Value<'d>,
    found: Vec<(usize, Finding)>,
    errors: usize,
    warnings: usize,
}

impl<'d> Findings<'d> {
    pub(crate) fn new(text: &'d str, root: Value<'d>) -> Self {
        Self { text, root, found: Vec::new(), errors: 0, warnings: 0 }
    }

    /// Reports an error about a value, part of a value, or a key.
    pub(crate) fn error(
        &mut self,
        code: &'static str,
        at: impl Into<SourceLocation<'d>>,
        message: String,
    ) {
        self.add(Severity::Error, code, &at.into(), message, None);
    }

    /// Reports an error with advice.
    pub(crate) fn error_with_help(
        &mut self,
        code: &'static str,
        at: impl Into<SourceLocation<'d>>,
        message: String,
        help: String,
    ) {
        self.add(Severity::Error, code, &at.into(), message, Some(help));
    }

    /// Reports a warning with advice.
    pub(crate) fn warning(
        &mut self,
        code: &'static str,
        at: impl Into<SourceLocation<'d>>,
        message: impl Into<String>,
        help: impl Into<String>,
    ) {
        let help = Some(help.into());
        self.add(Severity::Warning, code, &at.into(), message.into(), help);
    }

    /// Warnings are counted separately, so that too many of them neither hide an error nor cause
    /// one.
    fn add(
        &mut self,
        severity: Severity,
        code: &'static str,
        at: &SourceLocation<'d>,
        message: String,
        help: Option<String>,
    ) {
        let (count, beyond) = match severity {
            Severity::Error => (&mut self.errors, code::FINDINGS_LIMIT),
            Severity::Warning => (&mut self.warnings, code::WARN_WARNINGS_LIMIT),
        };
        *count += 1;
        let (code, message, help) = match (*count).cmp(&(FINDINGS + 1)) {
            Ordering::Less => (code, message, help),
            Ordering::Equal => (beyond, beyond_message(severity), None),
            Ordering::Greater => return,
        };
        let (line, column) = line_and_column(self.text, at.span.start);
        let (end_line, end_column) = line_and_column(self.text, at.span.end);
        let order = if code == beyond { usize::MAX } else { at.span.start };
        let finding = Finding {
            code,
            severity,
            line,
            column,
            end_line,
            end_column,
            pointer: pointer_of(self.root, at.value.offset()),
            message,
            help,
        };
        self.found.push((order, finding));
    }

    /// The line that a value begins on, for a message.
    pub(crate) fn line_of(&self, value: Value<'d>) -> u32 {
        line_and_column(self.text, value.offset()).0
    }

    /// Whether further findings of this severity would be dropped, so that checks can be skipped.
    pub(crate) fn is_full(&self, severity: Severity) -> bool {
        let count = match severity {
            Severity::Error => self.errors,
            Severity::Warning => self.warnings,
        };
        count > FINDINGS
    }

    /// Whether a finding with this code has been reported at `value`.
    pub(crate) fn has(&self, code: &str, value: Value<'d>) -> bool {
        let here = |(at, finding): &(usize, Finding)| *at == value.offset() && finding.code == code;
        self.found.iter().any(here)
    }

    pub(crate) fn has_errors(&self) -> bool {
        self.errors > 0
    }

    /// All findings, in source order.
    pub(crate) fn into_sorted(mut self) -> Vec<Finding> {
        self.found.sort_by_key(|(at, _)| *at);
        self.found.into_iter().map(|(_, finding)| finding).collect()
    }
}

fn beyond_message(severity: Severity) -> String {
    let what = match severity {
        Severity::Error => "errors",
        Severity::Warning => "warnings",
    };
    format!("more than {FINDINGS} {what}; the rest are not shown")
}

/// The JSON pointer (RFC 6901) of the value, or of the field whose key, begins at `offset`.
pub fn pointer_of(root: Value<'_>, offset: usize) -> String {
    masked_pointer_of(root, offset, |_| true)
}

/// Like [`pointer_of`], with `*` in place of each key for which `is_shown` is false.
pub(crate) fn masked_pointer_of(
    root: Value<'_>,
    offset: usize,
    is_shown: impl Fn(&str) -> bool,
) -> String {
    let mut pointer = String::new();
    let mut here = root;
    'deeper: while here.offset() < offset {
        for (key, value) in here.entries() {
            if value.span().end > offset {
                let name = key.as_str().unwrap_or_default();
                push_token(&mut pointer, if is_shown(&name) { &name } else { "*" });
                if key.span().end > offset {
                    return pointer;
                }
                here = value;
                continue 'deeper;
            }
        }
        for (index, value) in here.elements().enumerate() {
            if value.span().end > offset {
                push_index(&mut pointer, index);
                here = value;
                continue 'deeper;
            }
        }
        break;
    }
    pointer
}

/// Truncates and escapes user input, so that it fits in a message and is safe for a terminal.
pub(crate) fn shortened(text: &str) -> String {
    const SHOWN: usize = 60;
    let mut shown = escaped(&text.chars().take(SHOWN).collect::<String>());
    if text.chars().nth(SHOWN).is_some() {
        shown.push('…');
    }
    shown
}

/// The text with escapes for characters that a terminal would not show.
pub(crate) fn escaped(text: &str) -> String {
    let mut shown = String::new();
    for c in text.chars() {
        match c {
            '"' | '\'' | '\\' => shown.push(c),
            c => shown.extend(c.escape_debug()),
        }
    }
    shown
}

/// Appends one reference token, escaped.
pub(crate) fn push_token(pointer: &mut String, token: &str) {
    pointer.push('/');
    for c in token.chars() {
        match c {
            '~' => pointer.push_str("~0"),
            '/' => pointer.push_str("~1"),
            c => pointer.push(c),
        }
    }
}

/// Appends an array index.
pub(crate) fn push_index(pointer: &mut String, index: usize) {
    write!(pointer, "/{index}").expect("writing to a `String` does not fail");
}

/// The name among `known` that `given` was probably meant to be.
pub(crate) fn nearest<'k>(given: &str, known: &[&'k str]) -> Option<&'k str> {
    let enough = if given.len() < 4 { 1 } else { 2 };
    known
        .iter()
        .map(|name| (distance(given, name, enough), *name))
        .filter(|(distance, _)| *distance <= enough)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name)
}

/// The case-insensitive edit distance between two names, or `beyond + 1` if their lengths differ
/// too much.
fn distance(given: &str, name: &str, beyond: usize) -> usize {
    if given.len().abs_diff(name.len()) > beyond + 2 {
        return beyond + 1;
    }
    let mut row: Vec<usize> = (0..=name.chars().count()).collect();
    for (i, a) in given.chars().enumerate() {
        let mut diagonal = i;
        let mut left = i + 1;
        if let Some(first) = row.first_mut() {
            *first = left;
        }
        for (cell, b) in row.iter_mut().skip(1).zip(name.chars()) {
            let substituted = diagonal + usize::from(!a.eq_ignore_ascii_case(&b));
            diagonal = *cell;
            left = substituted.min(left + 1).min(*cell + 1);
            *cell = left;
        }
    }
    row.last().copied().unwrap_or(beyond + 1)
}
