//! Uploads the encrypted payloads of archived records, and deletes those that have expired.

use std::time::Duration;

use tollbook_audit::dir::{self, Records};
use tollbook_audit::payload::{PayloadFiles, PayloadRef, expired_before, payload_files};

use super::{PartBuffers, UploadSource, Uploader};
use crate::archive::Archive;
use crate::compression::wrap_into;
use crate::error::ArchiveError;
use crate::layout::{ArchivedFile, FileKind, PART_BYTES_MAX};
use crate::required::time_of;
use crate::writer::ArchiveWriter;

/// For how many uploads a damaged payload is left to the node's repair. A part is written once, so
/// a hole in it is permanent.
const REPAIR_WAITS_MAX: u32 = 20;
/// A store refuses a lock that ends before the request arrives.
const LOCK_MIN: Duration = Duration::from_mins(1);

/// Where the archived payloads end.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PayloadPosition {
    file: u64,
    offset: u64,
    /// No earlier record has a payload that is still to be uploaded.
    record: u64,
    /// How many uploads have stopped at a damaged payload of this file.
    waits: u32,
    /// The expiry mark up to which the archive's payloads were deleted.
    deleted_before: u64,
}

impl Archive {
    fn payload_position(&self) -> Result<PayloadPosition, ArchiveError> {
        let Some(file) = self.files(FileKind::Payloads)?.pop() else {
            return Ok(PayloadPosition::default());
        };
        let offset = match self.parts(ArchivedFile::Payloads(file))?.pop() {
            Some(part) => part.offset.saturating_add(self.read_part(&part)?.len() as u64),
            None => 0,
        };
        Ok(PayloadPosition { file, offset, record: file, ..PayloadPosition::default() })
    }
}

/// The bytes of one payload file that follow the position, and are not uploaded yet.
struct PendingPayloads<'a> {
    writer: &'a ArchiveWriter,
    source: &'a UploadSource<'a>,
    at: PayloadPosition,
    bytes: Vec<u8>,
    compressed: Vec<u8>,
    /// The index of the last record with a payload in `bytes`.
    newest: u64,
}

impl PendingPayloads<'_> {
    fn has(&self, payload: &PayloadRef) -> bool {
        let end = (payload.file, payload.at + u64::from(payload.bytes));
        end <= (self.at.file, self.at.offset + self.bytes.len() as u64)
    }

    /// Adds a payload. Zeros stand for one that is damaged, and for expired ones before it.
    fn add(&mut self, index: u64, payload: &PayloadRef, bytes: &[u8]) -> Result<(), ArchiveError> {
        if payload.file != self.at.file {
            self.upload(0)?;
            (self.at.file, self.at.offset, self.at.waits) = (payload.file, 0, 0);
        }
        self.newest = index;
        let length = |from: u64, to: u64| usize::try_from(to.saturating_sub(from)).unwrap_or(0);
        // An earlier upload may have ended inside this payload.
        let stored = length(payload.at, self.at.offset);
        self.bytes.resize(length(self.at.offset, payload.at), 0);
        self.bytes.extend(bytes.get(stored..).unwrap_or_default());
        let end = payload.at + u64::from(payload.bytes);
        self.bytes.resize(length(self.at.offset, end), 0);
        self.upload(PART_BYTES_MAX)
    }

    /// Uploads parts until at most `rest` bytes are left.
    fn upload(&mut self, rest: u64) -> Result<(), ArchiveError> {
        while self.bytes.len() as u64 > rest {
            if !(self.source.goes_on)() {
                return Err(ArchiveError::Stopped);
            }
            let length = self.bytes.len().min(usize::try_from(PART_BYTES_MAX).unwrap_or(0));
            let log = &self.writer.archive().log;
            let key = ArchivedFile::Payloads(self.at.file).part_key(log, self.at.offset);
            wrap_into(self.bytes.get(..length).unwrap_or_default(), &mut self.compressed)?;
            if !self.writer.create_locked(&key, &self.compressed, self.lock()?)? {
                return Err(ArchiveError::OtherWriter);
            }
            self.bytes.drain(..length);
            self.at.offset += length as u64;
        }
        Ok(())
    }

    /// What remains of the newest payload's retention.
    fn lock(&self) -> Result<Duration, ArchiveError> {
        let mut records = open_records(self.source, self.newest)?;
        let record = records.next().and_then(Result::ok);
        let time = record.and_then(|(_, record)| time_of(&record));
        let time = time.ok_or(ArchiveError::LocalRecord(self.newest))?;
        let age = Duration::from_micros(self.source.now.0.saturating_sub(time));
        Ok(self.source.payload_retention.saturating_sub(age).max(LOCK_MIN))
    }
}

