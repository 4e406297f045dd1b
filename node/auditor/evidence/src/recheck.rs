//! Checks offline that the gateway enforced its policies: evaluates each allowed call again, and
//! recomputes quotas, label counters, known values, marks and approvals from the records.
//!
//! It shares the policy evaluator with the gateway, but none of the code that admits calls. Where
//! records are missing, every counter is a lower bound. So a violation is always real, and a call
//! that may have been one is counted as not checked.

mod approvals;
mod auditor_coverage;
mod auditor_ledger;
mod auditor_policy;
mod call_survey;
pub(crate) mod chain;
mod check_decisions;
mod checker;
pub(crate) mod evaluate;
mod gaps;
mod inputs;
mod labels;
mod marks;
pub(crate) mod population;
mod quotas;
mod read_ahead;
pub(crate) mod records;
mod report;
mod sets;
mod sources;
mod stack;
mod survey;

use std::io;
use std::path::Path;
use std::thread::{self, Scope};

use thiserror::Error;

use tollbook_audit::commitment::{REPLY, commit};
use tollbook_audit::dir::{self, LogFolder, VerifyOptions};
use tollbook_audit::read::RecordKind;
use tollbook_audit::report::Report;
use tollbook_audit::unhex;
use tollbook_report::{PaperFinding, RecheckSummary, SignedRecords, WorkingPaper, verify_with};

pub use self::auditor_policy::AuditorPolicy;
pub use self::chain::LogToTest;
use self::chain::{ChainedLog, test_logs};
use self::checker::{CallChecker, PolicyTest};
pub use self::population::Population;
use self::read_ahead::{Items, read_ahead};
use self::records::CheckedOutcome;
pub use self::report::{
    RecheckReport, RecheckResult, RecheckTotals, UncheckedCalls, UncheckedReason, Violation,
    ViolationKind,
};
pub use self::survey::RecheckSurvey;
use crate::calls::{PayloadLine, PayloadSource};
use crate::history::HistoryError;
use crate::package::{Identities, PackageError, PayloadReader};

/// Records between two reports of progress.
const PROGRESS_EVERY: u64 = 1 << 16;

/// A record with its index.
type ReadRecord = io::Result<(u64, Vec<u8>)>;

/// Why a recheck could not run to its end.
#[derive(Debug, Error)]
pub enum RecheckError {
    /// The records cannot be read again, or have changed since they were verified.
    #[error("cannot read the export's records")]
    Records(#[from] io::Error),
    /// The configuration cannot be reconstructed.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The payloads cannot be decrypted.
    #[error(transparent)]
    Payloads(#[from] PackageError),
    /// The auditor has chosen a server that no record names.
    #[error("the log has no server `{name}`; it has: {known}")]
    Server { name: String, known: String },
    /// The auditor has given logs that no restore connects.
    #[error(
        "the log `{later}` does not continue `{earlier}`; give every log of one chain once, or \
         choose one log of an archive with `--log-id`"
    )]
    NoChain { earlier: String, later: String },
}

