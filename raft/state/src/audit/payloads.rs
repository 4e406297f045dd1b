//! The placement of encrypted payloads in their files.

use alloc::vec;

use tollbook_audit::limits::{PAYLOAD_BYTES_MAX, PAYLOAD_FILE_BYTES_MAX, PAYLOAD_FILE_SPAN_US_MAX};
use tollbook_audit::record::{PayloadRef, RecordedPayload};

use super::entry::Entry;
use crate::State;
use crate::audit::table::{AuditLogTables, PayloadFile};
use crate::cluster::genesis::too_large;
use crate::command::Captured;
use crate::effects::{PayloadWrite, Rejection};

impl AuditLogTables {
    /// The payload file that is being filled; none before the first payload.
    #[must_use]
    pub fn payload_file(&self) -> Option<PayloadFile> {
        *self.payload_file
    }
}

impl State {
    /// Assigns a payload its position in a file. The entry's next record must be the one that
    /// refers to the payload.
    pub(crate) fn place_payload(
        &mut self,
        entry: &mut Entry,
        captured: &Captured,
    ) -> RecordedPayload<'static> {
        let ciphertext = match captured {
            Captured::Stored(ciphertext) => ciphertext,
            Captured::Missing(why) => return RecordedPayload::Missing(why.name()),
        };
        let length = u64::try_from(ciphertext.0.len()).expect("a length fits 64 bits");
        let current = self.log.payload_file.filter(|current| {
            current.bytes.saturating_add(length) <= PAYLOAD_FILE_BYTES_MAX
                && entry.t.0.saturating_sub(current.began.0) < PAYLOAD_FILE_SPAN_US_MAX
        });
        let current = current.unwrap_or_else(|| PayloadFile {
            file: self.next_index(entry),
            bytes: 0,
            began: entry.t,
        });
        let file = current.file;
        let at = current.bytes;
        self.log
            .payload_file
            .set(entry, Some(PayloadFile { bytes: at.saturating_add(length), ..current }));
        match entry.payloads.last_mut() {
            Some(write) if write.file == file => write.ciphertexts.push(ciphertext.clone()),
            Some(_) | None => {
                let ciphertexts = vec![ciphertext.clone()];
                entry.payloads.push(PayloadWrite { file, at, ciphertexts });
            }
        }
        RecordedPayload::Stored(PayloadRef::new(file, at, &ciphertext.0))
    }
}

/// Rejects a ciphertext that no reader would accept.
pub(crate) fn check_payload(captured: &Captured) -> Result<(), Rejection> {
    match captured {
        Captured::Stored(ciphertext) => too_large("payload", ciphertext.0.len(), PAYLOAD_BYTES_MAX),
        Captured::Missing(_) => Ok(()),
    }
}
