//! Reads payloads from a log directory.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::vec::Vec;

use super::{EXPIRED_FILE, PayloadFault, parse_expired};
use crate::dir::{ArchivedRecords, LogFolder, list, log_dir, open_file};
use crate::layout::{PAYLOADS, parse_payload_name, payload_name};
use crate::limits::PAYLOAD_BYTES_MAX;
use crate::platform::FileExt as _;
use crate::record::PayloadRef;

/// Bytes that are read at once while payloads are read in order.
const READ_AHEAD_BYTES: u64 = 256 << 10;
/// A payload that starts at most this far after the buffer counts as read in order.
const IN_ORDER_GAP_BYTES: u64 = 16 << 10;
/// More than the longest valid content of `payloads/expired`.
const EXPIRED_FILE_BYTES_MAX: u64 = 64;

/// The numbers of the payload files in a data directory or a log directory, ascending.
pub fn payload_files(dir: &Path) -> io::Result<Vec<u64>> {
    list(&log_dir(dir).join(PAYLOADS), parse_payload_name)
}

/// The index of the first record whose payload is retained, in a data directory or a log
/// directory. It is 0 if that is not known, so that a deleted payload counts as missing.
#[must_use]
pub fn expired_before(dir: &Path) -> u64 {
    read_expired(&log_dir(dir).join(PAYLOADS))
}

fn read_expired(folder: &Path) -> u64 {
    let mut content = Vec::new();
    let read = open_file(&folder.join(EXPIRED_FILE))
        .and_then(|file| file.take(EXPIRED_FILE_BYTES_MAX).read_to_end(&mut content));
    read.ok().and_then(|_| parse_expired(&content)).unwrap_or(0)
}

/// The payload files of a log directory. A node may be writing to the directory.
pub struct PayloadFiles {
    folder: PathBuf,
    expired_before: u64,
    current: Option<BufferedFile>,
    archive: Option<Arc<dyn ArchivedRecords>>,
    /// The payload that was last read from the archive.
    fetched: Vec<u8>,
    /// The last file that the archive failed to supply. Its other payloads are not asked for.
    unavailable: Option<u64>,
}

/// An open payload file, and the part of it that was read last.
struct BufferedFile {
    number: u64,
    file: File,
    offset: u64,
    buffer: Vec<u8>,
}

impl core::fmt::Debug for PayloadFiles {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("PayloadFiles").field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl PayloadFiles {
    /// The payloads of a data directory or a log directory.
    #[must_use]
    pub fn open(dir: impl Into<LogFolder>) -> Self {
        let dir = dir.into();
        let folder = log_dir(&dir).join(PAYLOADS);
        Self {
            expired_before: read_expired(&folder),
            folder,
            current: None,
            archive: dir.archive,
            fetched: Vec::new(),
            unavailable: None,
        }
    }

    /// Whether the log directory has a payload folder. Copies for outsiders have none.
    #[must_use]
    pub fn is_included(&self) -> bool {
        self.folder.is_dir()
    }

    /// The ciphertext that the record at `index` refers to, checked against its hash.
    pub fn read(&mut self, index: u64, payload: &PayloadRef) -> Result<&[u8], PayloadFault> {
        match self.load(index, payload) {
            Err(fault) if fault.is_damage() => {
                // The file may have been repaired, or may have expired, since it was opened.
                self.current = None;
                self.expired_before = read_expired(&self.folder);
                match self.load(index, payload) {
                    Err(fault) if fault.is_damage() => return self.fetch(index, payload, fault),
                    loaded => loaded?,
                }
            }
            loaded => loaded?,
        }
        let loaded = self.current.as_ref().and_then(|file| file.get(payload));
        loaded.ok_or(PayloadFault::Cut)
    }

    /// Reads a payload from the archive. `fault` is the result if the archive is not its source.
    fn fetch(
        &mut self,
        index: u64,
        payload: &PayloadRef,
        fault: PayloadFault,
    ) -> Result<&[u8], PayloadFault> {
        let archive = self.archive.as_ref().ok_or(fault)?;
        if self.unavailable == Some(payload.file) {
            return Err(PayloadFault::Unreadable);
        }
        let Ok(fetched) = archive.payload(index, payload) else {
            self.unavailable = Some(payload.file);
            return Err(PayloadFault::Unreadable);
        };
        self.fetched = fetched.ok_or(fault)?;
        if payload.matches(&self.fetched) {
            Ok(&self.fetched)
        } else if self.fetched.is_empty() {
            Err(PayloadFault::Missing)
        } else {
            Err(PayloadFault::Changed)
        }
    }

    /// Brings the payload into the buffer and checks it.
    fn load(&mut self, index: u64, payload: &PayloadRef) -> Result<(), PayloadFault> {
        if index < self.expired_before {
            return Err(PayloadFault::Expired);
        }
        let file = match self.current.take() {
            Some(file) if file.number == payload.file => file,
            Some(_) | None => BufferedFile::open(&self.folder, payload.file)?,
        };
        let file = self.current.insert(file);
        if !usize::try_from(payload.bytes).is_ok_and(|bytes| bytes <= PAYLOAD_BYTES_MAX) {
            return Err(PayloadFault::Changed);
        }
        if file.get(payload).is_none() {
            file.fill(payload).map_err(|_| PayloadFault::Unreadable)?;
        }
        let ciphertext = file.get(payload).ok_or(PayloadFault::Cut)?;
        if payload.matches(ciphertext) {
            Ok(())
        } else if ciphertext.iter().all(|byte| *byte == 0) {
            // A hole: a node that is catching up writes new payloads before it has the older ones.
            Err(PayloadFault::Missing)
        } else {
            Err(PayloadFault::Changed)
        }
    }
}

impl BufferedFile {
    fn open(folder: &Path, number: u64) -> Result<Self, PayloadFault> {
        match open_file(&folder.join(payload_name(number))) {
            Ok(file) => Ok(Self { number, file, offset: 0, buffer: Vec::new() }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(PayloadFault::Missing),
            Err(_) => Err(PayloadFault::Unreadable),
        }
    }

    fn get(&self, payload: &PayloadRef) -> Option<&[u8]> {
        let start = usize::try_from(payload.at.checked_sub(self.offset)?).ok()?;
        let length = usize::try_from(payload.bytes).ok()?;
        self.buffer.get(start..)?.get(..length)
    }

    fn fill(&mut self, payload: &PayloadRef) -> io::Result<()> {
        let near = self.buffer.len() as u64 + IN_ORDER_GAP_BYTES;
        let distance = payload.at.checked_sub(self.offset);
        let is_in_order = !self.buffer.is_empty() && distance.is_some_and(|bytes| bytes <= near);
        let ahead = if is_in_order { READ_AHEAD_BYTES } else { 0 };
        let available = self.file.metadata()?.len().saturating_sub(payload.at);
        let length = u64::from(payload.bytes).max(ahead).min(available);
        self.offset = payload.at;
        self.buffer.resize(usize::try_from(length).map_err(io::Error::other)?, 0);
        let read = self.file.read_exact_at(&mut self.buffer, payload.at);
        read.inspect_err(|_| self.buffer.clear())
    }
}
