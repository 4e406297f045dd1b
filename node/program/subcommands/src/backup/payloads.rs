//! Copies encrypted payloads into a backup, and deletes those that have expired on the node.
//!
//! Only bytes that match the hash in their record are written, so a node with a damaged payload
//! file cannot damage an earlier backup.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use tollbook_api::BackupParts;
use tollbook_audit::dir::{Records, segments, sync_parents};
use tollbook_audit::layout::{PAYLOADS, payload_name};
use tollbook_audit::payload::{
    EXPIRED_FILE, PayloadFault, PayloadFiles, PayloadRef, PayloadReport, check_payloads,
    expired_before, first_needed_file, format_expired, parse_expired, payload_files, reference_in,
};
use tollbook_control::dir::write_atomically;
use tollbook_daemon::offline::backup::{BackupError, io_error};

use super::{CreateError, LOG};
use crate::client::{AdminClient, ClientError};

/// The file with the record index from which the next update checks and copies payloads. It has the
/// format of [`EXPIRED_FILE`].
const COPIED_FILE: &str = "copied";
/// Bytes that one request asks for, unless a single payload is larger.
const REQUEST_BYTES_MAX: u64 = 16 << 20;

/// Brings the payloads of the backup's first `end` records up to date, durably. The report covers
/// the records that earlier updates had not completed.
pub(super) fn update(
    client: &AdminClient,
    root: &Path,
    end: u64,
    tell: &mut impl FnMut(&str),
) -> Result<PayloadReport, CreateError> {
    let folder = folder(root);
    let mut builder = DirBuilder::new();
    let made = builder.recursive(true).mode(0o700).create(&folder);
    made.map_err(|source| io_error(&folder, source))?;
    follow_expiry(client, root)?;
    let held = segments(root).map_err(|source| io_error(root, source))?;
    let copied = fs::read(folder.join(COPIED_FILE)).ok();
    let from = copied.and_then(|content| parse_expired(&content));
    let from = from.max(held.first().copied()).unwrap_or(0);
    let from = from.max(expired_before(root)).min(end);
    copy(client, root, from..end, tell)?;
    // Payloads may have expired during the copy.
    follow_expiry(client, root)?;
    let report = check_payloads(root, from..end);
    let damaged = report.damage.first().map(|damage| damage.first_record);
    let copied = damaged.or(report.stopped_at).unwrap_or(end);
    write_index(&folder.join(COPIED_FILE), copied)?;
    Ok(report)
}

/// Deletes the files that no retained record below `end` refers to.
pub(super) fn delete_expired(root: &Path, end: u64) -> Result<(), BackupError> {
    let delete = || {
        let first = expired_before(root).max(segments(root)?.first().copied().unwrap_or(0));
        let files = payload_files(root)?;
        if files.first().is_none_or(|oldest| *oldest >= first) {
            return Ok(());
        }
        let below = first_needed_file(root, first.min(end), end)?.map_or(0, |needed| needed.file);
        let expired = files.into_iter().take_while(|file| *file < below);
        expired.map(|file| folder(root).join(payload_name(file))).try_for_each(fs::remove_file)
    };
    delete().map_err(|source: io::Error| io_error(&folder(root), source))
}

fn folder(root: &Path) -> PathBuf {
    root.join(LOG).join(PAYLOADS)
}

fn write_index(path: &Path, index: u64) -> Result<(), BackupError> {
    Ok(write_atomically(path, format_expired(index).as_bytes(), 0o600)?)
}

/// Marks the payloads as expired that have expired on the node.
fn follow_expiry(client: &AdminClient, root: &Path) -> Result<(), CreateError> {
    let parts: BackupParts = client.get(&["backup"])?;
    let expired = parts.payloads_expired_before.unwrap_or(0);
    if expired > expired_before(root) {
        write_index(&folder(root).join(EXPIRED_FILE), expired)?;
    }
    Ok(())
}

/// Fetches the payloads of these records that the backup does not have intact.
fn copy(
    client: &AdminClient,
    root: &Path,
    records: std::ops::Range<u64>,
    tell: &mut impl FnMut(&str),
) -> Result<(), CreateError> {
    let mut held = PayloadFiles::open(root);
    let mut run: Vec<PayloadRef> = Vec::new();
    let mut told = None;
    for record in Records::open(root, records.start).map_err(|source| io_error(root, source))? {
        let (index, record) = record.map_err(BackupError::from)?;
        if index >= records.end {
            break;
        }
        let is_lacking =
            |payload: &PayloadRef| held.read(index, payload).is_err_and(PayloadFault::is_damage);
        let Some(payload) = reference_in(&record).filter(is_lacking) else {
            continue;
        };
        let is_elsewhere = |first: &PayloadRef| {
            first.file != payload.file
                || end_of(&payload).saturating_sub(first.at) > REQUEST_BYTES_MAX
        };
        if run.first().is_some_and(is_elsewhere) {
            fetch(client, root, &std::mem::take(&mut run))?;
        }
        if told.replace(payload.file).is_some_and(|file| file != payload.file) {
            tell(&format!("payloads: record {index} of {}", records.end));
        }
        run.push(payload);
    }
    fetch(client, root, &run)
}

/// Fetches payloads of one file with one request, and writes those that arrive intact.
fn fetch(client: &AdminClient, root: &Path, run: &[PayloadRef]) -> Result<(), CreateError> {
    let Some((first, last)) = run.first().zip(run.last()) else {
        return Ok(());
    };
    let length = end_of(last).saturating_sub(first.at);
    let [file, at, bytes] = [first.file, first.at, length].map(|number| number.to_string());
    let mut received = Vec::new();
    let limit = usize::try_from(length).unwrap_or(0);
    client.bytes::<ClientError>(&["backup", "payloads", &file, &at, &bytes], |piece| {
        received.extend_from_slice(piece);
        received.truncate(limit);
        Ok(())
    })?;
    let part = |from: u64, to: u64| {
        let within = |offset: u64| usize::try_from(offset.checked_sub(first.at)?).ok();
        received.get(within(from)?..within(to)?)
    };
    let is_intact = |payload: &&PayloadRef| {
        part(payload.at, end_of(payload)).is_some_and(|bytes| payload.matches(bytes))
    };
    let intact: Vec<&PayloadRef> = run.iter().filter(is_intact).collect();
    if intact.is_empty() {
        return Ok(());
    }
    let path = folder(root).join(payload_name(first.file));
    let write = || {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(false);
        let file = options.mode(0o600).open(&path)?;
        for adjacent in intact.chunk_by(|one, next| end_of(one) == next.at) {
            if let Some((from, to)) = adjacent.first().zip(adjacent.last()) {
                file.write_all_at(part(from.at, end_of(to)).unwrap_or_default(), from.at)?;
            }
        }
        // A crash before the sync may lose these payloads; the next update copies them again.
        file.sync_all()?;
        sync_parents(&path)
    };
    Ok(write().map_err(|source| io_error(&path, source))?)
}

fn end_of(payload: &PayloadRef) -> u64 {
    payload.at.saturating_add(payload.bytes.into())
}
