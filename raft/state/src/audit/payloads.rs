//! The placement of encrypted payloads in their files.

use alloc::vec;

use serde::{Deserialize, Serialize};

use tollbook_audit::limits::{PAYLOAD_BYTES_MAX, PAYLOAD_FILE_BYTES_MAX, PAYLOAD_FILE_SPAN_US_MAX};
use tollbook_audit::record::{PayloadRef, RecordedPayload};

use super::entry::Entry;
use crate::State;
use crate::cluster::genesis::too_large;
use crate::command::{Captured, Micros};
use crate::effects::{PayloadWrite, Rejection};
use crate::rows::Row;

/// The payload file that is being filled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PayloadFile {
    /// The file's name: the index of the first record whose payload is in it.
    pub file: u64,
    /// The file's length.
    pub bytes: u64,
    /// The time of the file's first payload.
    #[serde(with = "crate::times::micros")]
    pub began: Micros,
}

impl State {
    /// The payload file that is being filled; none before the first payload.
    #[must_use]
    pub const fn payload_file(&self) -> Option<PayloadFile> {
        self.payload_file
    }

    /// The newest generation of the payload secret; none before the first.
    #[must_use]
    pub fn payload_generation(&self) -> Option<u32> {
        self.credentials.payload_generation()
    }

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
        let current = self.payload_file.filter(|current| {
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
        self.payload_file = Some(PayloadFile { bytes: at.saturating_add(length), ..current });
        match entry.payloads.last_mut() {
            Some(write) if write.file == file => write.ciphertexts.push(ciphertext.clone()),
            Some(_) | None => {
                let ciphertexts = vec![ciphertext.clone()];
                entry.payloads.push(PayloadWrite { file, at, ciphertexts });
                entry.touch(Row::PayloadFile);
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