/// An event that a running recheck reports to its caller.
#[derive(Debug)]
pub enum RecheckEvent<'a> {
    /// A call should not have passed. One call can have several violations.
    Violation(&'a Violation),
    /// An auditor's own test has found this.
    Finding(&'a PaperFinding),
    /// The percentage of records checked so far.
    Progress(u64),
}

/// Receives the events of a running recheck.
pub type TellEvent<'a> = &'a mut dyn FnMut(RecheckEvent<'_>);

/// Verifies an export or a log, and then checks its allowed calls. Without `identities`, only calls
/// whose decision does not depend on an argument's value can be checked.
pub fn recheck(
    export: &Path,
    options: &VerifyOptions,
    identities: Option<&Identities>,
    tell: &mut dyn FnMut(RecheckEvent<'_>),
) -> Result<RecheckReport, RecheckError> {
    verify_and_check(&export.into(), options, PayloadAccess::Export(identities), tell)
}

/// Like [`recheck`], for a backup whose payloads `source` decrypts.
pub fn recheck_backup(
    backup: &Path,
    options: &VerifyOptions,
    source: &mut (dyn PayloadSource + Send),
    tell: &mut dyn FnMut(RecheckEvent<'_>),
) -> Result<RecheckReport, RecheckError> {
    verify_and_check(&backup.into(), options, PayloadAccess::Backup(source), tell)
}

fn verify_and_check(
    folder: &LogFolder,
    options: &VerifyOptions,
    access: PayloadAccess<'_>,
    tell: TellEvent<'_>,
) -> Result<RecheckReport, RecheckError> {
    let mut survey = RecheckSurvey::default();
    let (verification, _) = verify_with(folder, options, &mut survey);
    let payloads = CallPayloads::open(folder, &verification, access)?;
    check(folder, verification, survey, payloads, options.threads(), tell)
}

/// How the payloads of a log can be read.
pub enum PayloadAccess<'s> {
    Export(Option<&'s Identities>),
    Backup(&'s mut (dyn PayloadSource + Send)),
}

impl std::fmt::Debug for PayloadAccess<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PayloadAccess").finish_non_exhaustive()
    }
}

/// Verifies a chain of logs, and then tests the calls that ran against an auditor's policy.
pub fn recheck_against<'a>(
    logs: Vec<LogToTest<'_>>,
    rules: &'a AuditorPolicy,
    population: &'a Population,
    tell: TellEvent<'a>,
) -> Result<WorkingPaper, RecheckError> {
    test_logs("test of a policy", logs, population, tell, |draft, chain| {
        let mut test = PolicyTest::new(rules, draft);
        let mut violating = 0;
        for ChainedLog { folder, verification, mut payloads, pass } in chain {
            let RecheckSurvey { history, resumed, sets, losses, .. } = pass;
            let partial = verification.partial.as_ref();
            let mut checker = CallChecker::new(&history, resumed, sets, losses, partial);
            let mut records = SignedRecords::open(&folder, &verification)?;
            while let Some((index, record)) = records.next_borrowed()? {
                checker.record(index, record, payloads.of(index, record)?, Some(&mut test))?;
                test.draft().advance();
            }
            violating += checker.finish().violating;
        }
        let mut paper = test.finish();
        if violating > 0 {
            let text =
                format!("calls that broke the gateway's own policies: {violating}; see `recheck`");
            paper.basis.push(("warning", text));
        }
        Ok(paper)
    })
}

/// Rechecks a log for its report. `survey` has shared its verification. `None` if that failed.
pub fn summary(
    export: &LogFolder,
    verification: &Report,
    survey: RecheckSurvey,
    identities: Option<&Identities>,
    threads: usize,
    tell: TellEvent<'_>,
) -> Result<Option<RecheckSummary>, RecheckError> {
    let payloads = CallPayloads::of_export(export, verification, identities)?;
    let report = check(export, verification.clone(), survey, payloads, threads, tell)?;
    Ok(report.totals.as_ref().map(|totals| RecheckSummary {
        confirmed: totals.confirmed,
        left_to_prompt: totals.left_to_prompt,
        violated: totals.violating,
        not_checkable: totals.unchecked,
        excluded: totals.excluded,
        result: report.word().to_owned(),
        verdict: report.assess(),
    }))
}

/// Where the arguments of calls come from.
pub(crate) enum CallPayloads<'s> {
    Backup(&'s mut (dyn PayloadSource + Send)),
    Export(Box<PayloadReader>),
    Missing,
}

impl<'s> CallPayloads<'s> {
    pub(crate) fn open(
        export: &Path,
        verification: &Report,
        access: PayloadAccess<'s>,
    ) -> Result<Self, PackageError> {
        match access {
            PayloadAccess::Export(identities) => Self::of_export(export, verification, identities),
            PayloadAccess::Backup(source) => Ok(Self::Backup(source)),
        }
    }

    /// The server's response, if the payload is the one that the signed outcome commits to.
    pub(crate) fn result_of(
        &mut self,
        index: u64,
        record: &[u8],
        outcome: &CheckedOutcome<'_>,
    ) -> Result<Option<String>, PackageError> {
        let line = match self {
            Self::Backup(source) if outcome.payload.stored.is_some() => source.read(index, record),
            Self::Export(reader) if outcome.payload.stored.is_some() => reader.result_of(index)?,
            Self::Backup(_) | Self::Export(_) | Self::Missing => None,
        };
        Ok(line.filter(|line| line.path == REPLY).and_then(|line| {
            let signed = unhex(outcome.result_commitment.as_deref()?)?;
            let opening = unhex(line.opening.as_deref()?)?;
            line.value.filter(|value| commit(&opening, value.as_bytes()) == signed)
        }))
    }

    /// A failed verification is the more important result, so the file is then not opened.
    fn of_export(
        export: &Path,
        verification: &Report,
        identities: Option<&Identities>,
    ) -> Result<Self, PackageError> {
        let identities = if verification.is_sound() { identities } else { None };
        let reader = identities.map(|identities| PayloadReader::open(export, identities));
        let reader = reader.transpose()?.flatten();
        Ok(reader.map_or(Self::Missing, |reader| Self::Export(Box::new(reader))))
    }

    /// The arguments of a record, if it is an intent. Call this with ascending indices.
    pub(crate) fn of(
        &mut self,
        index: u64,
        record: &[u8],
    ) -> Result<Option<PayloadLine>, PackageError> {
        match self {
            _ if !RecordKind::Intent.is_of(record) => Ok(None),
            Self::Backup(source) => Ok(source.read_with_claims(index, record)),
            Self::Export(reader) => reader.arguments_of(index),
            Self::Missing => Ok(None),
        }
    }
}

/// Calls are checked in order, on this thread. Up to two further `threads` read and decrypt ahead.
fn check(
    export: &LogFolder,
    verification: Report,
    survey: RecheckSurvey,
    mut payloads: CallPayloads<'_>,
    threads: usize,
    tell: TellEvent<'_>,
) -> Result<RecheckReport, RecheckError> {
    if !verification.is_sound() {
        return Ok(RecheckReport { verification, totals: None, excludes_locks: false });
    }
    let RecheckSurvey { history, resumed, sets, losses, records, unsigned, .. } =
        survey.finish()?;
    let partial = verification.partial.as_ref();
    let mut checker = CallChecker::new(&history, resumed, sets, losses, partial);
    thread::scope(|scope| -> Result<(), RecheckError> {
        let signed = signed_records((threads > 2).then_some(scope), export, &verification)?;
        let with_payloads = signed.map(|record| -> Result<_, RecheckError> {
            let (index, record) = record?;
            Ok((index, payloads.of(index, &record)?, record))
        });
        let read = read_ahead((threads > 1).then_some(scope), with_payloads, |item| {
            item.as_ref().map_or(0, |(_, payload, record)| {
                let value = payload.as_ref().and_then(|line| line.value.as_ref());
                record.len() + value.map_or(0, String::len)
            })
        });
        for (done, item) in (0..).zip(read) {
            let (index, payload, record) = item?;
            for violation in checker.record(index, &record, payload, None)? {
                tell(RecheckEvent::Violation(&violation));
            }
            progress(done, records, tell);
        }
        Ok(())
    })?;
    let mut totals = checker.finish();
    if matches!(payloads, CallPayloads::Export(_))
        && let Some(calls) = totals.reasons.remove(&UncheckedReason::NotExported)
    {
        totals.reasons.insert(UncheckedReason::OutsidePeriod, calls);
    }
    totals.add_unsigned(unsigned, dir::is_data_directory(export));
    let totals = Some(totals);
    Ok(RecheckReport { verification, totals, excludes_locks: false })
}

fn progress(done: u64, records: u64, tell: &mut dyn FnMut(RecheckEvent<'_>)) {
    if done > 0 && done.is_multiple_of(PROGRESS_EVERY) {
        tell(RecheckEvent::Progress(done * 100 / records));
    }
}

fn signed_records<'s>(
    scope: Option<&'s Scope<'s, '_>>,
    export: &LogFolder,
    verification: &Report,
) -> io::Result<Items<'s, ReadRecord>> {
    let records = SignedRecords::open(export, verification)?;
    Ok(read_ahead(scope, records, |item| item.as_ref().map_or(0, |(_, record)| record.len())))
}
