//! Paths into a call's arguments: parsing and lookup.

use alloc::borrow::ToOwned as _;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::ControlFlow;

use thiserror::Error;

use crate::fold::{folded, folds_to};
use crate::json::{Kind, ProfileLimits, Value, parse_syntax};
use crate::limits::PATH_STEPS;

/// The first word of a path into the arguments.
pub(crate) const ARGUMENTS_ROOT: &str = "args";

/// A parsed path.
#[derive(Debug)]
pub(crate) struct Path {
    /// The path as written, which is how rule names show it.
    pub(crate) text: Box<str>,
    pub(crate) steps: Box<[PathStep]>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PathStep {
    /// The field with the key `exact`. Indeterminate if another key folds to `folded`.
    Key { exact: Box<str>, folded: Box<str> },
    /// One element.
    Index(usize),
    /// `[*]`
    Every,
}

/// The result of looking up a path.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Found<'d> {
    /// Nothing, or `null`.
    Absent,
    /// Servers could disagree about the value.
    Indeterminate,
    Value(Value<'d>),
}

/// Why a text is not a valid path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum PathFault {
    #[error("an empty key")]
    EmptyKey,
    #[error("an index must be a whole number without leading zeros")]
    Index,
    #[error("a quoted key must be a valid JSON string")]
    Quoted,
    #[error("does not begin with `args`")]
    Root,
    #[error("expected `.` or `[`")]
    Separator,
    #[error("more than {PATH_STEPS} steps")]
    Steps,
    #[error("a `[` without its `]`")]
    Unclosed,
    #[error("white space or a quote in a bare key")]
    WhiteSpace,
}

impl Path {
    /// The name of the field that the path ends in, or of the list whose elements it selects.
    pub(crate) fn last_key(&self) -> Option<&str> {
        self.steps.iter().rev().find_map(|step| match step {
            PathStep::Key { exact, .. } => Some(&**exact),
            PathStep::Index(_) | PathStep::Every => None,
        })
    }

    /// The path of a top-level argument.
    pub(crate) fn of_argument(key: &str) -> Self {
        Self { text: key.into(), steps: [key_step(key)].into() }
    }

    /// Parses a path. The error includes its byte offset in `text`.
    pub(crate) fn parse(text: &str) -> Result<Self, (usize, PathFault)> {
        Self::parse_from(ARGUMENTS_ROOT, text)
    }

    /// Parses a path that begins with `root`.
    pub(crate) fn parse_from(root: &str, text: &str) -> Result<Self, (usize, PathFault)> {
        let mut rest = text.strip_prefix(root).ok_or((0, PathFault::Root))?;
        let mut steps = Vec::new();
        while !rest.is_empty() {
            let at = text.len() - rest.len();
            if steps.len() == PATH_STEPS {
                return Err((at, PathFault::Steps));
            }
            let (step, after) = step(rest).map_err(|fault| {
                let fault = if steps.is_empty() && fault == PathFault::Separator {
                    PathFault::Root
                } else {
                    fault
                };
                (at, fault)
            })?;
            steps.push(step);
            rest = after;
        }
        Ok(Self { text: text.into(), steps: steps.into() })
    }

    pub(crate) fn has_every(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, PathStep::Every))
    }
}

/// One step of a path, for code that translates policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathPart {
    /// A field of an object.
    Key(String),
    /// One element of an array.
    Index(usize),
    /// `[*]`
    Every,
}

/// The steps after `args`; none if the text is not such a path.
pub fn path_parts(text: &str) -> Option<Vec<PathPart>> {
    let part = |step: PathStep| match step {
        PathStep::Key { exact, .. } => PathPart::Key(exact.into()),
        PathStep::Index(index) => PathPart::Index(index),
        PathStep::Every => PathPart::Every,
    };
    Some(Path::parse(text).ok()?.steps.into_iter().map(part).collect())
}

