//! Remembers where reading this node's audit log has failed, so that `status` reports it.

use std::error::Error;
use std::path::Path;

use parking_lot::Mutex;

use tollbook_api::Diagnosis;
use tollbook_audit::dir::{self, Records, RecordsError};
use tollbook_evidence::calls::CallsError;

/// The first record that a reader could not read.
#[derive(Debug, Default)]
pub struct SuspectedDamage(Mutex<Option<u64>>);

impl SuspectedDamage {
    /// Notes an error of any reader. Only a broken or missing frame counts.
    pub fn note(&self, error: &(dyn Error + 'static)) {
        if let Some(record) = damaged_record(error) {
            *self.0.lock() = Some(record);
        }
    }

    /// Reads the frames of the log, the newest segment first, while `has_time` holds. Blocks.
    pub fn search(&self, log: &Path, has_time: &dyn Fn() -> bool) {
        let mut end = u64::MAX;
        for first in dir::segments(log).unwrap_or_default().into_iter().rev() {
            if !has_time() {
                return;
            }
            if let Err(error) = read(log, first, end) {
                return self.note(&error);
            }
            end = first;
        }
    }

    /// Reads the suspected record again, so that the finding ends with a repair. Blocks.
    pub(crate) fn finding(&self, log: &Path) -> Option<Diagnosis> {
        let record = (*self.0.lock())?;
        let Some(error) = read(log, record, record).err().filter(|it| damaged_record(it).is_some())
        else {
            self.0.lock().take_if(|suspected| *suspected == record);
            return None;
        };
        let message = format!(
            "this node's copy of the audit log is damaged: {error}; run `tollbook audit verify` on \
             its data directory, and replace the named file with that of another node or a backup"
        );
        Some(Diagnosis::error("audit_log", message))
    }
}

/// Reads the records from `first` to `last`, or to the end of the log.
fn read(log: &Path, first: u64, last: u64) -> Result<(), RecordsError> {
    let mut records = Records::open(log, first).map_err(RecordsError::Io)?;
    while records.next_borrowed()?.is_some_and(|record| record.index < last) {}
    Ok(())
}

fn damaged_record(error: &(dyn Error + 'static)) -> Option<u64> {
    if let Some(RecordsError::Frame { record, .. } | RecordsError::Order { record }) =
        error.downcast_ref()
    {
        return Some(*record);
    }
    if let Some(CallsError::Damaged { record }) = error.downcast_ref() {
        return Some(*record);
    }
    // An `io::Error` does not name the error that it wraps as its source.
    match error.downcast_ref().and_then(std::io::Error::get_ref) {
        Some(wrapped) => damaged_record(wrapped),
        None => damaged_record(error.source()?),
    }
}
