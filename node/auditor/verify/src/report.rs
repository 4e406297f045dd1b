//! `report` and `export`: the auditor's report, with the result of a recheck.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use tollbook_audit::dir::{LogFolder, VerifyOptions};
use tollbook_audit::report::{Report, Strictness};
use tollbook_audit::verdict::Verdict;
use tollbook_evidence::package::Identities;
use tollbook_evidence::recheck::{RecheckError, RecheckEvent, RecheckSurvey, summary};
use tollbook_report::{Evidence, EvidenceQuery, Format, RecheckSummary, StagedExport};

use crate::evidence::{failure_of, identities};
use crate::failure::{CommandFailure, Exit};
use crate::folder::OpenedLog;
use crate::out::{self, note, warn};
use crate::progress;

/// What a report has, and how it is printed.
#[derive(Debug)]
pub struct ReportChoices {
    pub wanted: EvidenceQuery,
    pub options: VerifyOptions,
    pub format: Format,
    /// The file with the key for an export's payloads.
    pub identity: Option<PathBuf>,
    pub skips_recheck: bool,
}

/// Verifies and rechecks the log, and prints its report.
pub fn run(log: &OpenedLog, choices: &ReportChoices) -> Result<Exit, CommandFailure> {
    let ReportChoices { wanted, options, .. } = choices;
    let identities = identities(choices.identity.as_deref())?;
    let folder = LogFolder::from(log.path());
    let mut failed_recheck = None;
    let evidence = if choices.skips_recheck {
        tollbook_report::report(&folder, wanted, options)
    } else {
        let mut survey = RecheckSurvey::default();
        let mut evidence = tollbook_report::report_with(&folder, wanted, options, &mut survey);
        let verification = evidence.verification();
        match recheck(log.path(), verification, survey, identities.as_ref(), options) {
            Ok(summary) => evidence.recheck = summary,
            Err(error @ RecheckError::Payloads(_)) => return Err(failure_of(error)),
            Err(error) => failed_recheck = Some(error),
        }
        evidence
    };
    if let Some(error) = evidence.ambiguity() {
        return Err(CommandFailure::of_log(Exit::Usage, error.clone()));
    }
    evidence.note().inspect(|text| note(text));
    let mut verdict = evidence.assess();
    if let Some(error) = failed_recheck {
        verdict.unchecked("the decisions", format!("{error}; or report with `--no-recheck`"));
    }
    out::verdict(&verdict, print(&evidence, choices.format))
}

pub(crate) fn print(evidence: &Evidence, format: Format) -> Result<(), CommandFailure> {
    if io::stdout().is_terminal() {
        progress::clear();
    } else {
        progress::step("writing the report");
    }
    let written = evidence.write(format, &mut io::stdout().lock());
    progress::clear();
    written.map_err(|error| {
        let is_closed = error.kind() == io::ErrorKind::BrokenPipe;
        if is_closed { CommandFailure::Closed } else { CommandFailure::Stdout(error) }
    })
}

fn recheck(
    dir: &Path,
    verification: &Report,
    survey: RecheckSurvey,
    identities: Option<&Identities>,
    options: &VerifyOptions,
) -> Result<Option<RecheckSummary>, RecheckError> {
    summary(&dir.into(), verification, survey, identities, options.threads(), &mut |event| {
        if let RecheckEvent::Progress(percent) = event {
            progress::part("checking calls", percent, 100);
        }
    })
}

/// Rechecks the records of an export for its report, and returns the verdict of the export. Only
/// the recipient can decrypt the payloads, so a call that needs them is not the export's job.
pub fn add_recheck(
    export: &mut StagedExport,
    survey: RecheckSurvey,
    options: &VerifyOptions,
) -> Verdict {
    let mut verdict = export.verification().assess(Strictness::Lenient);
    match recheck(export.dir(), export.verification(), survey, None, options) {
        Ok(summary) => {
            verdict.failed_times(
                summary.as_ref().map_or(0, |summary| summary.violated),
                "calls that should not have passed",
                "the export is complete, but has calls that should not have passed; `recheck` \
                 lists them",
            );
            export.set_recheck(summary);
        }
        Err(error) => warn(&format!("the decisions were not rechecked: {error}")),
    }
    progress::step("writing the report");
    verdict
}

/// Prints the verification of an export, after the export's own result if that is worse.
pub fn print_export(evidence: &Evidence, verdict: &Verdict) -> Result<(), CommandFailure> {
    let report = evidence.verification();
    let conclusion = verdict.conclusion();
    if conclusion > report.assess(Strictness::Lenient).conclusion() {
        let parts = Vec::from_iter(verdict.parts(conclusion)).join("; ");
        out::line(&format!("{}: {parts}", conclusion.name()))?;
    }
    out::text(&report.to_string())
}
