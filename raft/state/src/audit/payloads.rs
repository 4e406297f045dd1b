//! The capture setting, and the placement of encrypted payloads in their files.

use serde::{Deserialize, Serialize};

use tollbook_audit::limits::{PAYLOAD_BYTES_MAX, PAYLOAD_FILE_BYTES_MAX, PAYLOAD_FILE_SPAN_US_MAX};
use tollbook_audit::record::{PayloadRef, RecordedPayload};

use super::entry::Entry;
use crate::cluster::genesis::too_large;
use crate::command::{CaptureSetting, Captured, Micros};
use crate::effects::{CommandResult, PayloadWrite, Rejection};
use crate::rows::Row;
use crate::{GATEWAY_ACTOR, State, limits};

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
    /// Which payloads are captured by default, and for how long.
    #[must_use]
    pub fn capture(&self) -> CaptureSetting {
        self.capture.unwrap_or(CaptureSetting::OFF)
    }

    /// Whether the capture setting was ever changed.
    #[must_use]
    pub const fn has_capture_setting(&self) -> bool {
        self.capture.is_some()
    }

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

    pub(crate) fn capture_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        setting: CaptureSetting,
    ) -> CommandResult {
        let limit = usize::try_from(setting.limit_bytes).unwrap_or(usize::MAX);
        let checked = too_large("actor", actor.len(), limits::NAME_BYTES)
            .and_then(|()| too_large("payload limit", limit, limits::PAYLOAD_BYTES));
        if let Err(rejection) = checked {
            return CommandResult::Rejected(rejection);
        }
        // The gateway only supplies the first setting, perhaps from a node that is catching up. It
        // must not undo an administrator's choice, or expire stored payloads.
        let shortens = setting.retention_us < self.capture().retention_us;
        let is_late = self.capture.is_some() || (shortens && self.payload_file.is_some());
        let is_ignored = is_late && actor == GATEWAY_ACTOR;
        let changed = !is_ignored && self.capture() != setting;
        if changed {
            let old = self.capture_fields();
            self.capture = Some(setting);
            entry.touch(Row::Capture);
            let (object, fields) = (
                ("capture", setting.level.name()),
                (old, self.capture_fields()),
            );
            self.described_record(entry, (actor, "capture_set"), object, &fields);
        }
        CommandResult::Put {
            revision: 0,
            changed,
        }
    }

    /// Assigns a payload its position in a file. The entry's next record must be the one that
    /// refers to the payload.
    pub(crate) fn place_payload(
        &mut self,
        entry: &mut Entry,
        captured: &Captured,
    ) -> RecordedPayload<'static> {
        let ciphertext = match captured {
            Captured::Stored(ciphertext) => &ciphertext.0,
            Captured::Missing(why) => return RecordedPayload::Missing(why.name()),
        };
        let length = u64::try_from(ciphertext.len()).expect("a length fits 64 bits");
        let current = self.payload_file.filter(|current| {
            current.bytes.saturating_add(length) <= PAYLOAD_FILE_BYTES_MAX
                && entry.t.0.saturating_sub(current.began.0) < PAYLOAD_FILE_SPAN_US_MAX
        });
        let current = current.unwrap_or_else(|| PayloadFile {
            file: self.next_index(entry),
            bytes: 0,
            began: entry.t,
        });
        let (file, at) = (current.file, current.bytes);
        self.payload_file = Some(PayloadFile {
            bytes: at.saturating_add(length),
            ..current
        });
        match entry.payloads.last_mut() {
            Some(write) if write.file == file => write.bytes.extend_from_slice(ciphertext),
            Some(_) | None => {
                let bytes = ciphertext.clone();
                entry.payloads.push(PayloadWrite { file, at, bytes });
                entry.touch(Row::PayloadFile);
            }
        }
        RecordedPayload::Stored(PayloadRef::new(file, at, ciphertext))
    }
}

/// Rejects a ciphertext that no reader would accept.
pub(crate) fn check_payload(captured: &Captured) -> Result<(), Rejection> {
    match captured {
        Captured::Stored(ciphertext) => too_large("payload", ciphertext.0.len(), PAYLOAD_BYTES_MAX),
        Captured::Missing(_) => Ok(()),
    }
}
