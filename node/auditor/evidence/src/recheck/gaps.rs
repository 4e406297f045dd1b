//! Finds the times of a period that a chain of audit logs does not cover.

use tollbook_audit::dir::LogFolder;
use tollbook_audit::report::Report;

use super::{CallPayloads, RecheckSurvey};
use crate::history::rfc_3339;

/// A log that has been verified, and read once.
pub(crate) struct ChainedLog<'a> {
    pub(crate) folder: LogFolder,
    pub(crate) verification: Report,
    pub(crate) payloads: CallPayloads<'a>,
    pub(crate) pass: RecheckSurvey,
}

/// A time from which calls may be missing, with inclusive ends.
pub(super) struct LogGap {
    pub(super) span: (u64, u64),
    /// The cause and the remedy.
    pub(super) text: String,
}

/// The times of the period that the logs do not cover.
pub(super) fn gaps(
    chain: &[ChainedLog<'_>],
    since: Option<u64>,
    until: Option<u64>,
) -> Vec<LogGap> {
    let (Some(oldest), Some(newest)) = (chain.first(), chain.last()) else { return Vec::new() };
    let period = since.unwrap_or(0)..until.unwrap_or(u64::MAX);
    let mut gaps = Vec::new();
    let mut add = |span, text| gaps.push(LogGap { span, text });
    if chain.iter().any(|log| log.verification.partial.is_some()) {
        add((0, u64::MAX), "this export has only some grants; ask for a whole one".to_owned());
    }
    let first = oldest.pass.history.time_span().0;
    let last = newest.pass.history.time_span().1;
    let start = rfc_3339(first);
    let end = rfc_3339(last);
    if period.start < oldest.pass.history.calls_known_from() {
        let text = format!(
            "the log has no calls before {start}, because it was pruned or restored; add the \
             earlier log with `--with-log`, use the archive, or test from then on with `--since`"
        );
        add((0, first), text);
    } else if since.is_some_and(|since| since < first) {
        let text = format!(
            "the log begins at {start}, after the period does; test from then on, or omit `--since`"
        );
        add((0, first), text);
    }
    for (earlier, later) in chain.iter().zip(chain.iter().skip(1)) {
        let from = earlier.pass.history.time_span().1;
        let to = later.pass.history.time_span().0;
        // If the lost cluster still ran after the restore, nothing says when it stopped.
        let span = (from, if from < to { to } else { u64::MAX });
        let text = format!(
            "a restore lies between two logs: one ends at {} and the next begins at {}, so calls \
             may be missing; test the periods before and after that apart",
            rfc_3339(from),
            rfc_3339(to)
        );
        if period.start <= span.1 && from < period.end {
            add(span, text);
        }
    }
    if until.is_some_and(|until| last < until) {
        let text = format!(
            "the last signed record is of {end}, before the period ends; export again once the log \
             has a later record, or after a restore add the next log with `--with-log`"
        );
        add((last, u64::MAX), text);
    } else if until.is_none() && newest.pass.unsigned > 0 {
        let unsigned = newest.pass.unsigned;
        add(
            (last, u64::MAX),
            format!("no checkpoint signs the last calls ({unsigned}); export again"),
        );
    }
    gaps
}
