//! Serves the audit log's files (for verification in the browser), inclusion proofs and the audit
//! report.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path as FilePath;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Extension, Path, RawQuery, State};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use http::header::{CONTENT_DISPOSITION, CONTENT_RANGE, CONTENT_TYPE, RANGE};
use http::{HeaderMap, StatusCode};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::sync::OwnedSemaphorePermit;

use tollbook_api::{AuditLogFile, AuditLogFiles};
use tollbook_audit::dir::LogFolder;
use tollbook_audit::{dir, layout};
use tollbook_control::background;
use tollbook_evidence::calls::evicted::EvictionError;
use tollbook_evidence::recheck;

use super::records::record_read_access;
use crate::AdminContext;
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, QueryParams, blocking, unreadable, unreadable_log};

/// The files and folders of the log directory that are served.
const SERVED: [&str; 4] =
    [layout::CHECKPOINT, layout::CHECKPOINTS, layout::SEGMENTS, layout::TILES];
const RANGE_BYTES_MAX: u64 = 4 << 20;
/// Verification reads thousands of ranges, so one access record covers all reads for this long.
const NOTED_FOR: Duration = Duration::from_mins(10);
/// The delay before retrying an access record that was not committed.
const NOTED_AGAIN_AFTER: Duration = Duration::from_secs(5);

fn place(context: &AdminContext) -> Result<OwnedSemaphorePermit, AdminApiError> {
    Arc::clone(&context.readers).try_acquire_owned().map_err(|_| AdminApiError::ReadersBusy)
}

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    if !context.audit_log.cluster.reach().borrow().whole {
        return Err(AdminApiError::AuditLogPartial);
    }
    let permit = place(&context)?;
    let files = blocking(move || {
        let (_permit, dir) = (permit, &context.identity.dir);
        io::Result::Ok(AuditLogFiles {
            trust: fs::read_to_string(dir.trust_policy())?,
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
        let (size, text) = (segment.bytes, None);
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
    let (mut notes, mut files) = (Vec::new(), Vec::new());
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
        let archived = archived_part(&context, &path, (first, last));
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
    (first, last): (u64, u64),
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
    let (index, _permit) =
        (index.parse().map_err(|_| AdminApiError::PathUnknown)?, place(&context)?);
    record_read_access(&context, &admin, format!("proof={index}")).await;
    let proof = blocking(move || {
        dir::prove(context.audit_log.whole_log(), &dir::RecordToProve::Index(index))
    });
    match proof.await? {
        Ok(proof) => Ok(proof.to_string()),
        Err(error) if EvictionError::behind(&error).is_some() => Err(unreadable_log(&error)),
        Err(error) => Err(AdminApiError::NoProof(error)),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ReportWanted")]
pub(crate) struct ReportParams {
    grant: Option<String>,
    from: Option<String>,
    to: Option<String>,
    /// Lists only these calls: `ran`, `did_not_run` or `may_have_run`.
    execution: Option<String>,
    format: Option<String>,
}

/// Verifies the whole audit log, then streams the report as it is generated.
pub(crate) async fn report(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    RawQuery(query): RawQuery,
    QueryParams(asked): QueryParams<ReportParams>,
) -> Result<Response, AdminApiError> {
    let wrong = |reason: &dyn ToString| AdminApiError::Query { reason: reason.to_string() };
    let wanted = tollbook_report::EvidenceQuery::new(
        asked.grant.as_deref(),
        asked.from.as_deref(),
        asked.to.as_deref(),
    )
    .and_then(|wanted| wanted.of_execution(asked.execution.as_deref()))
    .map_err(|error| wrong(&error))?;
    let format = tollbook_report::Format::parse(asked.format.as_deref().unwrap_or("html"))
        .ok_or_else(|| wrong(&"`format` must be html, csv, json or text"))?;
    let (permit, root) = (place(&context)?, context.audit_log.whole_log());
    record_read_access(&context, &admin, format!("report&{}", query.unwrap_or_default())).await;
    let verified = background::run("report", move || {
        let mut found = tollbook_report::report(&root, &wanted, &dir::VerifyOptions::default());
        // After a failure, the report says that the decisions were not rechecked.
        found.recheck = recheck::summary(&root, found.verification(), None).unwrap_or_default();
        (found, permit)
    });
    let ((found, permit), (reader, mut writer)) =
        (verified.await.map_err(unreadable)?, io::pipe().map_err(unreadable)?);
    let written = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        found.write(format, &mut writer)
    });
    let pieces = stream::try_unfold((reader, written), async |(mut reader, written)| {
        let read = tokio::task::spawn_blocking(move || {
            let mut piece = Vec::new();
            reader.by_ref().take(64 << 10).read_to_end(&mut piece).map(|_| (piece, reader))
        });
        match read.await?? {
            (piece, _) if piece.is_empty() => written.await?.map(|()| None),
            (piece, reader) => Ok(Some((piece, (reader, written)))),
        }
    });
    let saved_as = format!("attachment; filename=report.{}", format.name());
    Ok((
        [(CONTENT_TYPE, "application/octet-stream"), (CONTENT_DISPOSITION, &saved_as)],
        Body::from_stream(pieces),
    )
        .into_response())
}