fn step(rest: &str) -> Result<(PathStep, &str), PathFault> {
    if let Some(bare) = rest.strip_prefix('.') {
        let end = bare
            .find(|c: char| matches!(c, '.' | '[' | ']' | '"') || c.is_whitespace())
            .unwrap_or(bare.len());
        let (key, after) = bare.split_at_checked(end).ok_or(PathFault::EmptyKey)?;
        return match after.chars().next() {
            None | Some('.' | '[') if key.is_empty() => Err(PathFault::EmptyKey),
            None | Some('.' | '[') => Ok((key_step(key), after)),
            Some(_) => Err(PathFault::WhiteSpace),
        };
    }
    let inner = rest.strip_prefix('[').ok_or(PathFault::Separator)?;
    if inner.starts_with('"') {
        let length = quoted_length(inner).ok_or(PathFault::Unclosed)?;
        let (quoted, after) = inner.split_at_checked(length).ok_or(PathFault::Quoted)?;
        let key = unquote(quoted).ok_or(PathFault::Quoted)?;
        let after = after.strip_prefix(']').ok_or(PathFault::Unclosed)?;
        return Ok((key_step(&key), after));
    }
    let (index, after) = inner.split_once(']').ok_or(PathFault::Unclosed)?;
    if index == "*" {
        return Ok((PathStep::Every, after));
    }
    let plain = index.bytes().all(|byte| byte.is_ascii_digit());
    if !plain || (index.len() > 1 && index.starts_with('0')) {
        return Err(PathFault::Index);
    }
    let index: u32 = index.parse().map_err(|_| PathFault::Index)?;
    Ok((PathStep::Index(index as usize), after))
}

fn key_step(key: &str) -> PathStep {
    PathStep::Key { exact: key.into(), folded: folded(key).into() }
}

/// Bytes of the quoted string that `text` begins with, quotes included.
fn quoted_length(text: &str) -> Option<usize> {
    let mut escaped = false;
    for (at, byte) in text.bytes().enumerate().skip(1) {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => return Some(at + 1),
            _ => {}
        }
    }
    None
}

fn unquote(quoted: &str) -> Option<String> {
    let json = parse_syntax(quoted.to_owned(), &ProfileLimits::CALL).ok()?;
    json.root().as_str().map(alloc::borrow::Cow::into_owned)
}

/// Reads the steps of a path that has no `[*]`, starting at `here`.
pub(crate) fn read<'d>(here: Option<Value<'d>>, steps: &[PathStep]) -> Found<'d> {
    let mut found = root(here);
    for step in steps {
        let Found::Value(value) = found else {
            return found;
        };
        found = read_step(value, step);
    }
    found
}

/// The arguments themselves.
pub(crate) fn root(arguments: Option<Value<'_>>) -> Found<'_> {
    match arguments {
        Some(value) if !value.is_null() => Found::Value(value),
        Some(_) | None => Found::Absent,
    }
}

/// Follows one step. `[*]` gives indeterminate: callers expand it themselves on arrays.
pub(crate) fn read_step<'d>(value: Value<'d>, step: &PathStep) -> Found<'d> {
    match step {
        PathStep::Key { exact, folded } if value.kind() == Kind::Object => {
            read_key(value, exact, folded)
        }
        PathStep::Index(index) if value.kind() == Kind::Array => root(value.element(*index)),
        PathStep::Key { .. } | PathStep::Index(_) | PathStep::Every => Found::Indeterminate,
    }
}

fn read_key<'d>(object: Value<'d>, exact: &str, folded: &str) -> Found<'d> {
    let mut found = Found::Absent;
    // ASCII folding preserves length, so a simple key of another length cannot match.
    for (key, value) in object.entries_of_length([exact.len(), folded.len()]) {
        if key.is_str(exact) {
            found = root(Some(value));
        } else if folds_to(key, folded) {
            return Found::Indeterminate;
        }
    }
    found
}

/// The end of one expansion of a path.
pub(crate) enum PathEnd<'d> {
    At(Found<'d>),
    /// At a `[*]` of an empty array.
    NoElements,
}

/// Calls `show` with the end of each expansion of a path, in document order, until it breaks.
pub(crate) fn for_each<'d>(
    mut found: Found<'d>,
    mut steps: &[PathStep],
    show: &mut dyn FnMut(PathEnd<'d>) -> ControlFlow<()>,
) -> ControlFlow<()> {
    while let (Found::Value(value), Some((step, rest))) = (found, steps.split_first()) {
        if matches!(step, PathStep::Every) && value.kind() == Kind::Array {
            if value.is_empty() {
                return show(PathEnd::NoElements);
            }
            // Recurses once per `[*]`, so the path's length bounds the depth.
            return value
                .elements()
                .try_for_each(|element| for_each(root(Some(element)), rest, show));
        }
        found = read_step(value, step);
        steps = rest;
    }
    show(PathEnd::At(found))
}
