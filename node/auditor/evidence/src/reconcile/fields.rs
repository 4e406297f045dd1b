//! Pairs a column of the auditor's file with a value of a call.

use std::str::FromStr;

use regex_automata::meta::Regex;

use tollbook_policy::{MarkKind, PathPart, path_parts};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FieldSource {
    Arguments,
    Result,
    /// The result's blocks of text.
    ResultText,
    /// The call's ID, which signed requests give to the server.
    Call,
    User,
}

/// A value of a call.
#[derive(Clone, Debug)]
pub(super) struct CallField {
    /// As the auditor has written it.
    pub(super) path: String,
    pub(super) source: FieldSource,
    pub(super) steps: Vec<PathPart>,
}

impl FromStr for CallField {
    type Err = &'static str;

    fn from_str(path: &str) -> Result<Self, Self::Err> {
        let (source, steps) = match (path, path.strip_prefix("result")) {
            ("call", _) => (FieldSource::Call, Some(Vec::new())),
            ("user", _) => (FieldSource::User, Some(Vec::new())),
            ("text", _) => (FieldSource::ResultText, Some(Vec::new())),
            (_, Some(rest)) => (FieldSource::Result, path_parts(&format!("args{rest}"))),
            (_, None) => (FieldSource::Arguments, path_parts(path)),
        };
        let steps = steps.ok_or("a path is `call`, `user`, `text`, `args.…` or `result.…`")?;
        Ok(Self { path: path.to_owned(), source, steps })
    }
}

impl CallField {
    pub(super) const fn reads_result(&self) -> bool {
        matches!(self.source, FieldSource::Result | FieldSource::ResultText)
    }

    /// The number of `[*]`. With any, a call can stand for several rows.
    pub(super) fn list_depth(&self) -> usize {
        self.steps.iter().filter(|step| **step == PathPart::Every).count()
    }

    /// Whether each value of `inner` lies in one element of this field's list.
    pub(super) fn encloses(&self, inner: &Self) -> bool {
        let last = self.steps.iter().rposition(|step| *step == PathPart::Every);
        let list = self.steps.split_at(last.map_or(0, |at| at + 1)).0;
        self.source == inner.source && inner.steps.starts_with(list)
    }
}

/// How one side of a pair is read.
#[derive(Clone, Debug, Default)]
pub(super) struct ValueReading {
    /// Finds the value inside a text: its first group, or else all that it matches.
    pub(super) pattern: Option<Regex>,
    pub(super) is_in_minor_units: bool,
    /// The number of zeros in a fixed divisor.
    pub(super) scale: u8,
}

impl ValueReading {
    /// Empty if the pattern does not match, and `None` if it finds different values.
    pub(super) fn extract<'t>(&self, text: &'t str) -> Option<&'t str> {
        let Some(pattern) = &self.pattern else { return Some(text) };
        let mut found = pattern.captures_iter(text).filter_map(|groups| {
            let group = groups.iter().skip(1).flatten().next().or_else(|| groups.get_group(0));
            Some(text.get(group?.range())?.trim()).filter(|found| !found.is_empty())
        });
        let first = found.next().unwrap_or_default();
        found.all(|other| other == first).then_some(first)
    }
}

/// A column, and the value of a call that it must equal.
#[derive(Clone, Debug)]
pub struct ColumnPair {
    pub(super) column: String,
    pub(super) field: CallField,
    /// Without one, numbers are compared as amounts, and other texts exactly.
    pub(super) kind: Option<MarkKind>,
    pub(super) of_cell: ValueReading,
    pub(super) of_call: ValueReading,
}

impl ColumnPair {
    /// The path can end in `/100` if the call counts in cents.
    pub(super) fn new(column: &str, whole: &str) -> Result<Self, &'static str> {
        let divided = whole.rsplit_once("/1").filter(|it| it.1.bytes().all(|byte| byte == b'0'));
        let (path, zeros) = divided.unwrap_or((whole, ""));
        let scale = u8::try_from(zeros.len()).map_err(|_| "the divisor has too many zeros")?;
        Ok(Self {
            column: column.trim().to_owned(),
            field: path.parse()?,
            kind: divided.map(|_| MarkKind::Amount),
            of_cell: ValueReading::default(),
            of_call: ValueReading { scale, ..ValueReading::default() },
        })
    }

    pub(super) fn is_amount(&self) -> bool {
        self.kind == Some(MarkKind::Amount)
    }
}

impl FromStr for ColumnPair {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let pair = text.split_once('=').filter(|(column, _)| !column.is_empty());
        pair.and_then(|(column, path)| Self::new(column, path).ok()).ok_or(
            "expected COLUMN=PATH, where PATH is `call`, `user`, `text`, or begins with `args.` or \
             `result.`, as in `amount=args.amount`",
        )
    }
}
