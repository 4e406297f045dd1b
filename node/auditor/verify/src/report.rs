//! `report` and `export`: the auditor's report, with the result of a recheck.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};

use tollbook_audit::dir::{LogFolder, VerifyOptions};
use tollbook_audit::report::{Report, Strictness};
use tollbook_audit::verdict::Verdict;
use tollbook_evidence::package::Identities;
use tollbook_evidence::recheck::{RecheckError, RecheckEvent, RecheckSurvey, summary};
use tollbook_report::{Evidence, EvidenceQuery, Format, RecheckSummary, StagedExport};

use crate::evidence::{failure_of, identities};
use crate::failure::{CommandFailure, Exit};
use crate::folder::LogChoiceArgs;
use crate::out::{self, note, warn};
use crate::progress;
use crate::trust::TrustArgs;

#[derive(Args, Debug)]
pub struct AuditReportArgs {
    /// Data directory, backup, export or downloaded archive
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    of: EvidenceFilterArgs,
    /// List only the calls with this answer: `ran`, `did_not_run` or `may_have_run`
    #[arg(long)]
    execution: Option<String>,
    /// Report format
    #[arg(long, value_enum, default_value = "text", value_name = "FORMAT")]
    format: EvidenceFormat,
    /// File with the age key that decrypts an export's payloads, for the report's recheck
    #[arg(short, long, value_name = "AGE_KEY_FILE")]
    identity: Option<PathBuf>,
    /// Leave the recheck of the calls out of the report, and out of its exit code
    #[arg(long, conflicts_with = "identity")]
    no_recheck: bool,
}

#[derive(Args, Debug)]
pub struct EvidenceFilterArgs {
    /// Only this grant, by name or ID
    #[arg(long, value_name = "GRANT")]
    pub grant: Option<String>,
    /// Only the grants of this user, by ID or by a present or former name
    #[arg(long, value_name = "USER")]
    pub user: Option<String>,
    /// Start of the period, such as `30d`, `2026-04-01` or `2026-04-01T12:00:00+02:00`
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// End of the period; a date includes the whole day
    #[arg(long, value_name = "TIME")]
    pub until: Option<String>,
    #[command(flatten)]
    pub trust: TrustArgs,
    /// Signed checkpoint that you saved earlier; the audit log must extend it
    #[arg(long, value_name = "CHECKPOINT")]
    pub known: Option<PathBuf>,
    #[command(flatten)]
    pub log: LogChoiceArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum EvidenceFormat {
    Csv,
    Html,
    Json,
    Text,
}

impl EvidenceFilterArgs {
    pub fn read(&self) -> Result<(EvidenceQuery, VerifyOptions), CommandFailure> {
        let texts = [&self.grant, &self.since, &self.until].map(Option::as_deref);
        let [grant, since, until] = texts;
        let wanted = EvidenceQuery::new(grant, since, until);
        let wanted = wanted.map_err(|error| CommandFailure::of_log(Exit::Usage, error))?;
        let options = VerifyOptions { known: self.known.clone(), ..self.trust.options() };
        Ok((wanted.of_user(self.user.as_deref()), options))
    }
}

/// Rejects an export that would hand over more than its period, unless `--whole-log` accepts that.
pub fn check_export_period(wanted: &EvidenceQuery, whole_log: bool) -> Result<(), CommandFailure> {
    let has_period = wanted.from.is_some() || wanted.until.is_some();
    if has_period && !wanted.is_filtered() && !whole_log {
        return Err(CommandFailure::usage(
            "this export would also hold the records outside the period, because a log is verified \
             as a whole; pass `--whole-log` to hand them over, or limit the export with `--grant` \
             or `--user`",
        ));
    }
    Ok(())
}

/// Verifies and rechecks the log, and prints its report.
pub fn run(args: &AuditReportArgs) -> Result<Exit, CommandFailure> {
    let (wanted, options) = args.of.read()?;
    let wanted = wanted.of_execution(args.execution.as_deref());
    let wanted = &wanted.map_err(|error| CommandFailure::of_log(Exit::Usage, error))?;
    let options = &options;
    let format = match args.format {
        EvidenceFormat::Csv => Format::Csv,
        EvidenceFormat::Html => Format::Html,
        EvidenceFormat::Json => Format::Json,
        EvidenceFormat::Text => Format::Text,
    };
    let log = args.of.log.open(&args.dir)?;
    let identities = identities(args.identity.as_deref())?;
    let folder = LogFolder::from(log.path());
    let mut failed_recheck = None;
    let evidence = if args.no_recheck {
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
    out::verdict(&verdict, print(&evidence, format))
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
