//! `report` and `export`: the auditor's report, with the result of a recheck.

use std::path::Path;

use tollbook_audit::dir::VerifyOptions;
use tollbook_evidence::recheck::{RecheckError, summary};
use tollbook_report::{Evidence, EvidenceQuery, RecheckSummary, StagedExport};

use crate::evidence::identities;
use crate::failure::{CommandFailure, Exit};
use crate::folder::OpenedLog;
use crate::out::warn;

/// Verifies and rechecks the log. `identity` is the file with the key for an export's payloads.
pub fn prepare(
    log: &OpenedLog,
    wanted: &EvidenceQuery,
    options: &VerifyOptions,
    identity: Option<&Path>,
) -> Result<Evidence, CommandFailure> {
    let identities = identities(identity)?;
    let mut evidence = tollbook_report::report(log.path(), wanted, options);
    evidence.recheck = match summary(log.path(), evidence.verification(), identities.as_ref()) {
        Err(RecheckError::Payloads(error)) => {
            return Err(CommandFailure::of_log(Exit::Inconclusive, error));
        }
        checked => announce(checked),
    };
    Ok(evidence)
}

/// Rechecks the records of an export for its report. Only the recipient can decrypt its payloads.
pub fn add_recheck(export: &mut StagedExport) {
    let checked = summary(export.dir(), export.verification(), None);
    export.set_recheck(announce(checked));
}

/// Warns of a violation or a failed recheck, because the exit code is that of the verification.
fn announce(checked: Result<Option<RecheckSummary>, RecheckError>) -> Option<RecheckSummary> {
    match &checked {
        Ok(Some(found)) if found.violated > 0 => {
            warn("the recheck found calls that should not have passed; `recheck` lists them");
        }
        Ok(_) => {}
        Err(error) => warn(&format!("the decisions were not rechecked: {error}")),
    }
    checked.ok().flatten()
}
