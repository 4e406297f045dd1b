//! Translates policies to and from Cedar, in the form that Amazon Bedrock `AgentCore` uses.
//!
//! Each condition becomes a test that is *surely* true or *surely* false. Where there is no such
//! test, the calls are denied and a note says so. So a translation allows no more than its
//! original.

mod dialect;
mod export;
mod formula;
mod import;
mod lex;
mod parse;
mod patterns;
mod schema;
mod tags;
mod to_cedar;
mod to_policy;

use serde::Serialize;

pub use self::export::{CedarExport, ExportOptions, export};
pub use self::import::{CEDAR_BYTES_MAX, CedarError, CedarImport, ImportOptions, import};

/// The entity type of tools.
const ACTION: &str = "AgentCore::Action";
/// Separates a target's name from a tool's name in an action.
const SEPARATOR: &str = "___";
/// The largest integer that Tollbook compares.
const INTEGER_MAX: i64 = (1 << 53) - 1;

/// Something that the translation cannot express, and what it does instead.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct TranslationNote {
    /// The line in the original, from 1.
    pub line: u32,
    /// The column in characters, from 1.
    pub column: u32,
    /// Describes the construct that was not translated, and why.
    pub message: String,
}

/// Gives each message the line and column of its byte offset, in one pass over the text.
fn placed(text: &str, mut notes: Vec<(usize, String)>) -> Vec<TranslationNote> {
    notes.sort_unstable();
    notes.dedup();
    let mut line = 1;
    let mut column = 1;
    let mut done = 0;
    let place = |(at, message): (usize, String)| {
        for c in text.get(done..at).unwrap_or_default().chars() {
            (line, column) = if c == '\n' { (line + 1, 1) } else { (line, column + 1) };
        }
        done = at;
        TranslationNote { line, column, message }
    };
    notes.into_iter().map(place).collect()
}

/// Parses a decimal number into Cedar's unit of 0.0001. `None` if it has more than four decimals or
/// is too large.
fn ten_thousandths(text: &str) -> Option<i64> {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let fraction = fraction.trim_end_matches('0');
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let shift =
        exponent.parse::<i32>().ok()?.checked_add(4 - i32::try_from(fraction.len()).ok()?)?;
    let scale = 10_i128.checked_pow(shift.unsigned_abs())?;
    let scaled = if shift < 0 {
        (digits % scale == 0).then(|| digits / scale)
    } else {
        digits.checked_mul(scale)
    };
    scaled?.try_into().ok()
}

/// The opposite of [`ten_thousandths`], with at least one digit after the point.
fn decimal_text(units: i64) -> String {
    let sign = if units < 0 { "-" } else { "" };
    let size = units.unsigned_abs();
    let fraction = format!("{:04}", size % 10_000);
    format!("{sign}{}.{:0<1}", size / 10_000, fraction.trim_end_matches('0'))
}