fn open_records(source: &UploadSource<'_>, from: u64) -> Result<Records, ArchiveError> {
    Records::open(source.data, from).map_err(ArchiveError::at(source.data))
}

impl Uploader {
    /// Uploads the payloads of the archived records. Returns the index of a record whose payload is
    /// damaged on this node, if the upload waits for its repair.
    pub fn upload_payloads(
        &mut self,
        source: &UploadSource<'_>,
    ) -> Result<Option<u64>, ArchiveError> {
        let at = self.payloads.map_or_else(|| self.writer.archive().payload_position(), Ok)?;
        let PartBuffers { bytes, compressed } = std::mem::take(&mut self.payload_buffers);
        let mut pending =
            PendingPayloads { writer: &self.writer, source, at, bytes, compressed, newest: 0 };
        let local = dir::segments(source.data).map_err(ArchiveError::at(source.data))?;
        let from = at.record.max(expired_before(source.data));
        let from = from.max(local.first().copied().unwrap_or(0));
        let mut files = PayloadFiles::open(source.data);
        let end = self.writer.size().max(from);
        let mut damaged = None;
        for found in std::mem::take(&mut self.found_payloads).into_range(source.data, from..end)? {
            let (index, payload) = found?;
            if pending.has(&payload) {
                continue;
            }
            let bytes = files.read(index, &payload);
            if bytes.is_err_and(|it| it.is_damage()) && pending.at.waits < REPAIR_WAITS_MAX {
                damaged = Some(index);
                break;
            }
            pending.add(index, &payload, bytes.unwrap_or_default())?;
        }
        pending.upload(0)?;
        pending.at.record = damaged.unwrap_or(end);
        pending.at.waits += u32::from(damaged.is_some());
        self.payloads = Some(pending.at);
        if pending.newest > 0 {
            let PendingPayloads { bytes, compressed, .. } = pending;
            self.payload_buffers = PartBuffers { bytes, compressed };
        }
        Ok(damaged)
    }

    /// Deletes the payload files in which all payloads have expired. A bucket refuses that while
    /// their lock lasts, which is longer if the retention was shortened; then they stay for now.
    /// `has_evicted` says that evicted records have unexpired payloads, which may not be local.
    pub fn delete_expired_payloads(
        &mut self,
        source: &UploadSource<'_>,
        has_evicted: bool,
    ) -> Result<(), ArchiveError> {
        let mark = expired_before(source.data);
        let Some(at) = self.payloads.as_mut().filter(|at| at.deleted_before < mark) else {
            return Ok(());
        };
        let local = payload_files(source.data).unwrap_or_default();
        let archive = self.writer.archive();
        let files = archive.files(FileKind::Payloads)?;
        for (position, file) in files.iter().enumerate() {
            // A file's records end where the next file's begin. The node deletes the last file
            // when all of it has expired.
            let has_expired = match files.get(position + 1) {
                Some(next) => *next <= mark,
                None => *file < mark && !local.contains(file) && !has_evicted,
            };
            if !has_expired {
                return Ok(());
            }
            for part in archive.parts(ArchivedFile::Payloads(*file))?.iter().rev() {
                if !(source.goes_on)() || !self.writer.delete(&part.object.key)? {
                    return Ok(());
                }
                if *file == at.file {
                    // The file may still be the open one, and its parts must stay consecutive.
                    at.offset = part.offset;
                }
            }
        }
        at.deleted_before = mark;
        Ok(())
    }
}
