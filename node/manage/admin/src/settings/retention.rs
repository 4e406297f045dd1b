//! The audit log's retention period.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{self, Extension};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::PlanAction::Change;
use tollbook_api::{PlanItem, RetentionSetting};
use tollbook_audit::actions::ObjectKind;
use tollbook_base::units::{read_duration, write_duration};
use tollbook_state::command::ExportCommand;
use tollbook_state::command::Permission::{Administer, Read};
use tollbook_state::{NamedObject, State};

use crate::AdminContext;
use crate::change::{precondition, submit};
use crate::declarative::items::item;
use crate::declarative::plan::Planner;
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, IfMatch, JsonBody};
use crate::web::route::{AdminRoute, get, put};

const FOREVER: &str = "forever";
const RETENTION: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_hours(36_500 * 24);

pub(super) fn routes() -> Vec<AdminRoute> {
    vec![
        get("audit/retention", Read, show, "Get how long audit records are retained")
            .returns::<RetentionSetting>(),
        put("audit/retention", Administer, change, "Set how long audit records are retained")
            .returns::<RetentionSetting>()
            .may_wait(),
    ]
}

fn object() -> NamedObject {
    NamedObject::new(ObjectKind::Retention, "")
}

async fn show(
    extract::State(context): extract::State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    context.replica.read(|state| {
        let setting = RetentionSetting { retention: written(state.settings.retention_us()) };
        respond::object(StatusCode::OK, &setting, Some(state.revision_of(&object())))
    })
}

async fn change(
    extract::State(context): extract::State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    if_match: IfMatch,
    JsonBody(new): JsonBody<RetentionSetting>,
) -> Result<Response, AdminApiError> {
    let context = Arc::new(precondition::check(&context, &if_match, &object()).await?);
    let put = context.replica.read(|state| command(state, &admin.0, &new.retention))?;
    if let Some(put) = put {
        let title = "change the audit log's retention".to_owned();
        problem::done(submit::commit(&context, &admin, title, &put.into()).await?)?;
        // The next command may read the revision from another node.
        context.probe.wait_until_applied().await;
    }
    show(extract::State(context)).await
}

/// Builds the command; `None` if the setting already has this value.
fn command(
    state: &State,
    actor: &str,
    retention: &str,
) -> Result<Option<ExportCommand>, AdminApiError> {
    let retention_us = parse(retention).map_err(AdminApiError::Retention)?;
    if retention_us == state.settings.retention_us() {
        return Ok(None);
    }
    let actor = actor.to_owned();
    Ok(Some(ExportCommand::RetentionPut { actor, retention_us }))
}

fn parse(text: &str) -> Result<Option<u64>, &'static str> {
    if text.trim().eq_ignore_ascii_case(FOREVER) {
        return Ok(None);
    }
    // In `6m` or `1y6m` the user means months. Reading that as minutes would delete records too
    // early.
    let mut units = text.split(|letter: char| !letter.is_ascii_alphabetic());
    if units.any(|unit| unit.eq_ignore_ascii_case("m")) {
        return Err("`m` means minutes; for months, give days, such as `180d`");
    }
    let time = read_duration(text).filter(|time| RETENTION.contains(time));
    let time = time.ok_or("give `forever`, or a duration of at most 100 years, such as `365d`")?;
    Ok(Some(time.as_secs() * 1_000_000))
}

/// Formats the setting as a user would write it.
pub(super) fn written(retention_us: Option<u64>) -> String {
    retention_us.map_or_else(|| FOREVER.to_owned(), |us| write_duration(Duration::from_micros(us)))
}

pub(super) fn plan(planner: &mut Planner<'_>, wanted: &str) {
    let put = command(planner.state, &planner.context.actor, wanted);
    if let Some(Some(put)) = planner.at(&["settings", "retention"], put) {
        planner.push(put);
    }
}

pub(super) fn describe(state: &State, retention_us: Option<u64>) -> PlanItem {
    let [old, new] = [state.settings.retention_us(), retention_us];
    let line = format!("{} -> {}", written(old), written(new));
    let mut item = item(Change, "setting", "retention", vec![line]);
    item.widens = new.unwrap_or(u64::MAX) < old.unwrap_or(u64::MAX);
    let result = "older audit records are deleted permanently";
    item.details.extend(item.widens.then(|| result.to_owned()));
    item
}
