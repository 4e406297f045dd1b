//! Opens the audit logs that an auditor's test reads. A restore begins a new log, so one period
//! can have several.

use std::path::Path;

use tollbook_audit::dir::{LogFolder, VerifyOptions};
use tollbook_audit::report::Report;
use tollbook_report::{WorkingPaper, verify_with};

use super::call_survey::CallSurvey;
pub(crate) use super::gaps::ChainedLog;
use super::population::{PaperDraft, Population};
use super::{CallPayloads, PayloadAccess, RecheckError, RecheckSurvey, TellEvent};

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
    population: &'a Population,
    tell: TellEvent<'a>,
    test: impl FnOnce(PaperDraft<'a>, Vec<ChainedLog<'l>>) -> Result<WorkingPaper, RecheckError>,
) -> Result<WorkingPaper, RecheckError> {
    let mut paper = WorkingPaper::new(title);
    let verified = logs.into_iter().map(|log| {
        let mut pass = RecheckSurvey::with_calls();
        let (verification, _) = verify_with(&log.folder.into(), &log.options, &mut pass);
        (verification, pass, log)
    });
    let mut verified = Vec::from_iter(verified);
    verified.sort_by_key(|(verification, ..)| verification.first_us);
    verified.iter().for_each(|(verification, ..)| paper.add_log(verification));
    if !paper.is_verified() {
        return Ok(paper);
    }
    check_links(&Vec::from_iter(verified.iter().map(|(verification, ..)| verification)))?;
    let mut chain = Vec::new();
    let mut survey = CallSurvey::default();
    for (verification, pass, LogToTest { folder, access, .. }) in verified {
        let payloads = CallPayloads::open(folder, &verification, access)?;
        let mut pass = pass.finish()?;
        survey.extend(pass.calls.take().unwrap_or_default());
        chain.push(ChainedLog { folder: LogFolder::from(folder), verification, payloads, pass });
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
