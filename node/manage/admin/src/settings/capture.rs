//! The payload capture setting: which payloads are captured by default, and for how long.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{self, Extension};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{CaptureChange, CaptureConfig, CaptureStatus, PlanItem};
use tollbook_audit::actions::ObjectKind;
use tollbook_base::units::{read_duration, write_duration, write_size};
use tollbook_state::command::Permission::{Administer, Read};
use tollbook_state::command::{CaptureLevel, CaptureSetting, Command};
use tollbook_state::limits::PAYLOAD_BYTES;
use tollbook_state::{NamedObject, State};

use crate::AdminContext;
use crate::change::keys::KeysNeeded;
use crate::change::{precondition, submit};
use crate::declarative::items::compared;
use crate::declarative::plan::Planner;
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, IfMatch, JsonBody};
use crate::web::route::{AdminRoute, get, put};

const SECOND_US: u64 = 1_000_000;
const LIMIT_BYTES: RangeInclusive<u64> = 0..=PAYLOAD_BYTES as u64;
const RETENTION_SECONDS: RangeInclusive<u64> = 1..=36_500 * 86_400;

pub(super) fn routes() -> Vec<AdminRoute> {
    vec![
        get("audit/capture", Read, show, "Get the payload capture setting")
            .returns::<CaptureStatus>(),
        put(
            "audit/capture",
            Administer,
            change,
            "Change the payload capture setting; absent fields keep their values",
        )
        .returns::<CaptureStatus>()
        .may_wait(),
    ]
}

fn object() -> NamedObject {
    NamedObject::new(ObjectKind::Capture, "")
}

async fn show(
    extract::State(context): extract::State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let status = context.replica.read(|state| {
        let setting = state.capture();
        CaptureStatus {
            level: setting.level.name().to_owned(),
            limit_bytes: setting.limit_under(context.gateway.limits.body_bytes) as u64,
            is_default_limit: setting.limit_bytes == CaptureSetting::REQUEST_LIMIT,
            retention_seconds: setting.retention_us / SECOND_US,
            has_captured: state.log.payload_file().is_some(),
            revision: Some(state.revision_of(&object())),
        }
    });
    respond::object(StatusCode::OK, &status, status.revision)
}

async fn change(
    extract::State(context): extract::State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    if_match: IfMatch,
    JsonBody(change): JsonBody<CaptureChange>,
) -> Result<Response, AdminApiError> {
    let context = Arc::new(precondition::check_partial(&context, &if_match, &object()).await?);
    let (setting, keys) = context.replica.read(|state| checked(state, &change))?;
    submit::create_keys(&context, &admin, keys).await?;
    let actor = admin.0.clone();
    let title = "change payload capture".to_owned();
    let put = Command::CapturePut { actor, setting };
    problem::done(submit::commit(&context, &admin, title, &put).await?)?;
    // A call that follows the response is captured on every node that is responding.
    context.probe.wait_until_applied().await;
    show(extract::State(context)).await
}

/// Returns the setting with the request's fields applied. The payload secret must be created first,
/// so that no call is rejected because it is missing.
fn checked(
    state: &State,
    change: &CaptureChange,
) -> Result<(CaptureSetting, KeysNeeded), AdminApiError> {
    let setting = changed(state.capture(), change).map_err(AdminApiError::Capture)?;
    let keys = KeysNeeded { vault: false, payloads: setting.level > CaptureLevel::None };
    Ok((setting, keys))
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
        let limit = if LIMIT_BYTES.contains(&bytes) { limit } else { None };
        setting.limit_bytes = limit.ok_or("the size limit must be at most 16 MiB")?;
    }
    if let Some(seconds) = change.retention_seconds {
        if !RETENTION_SECONDS.contains(&seconds) {
            return Err("the retention must be between 1 second and 100 years");
        }
        setting.retention_us = seconds * SECOND_US;
    }
    Ok(setting)
}

pub(super) fn plan(planner: &mut Planner<'_>, wanted: &CaptureConfig) {
    let put = capture_change(wanted).and_then(|change| checked(planner.state, &change));
    let Some((setting, keys)) = planner.at(&["settings", "capture"], put) else {
        return;
    };
    let request_bytes = planner.context.request_bytes;
    if wanted.limit.is_some()
        && setting.limit_under(request_bytes) < request_bytes.min(PAYLOAD_BYTES)
    {
        planner.warn(format!(
            "`settings.capture.limit` is below the limit on a request ({}), so calls with captured \
             arguments of more than {} are denied; write `limit: default`",
            write_size(request_bytes as u64),
            write_size(setting.limit_bytes.into()),
        ));
    }
    if setting != planner.state.capture() {
        planner.planned.keys.add(keys);
        let actor = planner.actor();
        planner.push(Command::CapturePut { actor, setting });
    }
}

fn capture_change(wanted: &CaptureConfig) -> Result<CaptureChange, AdminApiError> {
    let limit = wanted.limit.as_deref().map(|text| {
        let wrong = AdminApiError::Capture("`limit` must be a size such as `8MiB`, or `default`");
        CaptureChange::read_limit(text).ok_or(wrong)
    });
    let retention = wanted.retention.as_deref().map(|text| {
        let wrong = AdminApiError::Capture("`retention` must be a duration such as `90d`");
        read_duration(text).map(|time| time.as_secs()).ok_or(wrong)
    });
    Ok(CaptureChange {
        level: wanted.level.clone(),
        limit_bytes: limit.transpose()?,
        retention_seconds: retention.transpose()?,
    })
}

/// The default limit is left out, so that files follow it when it changes.
pub(super) fn config(setting: CaptureSetting) -> CaptureConfig {
    let is_default = setting.limit_bytes == CaptureSetting::REQUEST_LIMIT;
    CaptureConfig {
        level: Some(setting.level.name().to_owned()),
        limit: (!is_default).then(|| write_size(setting.limit_bytes.into())),
        retention: Some(write_duration(Duration::from_micros(setting.retention_us))),
    }
}

pub(super) fn describe(state: &State, new: CaptureSetting) -> PlanItem {
    let old = state.capture();
    let shown = |setting| {
        let config = config(setting);
        CaptureConfig { limit: config.limit.or_else(|| Some("default".to_owned())), ..config }
    };
    let mut item = compared("setting", "capture", Some(&shown(old)), &shown(new));
    let is_shorter = new.retention_us < old.retention_us;
    if is_shorter {
        item.details.push("older payloads are deleted for good".to_owned());
    }
    // Nodes can differ in their limit on requests, so the default counts as the highest.
    let is_lower = new.limit_under(PAYLOAD_BYTES) < old.limit_under(PAYLOAD_BYTES);
    item.widens = is_shorter || new.level < old.level || is_lower;
    item
}
