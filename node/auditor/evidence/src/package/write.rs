//! Encrypts a node's payloads into an export. Each line is compared with the exported records, so
//! the file gets the payloads of exactly those calls, whatever the node sends.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Write;

use age::stream::StreamWriter;

use tollbook_audit::commitment::REPLY;
use tollbook_audit::read::{RecordKind, RecordView};
use tollbook_audit::report::CheckpointCoverage;
use tollbook_report::{SignedRecords, StagedExport};

use super::{PackageError, Recipients, commitment, opens};
use crate::calls::{CallFilter, NOT_CAPTURED, PayloadLine};

/// Counts of the payloads in an export's payload file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PayloadTotals {
    /// Payloads with their value.
    pub included: u64,
    /// Payloads without a value, by reason.
    pub unavailable: BTreeMap<String, u64>,
}

impl PayloadTotals {
    /// The payloads that should exist, and could not be read.
    #[must_use]
    pub fn lost(&self) -> u64 {
        let never_or_no_longer = ["erased", "expired", "too_large", "over_budget", "no_key"];
        let lost =
            self.unavailable.iter().filter(|(why, _)| !never_or_no_longer.contains(&&***why));
        lost.map(|(_, count)| count).sum()
    }
}

/// Takes the lines of `POST /api/v1/audit/payloads`, and encrypts them.
pub struct PayloadSink<'w> {
    out: StreamWriter<&'w mut dyn Write>,
    filter: CallFilter,
    records: SignedRecords,
    /// The index of the last record that was read.
    read_to: u64,
    /// The call of the last line with arguments.
    call: String,
    /// By the index of their outcome, which has not been read yet.
    results: BTreeMap<u64, PendingResult>,
    totals: PayloadTotals,
}

struct PendingResult {
    call: String,
    /// `None` if the line has no value.
    committed: Option<[u8; 32]>,
}

impl PendingResult {
    fn is_of(&self, record: &RecordView<'_>) -> bool {
        let signed = record.payload_commitment().map(|(_, signed)| signed);
        record.kind == RecordKind::Outcome
            && record.call.is_some_and(|call| call == *self.call)
            && self.committed.is_none_or(|committed| signed == Some(committed))
    }
}

/// Adds the encrypted payloads to an export. `fetch` asks a node for the calls of
/// [`PayloadSink::filter`], and passes each line of the response to [`PayloadSink::line`].
pub fn attach_payloads<E: From<PackageError>>(
    export: &mut StagedExport,
    recipients: &Recipients,
    fetch: impl FnOnce(&mut PayloadSink<'_>) -> Result<(), E>,
) -> Result<PayloadTotals, E> {
    let filter = filter_of(export)?;
    let records = SignedRecords::open(export.dir(), export.verification());
    let records = records.map_err(PackageError::Write)?;
    let encryptor = recipients.encryptor()?;
    let filled = export.add_payloads(|file| {
        let mut sink = PayloadSink {
            out: encryptor.wrap_output(file).map_err(PackageError::Write)?,
            filter,
            records,
            read_to: 0,
            call: String::new(),
            results: BTreeMap::new(),
            totals: PayloadTotals::default(),
        };
        fetch(&mut sink)?;
        Ok(sink.finish()?)
    });
    filled.map_err(PackageError::Export)?
}

/// A filter that selects the exported calls of the period.
fn filter_of(export: &StagedExport) -> Result<CallFilter, PackageError> {
    let report = export.verification();
    let query = export.query();
    let (CheckpointCoverage::To { size, .. }, None) = (report.covered, &report.finding) else {
        return Err(PackageError::NotVerified);
    };
    let selection = report.partial.as_ref().map(|partial| &partial.selection);
    Ok(CallFilter {
        grants: selection.iter().flat_map(|it| &it.grants).cloned().collect(),
        since: query.from.map(|time| time.0),
        until: query.until.map(|time| time.0),
        from_index: Some(report.first_record),
        until_index: Some(size),
        ..CallFilter::default()
    })
}

impl PayloadSink<'_> {
    /// The calls whose payloads belong in the export.
    #[must_use]
    pub const fn filter(&self) -> &CallFilter {
        &self.filter
    }

    /// Checks and encrypts one line, which has no line end.
    pub fn line(&mut self, text: &[u8]) -> Result<(), PackageError> {
        let index = self.read_to;
        let line: PayloadLine =
            serde_json::from_slice(text).map_err(|_| PackageError::Mismatch { index })?;
        let mismatch = PackageError::Mismatch { index: line.index };
        if line.value.is_some() == line.missing.is_some() {
            return Err(mismatch);
        }
        if line.path == REPLY {
            // The call ended after the checkpoint, so the export has no outcome for it.
            if Some(line.index) >= self.filter.until_index {
                return Ok(());
            }
            if line.call != self.call && !self.find_intent(&line)? {
                return Err(mismatch);
            }
            let committed = line.value.as_ref().map(|_| commitment(&line));
            let committed = committed.map(|valid| valid.ok_or(mismatch)).transpose()?;
            self.results.insert(line.index, PendingResult { call: line.call.clone(), committed });
        } else if !self.find_intent(&line)? {
            return Err(mismatch);
        }
        match &line.missing {
            Some(why) if why == NOT_CAPTURED => {}
            Some(why) => *self.totals.unavailable.entry(why.clone()).or_default() += 1,
            None => self.totals.included += 1,
        }
        let written = self.out.write_all(text);
        let written = written.and_then(|()| self.out.write_all(b"\n"));
        written.map_err(PackageError::Write)
    }

    /// Advances to the intent of a line's call. Returns whether it exists and matches the line.
    fn find_intent(&mut self, line: &PayloadLine) -> Result<bool, PackageError> {
        while let Some((index, record)) =
            self.records.next_borrowed().map_err(PackageError::Write)?
        {
            self.read_to = index;
            let result = self.results.remove(&index);
            if result.is_none() && !RecordKind::Intent.is_of(record) {
                continue;
            }
            let view = RecordView::parse(record).map_err(|_| PackageError::Mismatch { index })?;
            if result.is_some_and(|result| !result.is_of(&view)) {
                return Err(PackageError::Mismatch { index });
            }
            let is_wanted = view.kind == RecordKind::Intent
                && self.filter.since.is_none_or(|since| since <= view.t.0)
                && self.filter.until.is_none_or(|until| view.t.0 < until);
            if is_wanted && view.call.is_some_and(|call| call == *line.call) {
                self.call.clone_from(&line.call);
                return Ok(if line.path == REPLY {
                    view.payload.is_none()
                } else {
                    index == line.index && (line.value.is_none() || opens(line, &view))
                });
            }
            if is_wanted && view.payload.is_some() {
                return Err(PackageError::Mismatch { index });
            }
        }
        Ok(false)
    }

    fn finish(mut self) -> Result<PayloadTotals, PackageError> {
        // No call has an empty ID, so this checks all remaining records.
        self.find_intent(&PayloadLine::default())?;
        if let Some((index, _)) = self.results.pop_first() {
            return Err(PackageError::Mismatch { index });
        }
        self.out.finish().map_err(PackageError::Write)?;
        Ok(self.totals)
    }
}

impl fmt::Debug for PayloadSink<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PayloadSink").field("totals", &self.totals).finish_non_exhaustive()
    }
}
