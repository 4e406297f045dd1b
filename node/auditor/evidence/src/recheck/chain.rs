//! Opens the audit logs that an auditor's test reads, and finds the times that they do not cover.
//! A restore begins a new log, so one period can have several.

use std::path::Path;

use tollbook_audit::dir::{self, LogFolder, VerifyOptions};
use tollbook_audit::report::Report;
use tollbook_report::{SignedRecords, WorkingPaper};

use super::population::{CallSurvey, PaperDraft, Population};
use super::sets::SetSurvey;
use super::{CallPayloads, FirstPass, PayloadAccess, RecheckError, TellEvent, first_pass};
use crate::history::rfc_3339;

/// An export or a log, and how to verify and decrypt it.
#[derive(Debug)]
pub struct LogToTest<'a> {
    pub folder: &'a Path,
    pub options: VerifyOptions,
    pub access: PayloadAccess<'a>,
}

/// A log that has been verified, and read once.
pub(crate) struct ChainedLog<'a> {
    pub(crate) folder: LogFolder,
    pub(crate) verification: Report,
    pub(crate) payloads: CallPayloads<'a>,
    pub(crate) pass: FirstPass,
    pub(super) sets: SetSurvey,
}

/// A time from which calls may be missing, with inclusive ends.
pub(super) struct LogGap {
    pub(super) span: (u64, u64),
    /// The cause and the remedy.
    pub(super) text: String,
}

/// Verifies the logs, and gives them to `test`, oldest first.
pub(crate) fn test_logs<'a, 'l>(
    title: &'static str,
    logs: Vec<LogToTest<'l>>,
    (population, tell): (&'a Population, TellEvent<'a>),
    test: impl FnOnce(PaperDraft<'a>, Vec<ChainedLog<'l>>) -> Result<WorkingPaper, RecheckError>,
) -> Result<WorkingPaper, RecheckError> {
    let mut paper = WorkingPaper::new(title);
    let verified = logs.into_iter().map(|log| (dir::verify(log.folder, &log.options), log));
    let mut verified = Vec::from_iter(verified);
    verified.sort_by_key(|(verification, _)| verification.first_us);
    verified.iter().for_each(|(verification, _)| paper.add_log(verification));
    if !paper.is_verified() {
        return Ok(paper);
    }
    check_links(&Vec::from_iter(verified.iter().map(|(verification, _)| verification)))?;
    let (mut chain, mut survey) = (Vec::new(), CallSurvey::default());
    for (verification, LogToTest { folder, access, .. }) in verified {
        let payloads = CallPayloads::open(folder, &verification, access)?;
        let (folder, mut sets) = (LogFolder::from(folder), SetSurvey::new(&verification));
        let records = SignedRecords::open(&folder, &verification)?;
        let pass = first_pass(records, &verification, &mut |index, record| {
            sets.note(index, record).and_then(|()| survey.note(index, record))
        })?;
        chain.push(ChainedLog { folder, verification, payloads, pass, sets });
    }
    test(PaperDraft::new(paper, &chain, survey, population, tell)?, chain)
}

/// A log whose first record was pruned cannot say which one it continues.
fn check_links(logs: &[&Report]) -> Result<(), RecheckError> {
    for (earlier, later) in logs.iter().zip(logs.iter().skip(1)) {
        let continued = later.continues.as_deref().and_then(|body| body.lines().next());
        let is_linked = later.first_record > 0 || continued == earlier.origin.as_deref();
        if !is_linked || earlier.origin == later.origin {
            let [earlier, later] = [earlier, later].map(|it| it.origin.clone().unwrap_or_default());
            return Err(RecheckError::NoChain { earlier, later });
        }
    }
    Ok(())
}

/// The times of the period that the logs do not cover.
pub(super) fn gaps(chain: &[ChainedLog<'_>], population: &Population) -> Vec<LogGap> {
    let (Some(oldest), Some(newest)) = (chain.first(), chain.last()) else { return Vec::new() };
    let mut gaps = Vec::new();
    let mut add = |span, text| gaps.push(LogGap { span, text });
    if chain.iter().any(|log| log.verification.partial.is_some()) {
        add((0, u64::MAX), "this export has only some grants; ask for a whole one".to_owned());
    }
    let (first, last) = (oldest.pass.history.time_span().0, newest.pass.history.time_span().1);
    let (start, end) = (rfc_3339(first), rfc_3339(last));
    if population.period().start < oldest.pass.history.calls_known_from() {
        let text = format!(
            "the log has no calls before {start}, because it was pruned or restored; add the \
             earlier log with `--with-log`, use the archive, or test from then on with `--since`"
        );
        add((0, first), text);
    } else if population.since.is_some_and(|since| since < first) {
        let text = format!(
            "the log begins at {start}, after the period does; test from then on, or omit `--since`"
        );
        add((0, first), text);
    }
    for (earlier, later) in chain.iter().zip(chain.iter().skip(1)) {
        let (from, to) = (earlier.pass.history.time_span().1, later.pass.history.time_span().0);
        // If the lost cluster still ran after the restore, nothing says when it stopped.
        let span = (from, if from < to { to } else { u64::MAX });
        let text = format!(
            "a restore lies between two logs: one ends at {} and the next begins at {}, so calls \
             may be missing; test the periods before and after that apart",
            rfc_3339(from),
            rfc_3339(to)
        );
        if population.period().start <= span.1 && from < population.period().end {
            add(span, text);
        }
    }
    if population.until.is_some_and(|until| last < until) {
        let text = format!(
            "the last signed record is of {end}, before the period ends; export again once the log \
             has a later record, or after a restore add the next log with `--with-log`"
        );
        add((last, u64::MAX), text);
    } else if population.until.is_none() && newest.pass.unsigned > 0 {
        let unsigned = newest.pass.unsigned;
        add(
            (last, u64::MAX),
            format!("no checkpoint signs the last calls ({unsigned}); export again"),
        );
    }
    gaps
}
