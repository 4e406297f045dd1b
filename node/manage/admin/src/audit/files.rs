//! Serves the audit log's files (for verification in the browser) and inclusion proofs.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path as FilePath;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, Path, State};
use axum::response::{IntoResponse, Response};
use http::header::{CONTENT_RANGE, RANGE};
use http::{HeaderMap, StatusCode};

use tollbook_api::{AuditLogFile, AuditLogFiles};
use tollbook_audit::dir::LogFolder;
use tollbook_audit::{dir, layout};
use tollbook_evidence::calls::evicted::EvictionError;

use super::records::record_read_access;
use crate::AdminContext;
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, blocking, unreadable, unreadable_log};

/// The files and folders of the log directory that are served.
const SERVED: [&str; 4] =
    [layout::CHECKPOINT, layout::CHECKPOINTS, layout::SEGMENTS, layout::TILES];
const RANGE_BYTES_MAX: u64 = 4 << 20;
/// Verification reads thousands of ranges, so one access record covers all reads for this long.
const NOTED_FOR: Duration = Duration::from_mins(10);
/// The delay before retrying an access record that was not committed.
const NOTED_AGAIN_AFTER: Duration = Duration::from_secs(5);

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
) -> Result<Response, AdminApiError> {
    if !context.audit_log.cluster.reach().borrow().whole {
        return Err(AdminApiError::AuditLogPartial);
    }
    let read = context.readers.open(&admin.0)?;
    let turn = read.turn().await;
    let files = blocking(move || {
        let _held = (read, turn);
        io::Result::Ok(AuditLogFiles {
            trust: fs::read_to_string(context.identity.dir.trust_policy())?,
            files: files_of(&context.audit_log.whole_log())?,
        })
    });
    let files = files.await?.map_err(|error| unreadable_log(&error))?;
    respond::object(StatusCode::OK, &files, None)
}

/// Lists the files that a verifier needs. Checkpoints come first and include their text, because
/// they change while the node runs.
fn files_of(log: &LogFolder) -> io::Result<Vec<AuditLogFile>> {
    let mut files = checkpoints_of(log)?;
    walk(log, layout::SEGMENTS, &mut files)?;
    for segment in log.archived_segments()? {
        let name = layout::segment_name(segment.first);
        let path = format!("{}/{name}", layout::SEGMENTS);
        files.retain(|file| file.path != path);
        let size = segment.bytes;
        let text = None;
        files.push(AuditLogFile { path, size, text });
    }
    if log.segments()?.first() > Some(&0) {
        walk(log, layout::TILES, &mut files)?;
    }
    Ok(files)
}

