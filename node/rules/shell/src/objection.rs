//! Why a command line does not pass.

use alloc::format;
use alloc::string::String;

pub(crate) const QUOTED_CHARS: usize = 80;

/// The first part of a command line that the rule does not allow, or that is not understood.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShellObjection {
    /// Whether the part cannot be parsed, or could be read in two ways.
    pub is_indeterminate: bool,
    /// A sentence that quotes the part. It may contain secrets.
    pub message: String,
}

pub(crate) type ShellResult<T = ()> = Result<T, ShellObjection>;

pub(crate) fn forbidden(part: &str, reason: &str) -> ShellObjection {
    ShellObjection { is_indeterminate: false, message: format!("{} {reason}", quoted(part)) }
}

pub(crate) fn unknown(part: &str, reason: &str) -> ShellObjection {
    ShellObjection { is_indeterminate: true, ..forbidden(part, reason) }
}

pub(crate) fn over_limit(limit: usize, unit: &str) -> ShellObjection {
    ShellObjection {
        is_indeterminate: true,
        message: format!("the command is over the limit of {limit} {unit}"),
    }
}

/// The start of the text in backticks, on one line.
pub(crate) fn quoted(text: &str) -> String {
    let mut shown = String::from("`");
    let mut chars = text.chars();
    for c in chars.by_ref().take(QUOTED_CHARS) {
        match c.is_control() {
            true => shown.extend(c.escape_default()),
            false => shown.push(c),
        }
    }
    shown.extend(chars.next().map(|_| '…'));
    shown + "`"
}
