//! `/api/v1/audit/capture`: which payloads the cluster captures by default, and for how long.

use std::sync::Arc;

use axum::extract::{Extension, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{CaptureChange, CaptureStatus};
use tollbook_state::command::Command;

use super::operations::{self, SECOND_US};
use crate::AdminContext;
use crate::change::submit;
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, JsonBody};

pub(crate) async fn show(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let status = context.replica.read(|state| {
        let setting = state.capture();
        CaptureStatus {
            level: setting.level.name().to_owned(),
            limit_bytes: setting.limit_bytes.into(),
            retention_seconds: setting.retention_us / SECOND_US,
            has_captured: state.payload_file().is_some(),
        }
    });
    respond::object(StatusCode::OK, &status, None)
}

pub(crate) async fn change(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(change): JsonBody<CaptureChange>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let (setting, keys) = context
        .replica
        .read(|state| operations::put(state, &change))?;
    submit::create_keys(&context, &admin, keys).await?;
    let (actor, title) = (admin.0.clone(), "change payload capture".to_owned());
    let put = Command::CapturePut { actor, setting };
    problem::done(submit::commit(&context, &admin, title, &put).await?)?;
    // A call that follows the response is captured on every node that is responding.
    context.probe.wait_until_applied().await;
    show(State(context)).await
}
