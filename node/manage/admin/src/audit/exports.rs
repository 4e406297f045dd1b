//! `POST /api/v1/audit/exports`: begins an export over the admin API. The client then downloads the
//! segments as a backup does.

use std::sync::Arc;

use axum::extract::{Extension, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{ExportBegun, ExportRequest};
use tollbook_state::limits::QUERY_BYTES;

use super::{evidence, files};
use crate::AdminContext;
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, JsonBody, blocking, unreadable};

/// Records the export, and waits for a checkpoint that covers this record. So the export has every
/// record that was acknowledged before the request.
pub(crate) async fn begin(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(request): JsonBody<ExportRequest>,
) -> Result<Response, AdminApiError> {
    if !context.audit_log.cluster.reach().borrow().whole {
        return Err(AdminApiError::AuditLogPartial);
    }
    let mut query = serde_json::to_string(&request).map_err(|_| AdminApiError::Internal)?;
    query.truncate(query.floor_char_boundary(QUERY_BYTES));
    evidence::told(&context, &admin, "export", query).await?;
    respond::catch_up(&context).await?;
    evidence::wait_until_signed(&context).await?;
    let log = context.identity.dir.log();
    let notes = blocking(move || files::checkpoints_of(&log));
    let notes = notes.await?.map_err(unreadable)?.into_iter();
    // The newest checkpoint is listed last. Its numbered file can have more signatures.
    let checkpoints = notes.rev().filter_map(|note| note.text).collect();
    respond::object(StatusCode::OK, &ExportBegun { checkpoints }, None)
}
