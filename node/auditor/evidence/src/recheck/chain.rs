//! Opens the audit logs that an auditor's test reads. A restore begins a new log, so one period
//! can have several.

use std::path::Path;

use tollbook_audit::dir::{self, LogFolder, VerifyOptions};
use tollbook_audit::report::Report;
use tollbook_report::{SignedRecords, WorkingPaper};

pub(crate) use super::gaps::ChainedLog;
use super::population::{CallSurvey, PaperDraft, Population};
use super::sets::SetSurvey;
use super::{CallPayloads, PayloadAccess, RecheckError, TellEvent, first_pass};

/// An export or a log, and how to verify and decrypt it.
#[derive(Debug)]
pub struct LogToTest<'a> {
    pub folder: &'a Path,
    pub options: VerifyOptions,
    pub access: PayloadAccess<'a>,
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
    let mut chain = Vec::new();
    let mut survey = CallSurvey::default();
    for (verification, LogToTest { folder, access, .. }) in verified {
        let payloads = CallPayloads::open(folder, &verification, access)?;
        let folder = LogFolder::from(folder);
        let mut sets = SetSurvey::new(&verification);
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
