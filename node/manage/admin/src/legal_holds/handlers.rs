//! `/api/v1/audit/holds`.

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{HoldConfig, ObjectName};
use tollbook_audit::actions::ObjectKind;
use tollbook_state::command::ExportCommand;
use tollbook_state::{NamedObject, State as ClusterState};

use super::operations;
use crate::AdminContext;
use crate::change::{checks, precondition, submit};
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond::{IfMatch, JsonBody};
use crate::web::{problem, respond};

fn object(name: &str) -> NamedObject {
    NamedObject::new(ObjectKind::Hold, name)
}

/// The list's `ETag`, which differs when any hold does.
fn list_revision(state: &ClusterState) -> u64 {
    let revisions = state.legal_holds.iter().map(|hold| state.revision_of(&object(&hold.name)));
    revisions.fold(0, |all, one| all ^ one)
}

pub(crate) async fn holds(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    context.replica.read(|state| {
        let all = Vec::from_iter(state.legal_holds.iter().map(operations::hold_config));
        respond::object(StatusCode::OK, &all, Some(list_revision(state)))
    })
}

pub(crate) async fn place_hold(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(hold): JsonBody<HoldConfig>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let object = object(&hold.name);
    let (put, context) = context.replica.read(|state| {
        let put = operations::hold(state, &admin.0, &hold)?;
        Ok::<_, AdminApiError>((put, precondition::while_unchanged(&context, state, &object)))
    })?;
    let title = format!("place legal hold {}", hold.name);
    match submit::commit(&context, &admin, title, &put.into()).await.and_then(problem::done) {
        Err(AdminApiError::AlreadyExists) => return Err(operations::name_taken()),
        result => result?,
    }
    // Each node expires payloads independently, so wait until all reachable nodes have the hold.
    context.probe.wait_until_applied().await;
    respond::object(StatusCode::CREATED, &hold, None)
}

pub(crate) async fn release_hold(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    if_match: IfMatch,
) -> Result<Response, AdminApiError> {
    let context =
        precondition::check_against(&context, &if_match, &object(&name), list_revision).await?;
    if !context.replica.read(|state| state.legal_holds.iter().any(|hold| hold.name == name)) {
        return Err(AdminApiError::HoldUnknown(checks::shortened(&name)));
    }
    let actor = admin.0.clone();
    let title = format!("release legal hold {name}");
    let command = ExportCommand::HoldRemove { actor, name: name.clone() };
    let result = submit::commit(&context, &admin, title, &command.into()).await?;
    problem::put(result, &name, AdminApiError::HoldUnknown, None)?;
    respond::object(StatusCode::OK, &ObjectName { name }, None)
}
