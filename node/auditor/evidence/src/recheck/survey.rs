//! The first pass of a recheck, which shares that of the verifier. It collects what the check of a
//! call needs from later records: the baseline after a prune, resumed calls, and erasures.

use std::collections::{HashMap, HashSet};

use tollbook_audit::Micros;
use tollbook_audit::dir::{LogOutline, LogRecord, RecordVisitor};
use tollbook_audit::payload::RecordedRetention;
use tollbook_audit::read::fields::Fields;
use tollbook_audit::read::{RecordKind, RecordView};

use super::call_survey::CallSurvey;
use super::quotas::ResumedCalls;
use super::records::CheckedIntent;
use super::report::UncheckedReason;
use super::sets::SetSurvey;
use crate::history::{History, HistoryError};

const DAY_US: u64 = 86_400_000_000;

/// Give it to the verification of a log, and then to [`summary`](super::summary).
#[derive(Debug, Default)]
pub struct RecheckSurvey {
    pub(crate) history: History,
    pub(super) resumed: ResumedCalls,
    pub(super) sets: SetSurvey,
    pub(super) losses: RecordedLosses,
    /// Only an auditor's own test needs it.
    pub(super) calls: Option<CallSurvey>,
    /// The number of signed records.
    pub(crate) records: u64,
    /// The number of intents that no checkpoint signs.
    pub(crate) unsigned: u64,
    signed: u64,
    failure: Option<HistoryError>,
}

impl RecheckSurvey {
    pub(super) fn with_calls() -> Self {
        Self { calls: Some(CallSurvey::default()), ..Self::default() }
    }

    /// Fails if a signed record could not be used.
    pub(super) fn finish(mut self) -> Result<Self, HistoryError> {
        self.failure.take().map_or(Ok(self), Err)
    }

    fn note(&mut self, record: LogRecord<'_>, view: &RecordView<'_>) -> Result<(), HistoryError> {
        self.records += 1;
        if let Some(calls) = &mut self.calls {
            calls.note(record.index, view)?;
        }
        if view.kind == RecordKind::Outcome {
            self.history.reaches(view.t);
            return Ok(());
        }
        self.history.add(record.index, record.bytes)?;
        if view.kind == RecordKind::Intent {
            self.resumed.note(view.text);
            return Ok(());
        }
        self.losses.note(view);
        self.sets.note(record.index, record.bytes)
    }
}

impl RecordVisitor for RecheckSurvey {
    fn begin(&mut self, outline: LogOutline) {
        *self = Self {
            sets: SetSurvey::new(outline),
            calls: self.calls.as_ref().map(|_| CallSurvey::default()),
            signed: outline.signed,
            ..Self::default()
        };
        if outline.is_partial {
            self.history = History::of_partial_export();
        }
    }

    fn visit(&mut self, record: LogRecord<'_>, view: &RecordView<'_>) {
        if record.index >= self.signed {
            self.unsigned += u64::from(view.kind == RecordKind::Intent);
        } else if self.failure.is_none() {
            self.failure = self.note(record, view).err();
        }
    }
}

/// What signed records say about payloads that are gone. An export's own word is not enough.
#[derive(Debug, Default)]
pub(super) struct RecordedLosses {
    /// By grant: the days whose key was erased.
    erased: HashMap<String, HashSet<u64>>,
    retention: RecordedRetention,
}

impl RecordedLosses {
    fn note(&mut self, view: &RecordView<'_>) {
        self.retention.note(view.text.as_bytes());
        if view.kind == RecordKind::Erase
            && let Some((grant, start)) = view.grant.zip(Fields::of(view.text).integer("day"))
        {
            self.erased.entry(grant.decode().into_owned()).or_default().insert(start / DAY_US);
        }
    }

    /// Whether the records explain why this part of a call's check is impossible.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no record explains another reason")]
    pub(super) fn explains(&self, reason: UncheckedReason, intent: &CheckedIntent<'_>) -> bool {
        let days = self.erased.get(&*intent.grant);
        let is_erased = intent.payload.missing.as_deref() == Some("no_key")
            || days.is_some_and(|days| days.contains(&(intent.t / DAY_US)));
        match reason {
            UncheckedReason::Omitted => true,
            UncheckedReason::Expired => self.retention.has_ended(Micros(intent.t)),
            UncheckedReason::Erased
            | UncheckedReason::ClaimsErased
            | UncheckedReason::ApprovedArguments
            | UncheckedReason::SetKey
            | UncheckedReason::MarkKey => is_erased,
            _ => false,
        }
    }
}
