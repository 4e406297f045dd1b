//! `/api/v1/teams` and `/api/v1/team-moves`.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{Team, TeamConfig, TeamMove, TeamMoved};
use tollbook_state::command::TeamCommand;

use super::{describe, operations};
use crate::AdminContext;
use crate::change::{effects, precondition, submit};
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, JsonBody};

pub(super) async fn list(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let names =
        context.replica.read(|it| Vec::from_iter(it.teams.iter().map(|(name, _)| name.clone())));
    let teams = names.iter().filter_map(|name| shown(&context, name).ok());
    respond::object(StatusCode::OK, &Vec::from_iter(teams), None)
}

pub(super) async fn put(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    if_match: respond::IfMatch,
    JsonBody(config): JsonBody<TeamConfig>,
) -> Result<Response, AdminApiError> {
    let context =
        precondition::check_partial(&context, &if_match, &operations::object(&name)).await?;
    let (put, reach) = context.replica.read(|state| {
        let reach = operations::with_settings(state.access.team_reach(&name), &config);
        let put = operations::put(&admin.0, &name, &config)?;
        Ok::<_, AdminApiError>((put, operations::put_reach(state, &admin.0, &name, reach)))
    })?;
    let title = format!("set team {name}");
    problem::done(match reach {
        Some(reach) => submit::commit_all(&context, &admin, title, &[put, reach]).await?,
        None => submit::commit(&context, &admin, title, &put).await?,
    })?;
    // The next command may read the revision from another node.
    context.probe.wait_until_applied().await;
    let team = shown(&context, &name)?;
    respond::object(StatusCode::OK, &team, team.revision)
}

pub(super) async fn remove(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    if_match: respond::IfMatch,
) -> Result<Response, AdminApiError> {
    let context = precondition::check(&context, &if_match, &operations::object(&name)).await?;
    let mut team = shown(&context, &name)?;
    context.replica.read(|state| operations::check_empty(state, &name))?;
    let title = format!("remove team {name}");
    let command = TeamCommand::Remove { actor: admin.0.clone(), name }.into();
    team.warnings = effects::of_command(&context, &command);
    problem::done(submit::commit(&context, &admin, title, &command).await?)?;
    context.probe.wait_until_applied().await;
    respond::object(StatusCode::OK, &team, None)
}

pub(super) async fn move_objects(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(asked): JsonBody<TeamMove>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let (objects, mut effects) = context.replica.read(|state| {
        let objects = operations::objects_to_move(state, &asked)?;
        let effects = describe::effects(state, &objects, asked.to.as_deref());
        Ok::<_, AdminApiError>((objects, effects))
    })?;
    let title = format!("move objects to {}", describe::holder(asked.to.as_deref()));
    let command = TeamCommand::Move { actor: admin.0.clone(), objects, to: asked.to }.into();
    effects.extend(effects::of_command(&context, &command));
    if asked.sure {
        let result = submit::commit(&context, &admin, title, &command).await?;
        problem::put(result, "", |_| AdminApiError::Conflict { revision: 0 }, None)?;
        context.probe.wait_until_applied().await;
    }
    respond::object(StatusCode::OK, &TeamMoved { effects, moved: asked.sure }, None)
}

fn shown(context: &AdminContext, name: &str) -> Result<Team, AdminApiError> {
    context.replica.whole().read(|state| operations::shown(state, name))
}
