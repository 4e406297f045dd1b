//! Finds JSON embedded in a text, so that redaction keeps it valid JSON.

use alloc::string::String;
use core::iter;
use core::ops::Range;

use super::escapes::{Encodings, sequences};
use super::{after, part, run_end};
use crate::scan::{self, ByteClass};

/// The role of a piece of text in the embedded JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
enum JsonRole {
    Outside,
    /// A number, `true`, `false` or `null`.
    Scalar,
    /// The contents of a string, without its quotes.
    String,
    Syntax,
}

/// Replaces each match with `mark`. Within JSON, the syntax is preserved: only string contents are
/// replaced, and a number becomes a string. `matches` must be sorted and must not overlap.
pub(crate) fn replace(text: &str, matches: &[Range<usize>], mark: &str) -> String {
    if matches.first() == Some(&(0..text.len())) {
        return mark.into();
    }
    let mut pieces = pieces(text.as_bytes()).peekable();
    let mut escapes = sequences(text, Encodings::Backslash).peekable();
    let mut split_at = |at: usize| {
        while escapes.next_if(|one| one.written.end <= at).is_some() {}
        let split = escapes.peek().filter(|one| one.written.start < at);
        split.map_or(at..at, |one| one.written.clone())
    };
    let mut rest = String::with_capacity(text.len());
    let mut copied = 0;
    for found in matches {
        while let Some((piece, role)) = pieces.peek() {
            let first = piece.start.max(copied);
            let cut = found.start.max(first)..found.end.min(piece.end);
            if !cut.is_empty() && *role != JsonRole::Syntax {
                let (cut, quote) = match role {
                    JsonRole::Scalar => (piece.clone(), "\""),
                    JsonRole::String => {
                        let start = split_at(cut.start).start;
                        let end = split_at(cut.end).end;
                        (start.max(first)..end.min(piece.end), "")
                    }
                    JsonRole::Outside | JsonRole::Syntax => (cut, ""),
                };
                rest.extend(text.get(copied..cut.start));
                rest.extend([quote, mark, quote]);
                copied = cut.end;
            }
            if piece.end > found.end {
                break;
            }
            pieces.next();
        }
    }
    rest + text.get(copied..).unwrap_or_default()
}

/// The embedded JSON objects and arrays that contain a string, or the whole text if it is JSON.
/// Only brackets and tokens are checked, not the order of the tokens.
pub(super) fn documents(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let first = run_end(text, 0, |b| b.is_ascii_whitespace());
    let last = text.trim_ascii_end().len();
    let whole_string = text.get(first) == Some(&b'"') && token(text, first) == Ok(last);
    let mut at = if whole_string { last } else { 0 };
    let mut openings = scan::places(text, &const { ByteClass::of(b"{[") });
    let bracketed = iter::from_fn(move || {
        loop {
            let start = openings.find(|start| *start >= at)?;
            let mut depth = 0_usize;
            let mut has_string = false;
            at = start;
            loop {
                match text.get(at)? {
                    b'{' | b'[' => depth += 1,
                    b'}' | b']' => depth -= 1,
                    byte => has_string |= *byte == b'"',
                }
                let read = token(text, at);
                at = read.unwrap_or_else(|end| end);
                if depth == 0 && (has_string || (start..at) == (first..last)) {
                    return Some(start..at);
                }
                if depth == 0 || read.is_err() {
                    break;
                }
            }
        }
    });
    whole_string.then_some(first..last).into_iter().chain(bracketed)
}

/// The end of the token at `at`. The error is the offset at which scanning failed.
fn token(text: &[u8], mut at: usize) -> Result<usize, usize> {
    let is_of_scalar = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'-' | b'.');
    match text.get(at) {
        Some(b'{' | b'}' | b'[' | b']' | b',' | b':') => Ok(at + 1),
        Some(b' ' | b'\t' | b'\r' | b'\n') => Ok(run_end(text, at + 1, |b| b == b' ')),
        Some(b'"') => loop {
            at = run_end(text, at + 1, |b| !matches!(b, b'"' | b'\\' | b'\n'));
            match after(text, at) {
                [b'"', ..] => return Ok(at + 1),
                [b'\\', _, ..] => at += 1,
                _ => return Err(at),
            }
        },
        Some(_) | None => {
            let end = run_end(text, at, is_of_scalar);
            let is_of_number = |b: &u8| b.is_ascii_digit() || b"+-.eE".contains(b);
            match part(text, at..end) {
                b"true" | b"false" | b"null" => Ok(end),
                number @ [b'-' | b'0'..=b'9', ..] if number.iter().all(is_of_number) => Ok(end),
                _ => Err(end),
            }
        }
    }
}

/// Splits the text into pieces by role, from left to right, omitting the quotes of strings.
fn pieces(text: &[u8]) -> impl Iterator<Item = (Range<usize>, JsonRole)> {
    let mut documents = documents(text).peekable();
    let mut at = 0;
    iter::from_fn(move || {
        let start = at;
        let first = *text.get(at)?;
        documents.next_if(|document| document.end <= start);
        let next = documents.peek().map_or(text.len(), |one| one.start);
        if start < next {
            at = next;
            return Some((start..next, JsonRole::Outside));
        }
        at = token(text, start).ok()?;
        Some(match first {
            b'"' => (start + 1..at - 1, JsonRole::String),
            b'-' | b'0'..=b'9' | b'a'..=b'z' => (start..at, JsonRole::Scalar),
            _ => (start..at, JsonRole::Syntax),
        })
    })
}
