//! `/api/v1/audit/retention` and `/api/v1/audit/holds`.

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_state::command::ExportCommand;

use super::api::{HoldConfig, ObjectName, RetentionSetting};
use super::guard::Actor;
use super::operations::{checks, retention};
use super::problem::{self, AdminRefusal};
use super::respond::JsonBody;
use super::{Plane, respond, submit};

pub(super) async fn show(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let retention = plane
        .replica
        .read(|state| retention::written(state.retention_us()));
    respond::object(StatusCode::OK, &RetentionSetting { retention }, None)
}

pub(super) async fn change(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    JsonBody(new): JsonBody<RetentionSetting>,
) -> Result<Response, AdminRefusal> {
    respond::catch_up(&plane).await?;
    let put = plane
        .replica
        .read(|state| retention::put(state, &admin.0, &new.retention))?;
    if let Some(put) = put {
        let title = "change the audit log's retention".to_owned();
        problem::done(submit::commit(&plane, &admin, title, &put.into()).await?)?;
    }
    show(State(plane)).await
}

pub(super) async fn holds(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let all: Vec<HoldConfig> = plane
        .replica
        .read(|state| state.legal_holds().map(retention::hold_config).collect());
    respond::object(StatusCode::OK, &all, None)
}

pub(super) async fn place_hold(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    JsonBody(hold): JsonBody<HoldConfig>,
) -> Result<Response, AdminRefusal> {
    respond::catch_up(&plane).await?;
    let put = plane
        .replica
        .read(|state| retention::hold(state, &admin.0, &hold))?;
    let title = format!("place legal hold {}", hold.name);
    problem::done(submit::commit(&plane, &admin, title, &put.into()).await?)?;
    // Each node expires payloads independently, so wait until all reachable nodes have the hold.
    plane.probe.wait_until_applied().await;
    respond::object(StatusCode::CREATED, &hold, None)
}

pub(super) async fn release_hold(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminRefusal> {
    respond::catch_up(&plane).await?;
    if !plane
        .replica
        .read(|state| state.legal_holds().any(|hold| hold.name == name))
    {
        return Err(AdminRefusal::HoldUnknown(checks::shortened(&name)));
    }
    let (actor, title) = (admin.0.clone(), format!("release legal hold {name}"));
    let command = ExportCommand::HoldRemove {
        actor,
        name: name.clone(),
    };
    let result = submit::commit(&plane, &admin, title, &command.into()).await?;
    problem::put(result, &name, AdminRefusal::HoldUnknown, None)?;
    respond::object(StatusCode::OK, &ObjectName { name }, None)
}
