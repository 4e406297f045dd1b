//! `/api/v1/backup…`: serves the replicated state and the audit log's files as they are stored.
//! `crate::offline::backup` assembles them into a backup.

use std::fs::File;
use std::io::{self, Cursor, Read, Seek as _, SeekFrom};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::rejection::PathRejection;
use axum::extract::{Extension, Path, State};
use axum::response::{IntoResponse, Response};
use futures_util::{TryFutureExt as _, stream};
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue};
use sha2::{Digest as _, Sha256};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use tollbook_api::BackupParts;
use tollbook_audit::dir::edge;
use tollbook_audit::layout;
use tollbook_audit::payload::expired_before;
use tollbook_control::audit_log::{STATE_ACTION, state_query};
use tollbook_control::dir::read_secret;
use tollbook_control::payload::day_key_encryption;
use tollbook_raft::StateImage;

use crate::AdminContext;
use crate::audit::{evidence, records};
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond;

/// The size of the chunks in which a segment is sent.
const CHUNK_BYTES: usize = 256 << 10;
/// The most bytes that one request gets of an archived payload file.
const ARCHIVED_BYTES_MAX: u64 = 64 << 20;
/// How long a client may leave the next piece of the state unread.
const READ_WITHIN: Duration = Duration::from_mins(1);
/// How long the response's headers wait for the state's digest. A client waits a minute for them,
/// and hashing years of day keys can take longer.
const HEADERS_WITHIN: Duration = Duration::from_secs(30);
/// How long a request for payloads waits while the node checks or fetches its own.
const PAYLOADS_WITHIN: Duration = Duration::from_secs(5);
const PAYLOADS_CHECK_EVERY: Duration = Duration::from_millis(50);

/// Returns the parts of a backup other than the state.
pub(crate) async fn parts(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    if !context.audit_log.cluster.reach().borrow().whole {
        return Err(AdminApiError::AuditLogPartial);
    }
    let dir = context.identity.dir.clone();
    let log = context.audit_log.whole_log();
    let read = tokio::task::spawn_blocking(move || {
        // List the segments before reading the checkpoint. The checkpoint then covers the pruning
        // record of any older segments that were deleted.
        let segments = log.segments()?;
        let edge = match segments.first() {
            None | Some(0) => None,
            Some(first) => Some(edge(&log, *first)?),
        };
        let note = dir.log().join(layout::CHECKPOINT);
        let checkpoint = note.exists().then(|| read_secret(&note)).transpose()?;
        Ok::<_, Box<dyn std::error::Error + Send + Sync>>(BackupParts {
            checkpoint: checkpoint.map(|text| text.as_str().to_owned()),
            trust: read_secret(&dir.trust_policy())?.as_str().to_owned(),
            segments,
            edge,
            payloads_expired_before: Some(expired_before(&dir.log())).filter(|index| *index > 0),
        })
    });
    let parts = read.await.map_err(|_panicked| AdminApiError::Internal)?;
    let parts = parts.map_err(|error| respond::unreadable_log(&*error))?;
    respond::object(StatusCode::OK, &parts, None)
}

/// Streams the replicated state (grants, policies, servers and quotas), including every change that
/// was acknowledged before this request. Before the state is sent, its digest is recorded and
/// covered by a signed checkpoint.
pub(crate) async fn state(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
) -> Result<Response, AdminApiError> {
    // Record the access first, because the state includes the grants' day keys.
    evidence::told(&context, &admin, "backup", String::new()).await?;
    respond::catch_up(&context).await?;
    // `backup create` warns about the keys that stay plaintext.
    if let Err(error) =
        Box::pin(day_key_encryption::seal_all(&context.vault, context.members())).await
    {
        tracing::debug!(%error, "the day keys were not sealed before a backup");
    }
    let (hash_sender, hash) = oneshot::channel();
    let (sender, mut pieces) = mpsc::channel(1);
    let stored = context.replica.unscoped().stored().clone();
    drop(tokio::task::spawn_blocking(move || {
        if let Err(error) = stored.with_image(|image| send_state(image, hash_sender, &sender)) {
            tracing::warn!(%error, "the state was not sent for a backup");
            drop(sender.try_send(Err(error)));
        }
    }));
    let pieces = stream::poll_fn(move |context| pieces.poll_recv(context));
    let mut recorded = Box::pin(async move {
        let hash = hash.await.map_err(|_failed| AdminApiError::Internal)?;
        evidence::told(&context, &admin, STATE_ACTION, state_query(hash)).await?;
        evidence::wait_until_signed(&context).await?;
        Ok::<_, AdminApiError>(pieces)
    });
    if let Ok(pieces) = tokio::time::timeout(HEADERS_WITHIN, &mut recorded).await {
        return Ok(octets(Body::from_stream(pieces?)));
    }
    // After the headers, a failure can only break the connection.
    let recorded = recorded.map_err(|error| {
        tracing::warn!(%error, "the state was not sent for a backup");
        io::Error::other(error.to_string())
    });
    let body = octets(Body::from_stream(recorded.try_flatten_stream()));
    Ok(([(tollbook_api::PREPARING_HEADER, "true")], body).into_response())
}

