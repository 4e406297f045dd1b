//! `/api/v1/audit/capture`: which payloads the cluster captures by default, and for how long.

use std::ops::RangeInclusive;
use std::sync::Arc;

use axum::extract::{Extension, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_state::command::{CaptureLevel, CaptureSetting, Command, PAYLOADS};
use tollbook_state::limits::PAYLOAD_BYTES;

use super::api::{CaptureChange, CaptureStatus};
use super::credentials::check_version;
use super::guard::Actor;
use super::problem::{self, AdminRefusal};
use super::respond::JsonBody;
use super::{Plane, respond};

const SECOND_US: u64 = 1_000_000;
const LIMIT_BYTES: RangeInclusive<u64> = 1..=PAYLOAD_BYTES as u64;
const RETENTION_SECONDS: RangeInclusive<u64> = 1..=36_500 * 86_400;

pub(super) async fn show(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let status = plane.replica.read(|state| {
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

/// Changes the fields that the request has. The payload secret is created first, so that no call
/// is refused for the lack of it.
pub(super) async fn change(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    JsonBody(change): JsonBody<CaptureChange>,
) -> Result<Response, AdminRefusal> {
    check_version(&plane, PAYLOADS)?;
    respond::catch_up(&plane).await?;
    let current = plane.replica.read(tollbook_state::State::capture);
    let setting = changed(current, &change).map_err(AdminRefusal::Capture)?;
    if setting.level > CaptureLevel::None {
        let begun = plane.vault.begin_payloads(&plane.members, &admin.0).await;
        begun.map_err(AdminRefusal::Vault)?;
    }
    let actor = admin.0;
    let put = Command::CapturePut { actor, setting };
    let result = plane.replica.commit(&put).await?;
    problem::put(result, "", |_| AdminRefusal::Internal, None)?;
    // A call that follows the response is captured on every node that is responding.
    plane.probe.wait_until_applied().await;
    show(State(plane)).await
}

fn changed(
    mut setting: CaptureSetting,
    change: &CaptureChange,
) -> Result<CaptureSetting, &'static str> {
    if let Some(level) = &change.level {
        let level = CaptureLevel::parse(level);
        setting.level = level.ok_or("the level must be `none`, `arguments` or `all`")?;
    }
    if let Some(bytes) = change.limit_bytes {
        let limit = u32::try_from(bytes).ok();
        let limit = limit.filter(|_| LIMIT_BYTES.contains(&bytes));
        setting.limit_bytes = limit.ok_or("the size limit must be between 1 byte and 16 MiB")?;
    }
    if let Some(seconds) = change.retention_seconds {
        if !RETENTION_SECONDS.contains(&seconds) {
            return Err("the retention must be between 1 second and 100 years");
        }
        setting.retention_us = seconds * SECOND_US;
    }
    Ok(setting)
}