/// The newest checkpoint covers all older ones. But a checkpoint of another file size has other
/// signers, which a trust file may require, so the newest of each size is listed.
pub(super) fn checkpoints_of(log: &FilePath) -> io::Result<Vec<AuditLogFile>> {
    let mut notes = Vec::new();
    let mut files = Vec::new();
    walk(log, layout::CHECKPOINTS, &mut notes)?;
    let size_of = |note: &AuditLogFile| layout::parse_note_name(note.path.rsplit('/').next()?);
    notes.retain(|note| size_of(note).is_some());
    notes.sort_by_cached_key(size_of);
    let newest: HashMap<_, _> = notes.into_iter().map(|note| (note.size, note.path)).collect();
    for path in newest.into_values().chain([layout::CHECKPOINT.to_owned()]) {
        match fs::read(log.join(&path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            read => {
                let text = String::from_utf8_lossy(&read?).into_owned();
                files.push(AuditLogFile { path, size: text.len() as u64, text: Some(text) });
            }
        }
    }
    Ok(files)
}

/// Lists a folder recursively. Files that are deleted during the walk are skipped.
fn walk(log: &FilePath, folder: &str, files: &mut Vec<AuditLogFile>) -> io::Result<()> {
    let entries = match fs::read_dir(log.join(folder)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let path = format!("{folder}/{}", entry.file_name().display());
        match entry.metadata() {
            Ok(about) if about.is_dir() => walk(log, &path, files)?,
            Ok(about) => files.push(AuditLogFile { path, size: about.len(), text: None }),
            Err(_gone) => {}
        }
    }
    Ok(())
}

pub(crate) async fn part(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(path): Path<String>,
    headers: HeaderMap,
) -> Result<Response, AdminApiError> {
    let is_plain = |name: &str| {
        name.starts_with(char::is_alphanumeric)
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '.')
    };
    // Other folders, such as `payloads`, are not for readers.
    let (top, _) = path.split_once('/').unwrap_or((&path, ""));
    if !SERVED.contains(&top) || !path.split('/').all(is_plain) {
        return Err(AdminApiError::PathUnknown);
    }
    let range = headers.get(RANGE).and_then(|range| {
        let (first, last) = range.to_str().ok()?.strip_prefix("bytes=")?.split_once('-')?;
        first.parse::<u64>().ok().zip(last.parse::<u64>().ok())
    });
    let (first, last) = range
        .filter(|(first, last)| first <= last && last - first < RANGE_BYTES_MAX)
        .ok_or(AdminApiError::Range)?;
    let now = context.identity.clock.moment();
    let is_noted = {
        let mut noted = context.console.noted.lock();
        noted.retain(|_, until| now < *until);
        noted.contains_key(&admin.0)
    };
    if !is_noted {
        let until = if record_read_access(&context, &admin, "files".to_owned()).await {
            now.after(NOTED_FOR)
        } else {
            context.identity.clock.moment().after(NOTED_AGAIN_AFTER)
        };
        context.console.noted.lock().insert(admin.0, until);
    }
    blocking(move || {
        let archived = archived_part(&context, &path, first, last);
        if let Some((bytes, size)) = archived.map_err(|error| unreadable_log(&error))? {
            return partial_content(first, bytes, size);
        }
        let path = context.identity.dir.log().join(path);
        let size = fs::symlink_metadata(&path)
            .ok()
            .filter(fs::Metadata::is_file)
            .ok_or(AdminApiError::PathUnknown)?
            .len();
        let last = (first < size).then(|| last.min(size - 1)).ok_or(AdminApiError::Range)?;
        let mut bytes = vec![0; usize::try_from(last - first + 1).unwrap_or(0)];
        File::open(path)
            .and_then(|file| file.read_exact_at(&mut bytes, first))
            .map_err(unreadable)?;
        partial_content(first, bytes, size)
    })
    .await?
}

/// A range of an evicted segment, and the segment's length. `None` for any other file.
fn archived_part(
    context: &AdminContext,
    path: &str,
    first: u64,
    last: u64,
) -> io::Result<Option<(Vec<u8>, u64)>> {
    let log = context.audit_log.whole_log();
    let name = path.split_once('/').filter(|it| it.0 == layout::SEGMENTS);
    let segment = name.and_then(|(_, name)| layout::parse_segment_name(name));
    let Some(wanted) = segment.filter(|segment| log.archived().contains(segment)) else {
        return Ok(None);
    };
    let segments = log.archived_segments()?;
    let Some(segment) = segments.iter().find(|segment| segment.first == wanted) else {
        return Ok(None);
    };
    let range = first..last.saturating_add(1);
    let bytes = context.audit_log.evicted.segment_bytes(wanted, &range)?;
    Ok(Some((bytes, segment.bytes)))
}

fn partial_content(first: u64, bytes: Vec<u8>, size: u64) -> Result<Response, AdminApiError> {
    let rest = (bytes.len() as u64).checked_sub(1);
    let last = first + rest.ok_or(AdminApiError::Range)?;
    let range = [(CONTENT_RANGE, format!("bytes {first}-{last}/{size}"))];
    Ok((StatusCode::PARTIAL_CONTENT, range, bytes).into_response())
}

pub(crate) async fn proof(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(index): Path<String>,
) -> Result<String, AdminApiError> {
    let index = index.parse().map_err(|_| AdminApiError::PathUnknown)?;
    let read = context.readers.open(&admin.0)?;
    record_read_access(&context, &admin, format!("proof={index}")).await;
    let turn = read.turn().await;
    let proof = blocking(move || {
        let _held = (read, turn);
        dir::prove(context.audit_log.whole_log(), &dir::RecordToProve::Index(index))
    });
    match proof.await? {
        Ok(proof) => Ok(proof.to_string()),
        Err(error) if EvictionError::behind(&error).is_some() => Err(unreadable_log(&error)),
        Err(error) => Err(AdminApiError::NoProof(error)),
    }
}