/// Reads the state twice, because it can be larger than memory: for its hash, and for the client.
fn send_state(
    image: &StateImage<'_>,
    hash_sender: oneshot::Sender<Sha256>,
    pieces: &mpsc::Sender<io::Result<Vec<u8>>>,
) -> io::Result<()> {
    let mut hash = Sha256::new();
    image.write(|piece| {
        hash.update(piece);
        Ok(())
    })?;
    drop(hash_sender.send(hash));
    image.write(|piece| {
        let sent = Handle::current().block_on(pieces.send_timeout(Ok(piece), READ_WITHIN));
        sent.map_err(|_| io::Error::other("the client stopped reading"))
    })
}

/// Streams a segment's file, as far as it has been written.
pub(crate) async fn segment(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    first_index: Result<Path<u64>, PathRejection>,
) -> Result<Response, AdminApiError> {
    let Path(first_index) = first_index.map_err(|_no_number| AdminApiError::PathUnknown)?;
    records::record_read_access(&context, &admin, format!("segment={first_index}")).await;
    let log = context.audit_log.whole_log();
    let opened = tokio::task::spawn_blocking(move || log.open_segment(first_index)).await;
    let file = opened.map_err(|_panicked| AdminApiError::Internal)?;
    let file = file.map_err(|error| {
        if error.kind() == io::ErrorKind::NotFound {
            AdminApiError::PathUnknown
        } else {
            respond::unreadable_log(&error)
        }
    })?;
    Ok(transfer(file, &context))
}

/// A range of a payload file, still encrypted. It is shorter if the file is, and empty if the file
/// is missing: the client checks each payload against its record.
pub(crate) async fn payloads(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    range: Result<Path<(u64, u64, u64)>, PathRejection>,
) -> Result<Response, AdminApiError> {
    let Path((file, at, bytes)) = range.map_err(|_no_numbers| AdminApiError::PathUnknown)?;
    records::record_read_access(&context, &admin, format!("encrypted_payloads={file}")).await;
    let deadline = tokio::time::Instant::now() + PAYLOADS_WITHIN;
    while let status = context.audit_log.cluster.payloads().status()
        && !status.complete
        && status.lacking == 0
        && tokio::time::Instant::now() < deadline
    {
        tokio::time::sleep(PAYLOADS_CHECK_EVERY).await;
    }
    let log = context.audit_log.whole_log();
    let evicted = Arc::clone(&context.audit_log.evicted);
    let folder = log.join(layout::PAYLOADS);
    // The archive has the beginning of a file that this node has deleted, or has only the end of.
    let archived = respond::blocking(move || {
        if file >= log.archived().end {
            return Ok(Vec::new());
        }
        let range = at..at.saturating_add(bytes.min(ARCHIVED_BYTES_MAX));
        evicted.payload_bytes(file, &range, expired_before(&log))
    });
    let archived = archived.await?;
    let archived = archived.map_err(|error| respond::unreadable_log(&error))?;
    let at = at.saturating_add(archived.len() as u64);
    let opened = respond::blocking(move || {
        let mut file = File::open(folder.join(layout::payload_name(file)))?;
        file.seek(SeekFrom::Start(at.min(file.metadata()?.len())))?;
        Ok::<_, io::Error>(file)
    });
    match opened.await? {
        Ok(file) => {
            let both = Cursor::new(archived).chain(file).take(bytes);
            Ok(transfer(Box::new(both), &context))
        }
        Err(error) => {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::error!(file, %error, "cannot read a payload file for a backup");
            }
            Ok(octets(Body::from(archived)))
        }
    }
}

/// Has a turn only while it reads a chunk.
fn transfer(file: Box<dyn Read + Send + Sync>, context: &AdminContext) -> Response {
    let readers = Arc::clone(&context.readers);
    let pieces = stream::try_unfold((file, readers), async |(mut file, readers)| {
        let turn = readers.backups.acquire().await;
        let read = tokio::task::spawn_blocking(move || {
            let mut bytes = Vec::with_capacity(CHUNK_BYTES);
            (&mut file).take(CHUNK_BYTES as u64).read_to_end(&mut bytes).map(|_| (bytes, file))
        });
        let (bytes, file) = read.await??;
        drop(turn);
        Ok::<_, io::Error>((!bytes.is_empty()).then(|| (Bytes::from(bytes), (file, readers))))
    });
    octets(Body::from_stream(pieces))
}

fn octets(body: Body) -> Response {
    let mut response = body.into_response();
    let kind = HeaderValue::from_static("application/octet-stream");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}
