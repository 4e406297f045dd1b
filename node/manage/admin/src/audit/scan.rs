//! Reads the selected records of this node's audit log: by its summaries where they can help, and
//! otherwise one after the other.

use std::io;

use tollbook_audit::Micros;
use tollbook_audit::dir::Records;
use tollbook_evidence::calls::{CallLog, CallsError, RecordSelection, SelectionSink};

use super::log_search;
use crate::AdminContext;
use crate::web::problem::AdminApiError;
use crate::web::respond::{blocking, unreadable_log};

/// Records between two reports of progress.
const PROGRESS_EVERY: u64 = 16_384;

pub(super) struct RecordScan {
    selection: RecordSelection,
    /// The records that are read in order, and the index at which they end.
    in_order: Option<(Records, u64)>,
    /// The later records.
    summarised: Option<CallLog>,
}

impl RecordScan {
    /// `is_in_order` suits the newest records, which have no summary yet.
    pub(super) async fn open(
        context: &AdminContext,
        selection: RecordSelection,
        is_in_order: bool,
    ) -> Result<Self, AdminApiError> {
        let mut summarised = None;
        if !is_in_order && selection.is_narrow() {
            summarised = Some(log_search::open_local(context).await?);
        }
        // The archive skips the blocks that have none of the wanted kinds.
        let kinds = Some(selection.kinds.clone()).filter(|kinds| !kinds.is_empty());
        let log = context.audit_log.whole_log_for(kinds);
        let local = summarised.as_ref().map_or(u64::MAX, CallLog::first_record);
        let end = selection.indexes.end.min(local);
        let from = selection.indexes.start;
        let since = selection.times.start;
        if from >= end {
            return Ok(Self { selection, in_order: None, summarised });
        }
        let records = blocking(move || {
            if from == 0 && since > 0 {
                Records::since(&log, Micros(since))
            } else {
                Records::open(&log, from)
            }
        });
        let records = records.await?.map_err(|error| unreadable_log(&error))?;
        Ok(Self { selection, in_order: Some((records, end)), summarised })
    }

    /// Reads to the end. For a scan in order, the next call goes on with newer records. Blocks.
    pub(super) fn read(&mut self, sink: SelectionSink<'_>) -> Result<(), CallsError> {
        let failed = |error| CallsError::Output(io::Error::other(error));
        if let Some((records, end)) = &mut self.in_order {
            while let Some(record) = records.next_borrowed().map_err(failed)?
                && record.index < *end
            {
                sink(record.index, Some(record.bytes)).map_err(CallsError::Output)?;
                if record.index.is_multiple_of(PROGRESS_EVERY) {
                    sink(record.index, None).map_err(CallsError::Output)?;
                }
            }
        }
        self.summarised.as_mut().map_or(Ok(()), |log| self.selection.find(log, sink))
    }
}
