//! Checks offline that the gateway enforced its policies: evaluates each allowed call again, and
//! recomputes quotas, label counters, known values, marks and approvals from the records.
//!
//! It shares the policy evaluator with the gateway, but none of the code that admits calls. Where
//! records are missing, every counter is a lower bound. So a violation is always real, and a call
//! that may have been one is counted as not checked.

mod approvals;
mod checker;
mod evaluate;
mod inputs;
mod labels;
mod marks;
mod quotas;
mod read_ahead;
mod records;
mod report;
mod sets;
mod sources;
mod stack;
mod verdicts;

use std::io;
use std::path::Path;
use std::thread::{self, Scope};

use thiserror::Error;

use tollbook_audit::dir::{self, LogFolder, VerifyOptions};
use tollbook_audit::read::RecordKind;
use tollbook_audit::report::{Report, Strictness};
use tollbook_report::{RecheckSummary, SignedRecords};

use self::checker::CallChecker;
use self::quotas::ResumedCalls;
use self::read_ahead::{Items, read_ahead};
pub use self::report::{
    RecheckReport, RecheckResult, RecheckTotals, UncheckedCalls, UncheckedReason, Violation,
    ViolationKind,
};
use self::sets::SetSurvey;
use crate::calls::{PayloadLine, PayloadSource};
use crate::history::{History, HistoryError};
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
}

/// An event that a running recheck reports to its caller.
#[derive(Debug)]
pub enum RecheckEvent<'a> {
    /// A call should not have passed. One call can have several violations.
    Violation(&'a Violation),
    /// The percentage of records checked so far.
    Progress(u64),
}

/// Verifies an export or a log, and then checks its allowed calls. Without `identities`, only calls
/// whose decision does not depend on an argument's value can be checked.
pub fn recheck(
    export: &Path,
    options: &VerifyOptions,
    identities: Option<&Identities>,
    tell: &mut dyn FnMut(RecheckEvent<'_>),
) -> Result<RecheckReport, RecheckError> {
    let verification = dir::verify(export, options);
    let payloads = CallPayloads::of_export(export, &verification, identities)?;
    check(&export.into(), verification, (payloads, options.threads()), tell)
}

/// Like [`recheck`], for a backup whose payloads `source` decrypts.
pub fn recheck_backup(
    backup: &Path,
    options: &VerifyOptions,
    source: &mut (dyn PayloadSource + Send),
    tell: &mut dyn FnMut(RecheckEvent<'_>),
) -> Result<RecheckReport, RecheckError> {
    let verification = dir::verify(backup, options);
    check(&backup.into(), verification, (CallPayloads::Backup(source), options.threads()), tell)
}

/// Rechecks a log that has been verified, for its report. `None` if the verification failed.
pub fn summary(
    export: impl Into<LogFolder>,
    verification: &Report,
    identities: Option<&Identities>,
) -> Result<Option<RecheckSummary>, RecheckError> {
    let export = &export.into();
    let payloads = CallPayloads::of_export(export, verification, identities)?;
    let report = check(export, verification.clone(), (payloads, 1), &mut |_| {})?;
    Ok(report.totals.as_ref().map(|totals| RecheckSummary {
        confirmed: totals.confirmed,
        left_to_prompt: totals.left_to_prompt,
        violated: totals.violating,
        not_checkable: totals.unchecked,
        result: report.word().to_owned(),
    }))
}

/// Where the arguments of calls come from.
enum CallPayloads<'s> {
    Backup(&'s mut (dyn PayloadSource + Send)),
    Export(Box<PayloadReader>),
    Missing,
}

impl CallPayloads<'_> {
    /// A failed verification is the more important result, so the file is then not opened.
    fn of_export(
        export: &Path,
        verification: &Report,
        identities: Option<&Identities>,
    ) -> Result<Self, PackageError> {
        let identities = identities.filter(|_| verification.exit_code(Strictness::Lenient) == 0);
        let reader = identities.map(|identities| PayloadReader::open(export, identities));
        let reader = reader.transpose()?.flatten();
        Ok(reader.map_or(Self::Missing, |reader| Self::Export(Box::new(reader))))
    }

    /// The arguments of a record, if it is an intent. Call this with ascending indices.
    fn of(&mut self, index: u64, record: &[u8]) -> Result<Option<PayloadLine>, PackageError> {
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
    (mut payloads, threads): (CallPayloads<'_>, usize),
    tell: &mut dyn FnMut(RecheckEvent<'_>),
) -> Result<RecheckReport, RecheckError> {
    if verification.exit_code(Strictness::Lenient) != 0 {
        let totals = None;
        return Ok(RecheckReport { verification, totals });
    }
    let mut sets = SetSurvey::new(&verification);
    let (history, resumed, records, intents) = thread::scope(|scope| {
        let records = signed_records((threads > 1).then_some(scope), export, &verification)?;
        first_pass(records, &verification, &mut sets)
    })?;
    let mut checker = CallChecker::new(&history, resumed, sets, verification.partial.as_ref());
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
            for violation in checker.record(index, &record, payload)? {
                tell(RecheckEvent::Violation(&violation));
            }
            if done > 0 && done % PROGRESS_EVERY == 0 {
                tell(RecheckEvent::Progress(done * 100 / records));
            }
        }
        Ok(())
    })?;
    let mut totals = checker.finish();
    if matches!(payloads, CallPayloads::Export(_))
        && let Some(calls) = totals.reasons.remove(&UncheckedReason::NotExported)
    {
        totals.reasons.insert(UncheckedReason::OutsidePeriod, calls);
    }
    let of_intents = |(kind, count)| (kind == RecordKind::Intent).then_some(count);
    let all = verification.kinds.iter().find_map(of_intents);
    totals.add_unsigned(all.unwrap_or_default().saturating_sub(intents));
    let totals = Some(totals);
    Ok(RecheckReport { verification, totals })
}

fn signed_records<'s>(
    scope: Option<&'s Scope<'s, '_>>,
    export: &LogFolder,
    verification: &Report,
) -> io::Result<Items<'s, ReadRecord>> {
    let records = SignedRecords::open(export, verification)?;
    Ok(read_ahead(scope, records, |item| item.as_ref().map_or(0, |(_, record)| record.len())))
}

/// Collects the data from later records that a call's check needs: the baseline after a prune, and
/// whether the call is resumed. Also counts the signed records, and the intents among them.
fn first_pass(
    signed: impl Iterator<Item = ReadRecord>,
    verification: &Report,
    sets: &mut SetSurvey,
) -> Result<(History, ResumedCalls, u64, u64), RecheckError> {
    let mut history = match verification.partial {
        Some(_) => History::of_partial_export(),
        None => History::default(),
    };
    let (mut resumed, mut records, mut intents) = (ResumedCalls::default(), 0, 0);
    for record in signed {
        let (index, record) = record?;
        history.add(index, &record)?;
        sets.note(index, &record)?;
        records += 1;
        if RecordKind::Intent.is_of(&record) {
            intents += 1;
            resumed.note(&record);
        }
    }
    Ok((history, resumed, records, intents))
}
