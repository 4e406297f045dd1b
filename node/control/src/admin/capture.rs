//! `/api/v1/audit/capture`: which payloads the cluster captures by default, and for how long.

use std::sync::Arc;

use axum::extract::{Extension, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_state::command::Command;

use super::api::{CaptureChange, CaptureStatus};
use super::guard::Actor;
use super::operations::capture::{self, SECOND_US};
use super::problem::{self, AdminApiError};
use super::respond::JsonBody;
use super::{AdminContext, respond, submit};

pub(super) async fn show(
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

pub(super) async fn change(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(change): JsonBody<CaptureChange>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let (setting, keys) = context.replica.read(|state| capture::put(state, &change))?;
    submit::create_keys(&context, &admin, keys).await?;
    let (actor, title) = (admin.0.clone(), "change payload capture".to_owned());
    let put = Command::CapturePut { actor, setting };
    problem::done(submit::commit(&context, &admin, title, &put).await?)?;
    // A call that follows the response is captured on every node that is responding.
    context.probe.wait_until_applied().await;
    show(State(context)).await
}
