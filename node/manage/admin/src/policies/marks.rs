//! The marks that a restore has lost, and their reset.

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::LostMark;
use tollbook_base::times::time;
use tollbook_state::command::RecoveryCommand;

use crate::AdminContext;
use crate::change::submit;
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond;

async fn lost(context: &AdminContext) -> Result<Vec<LostMark>, AdminApiError> {
    respond::catch_up(context).await?;
    let now = respond::now(context);
    let shown = |(name, until): (&str, _)| LostMark { name: name.to_owned(), until: time(until) };
    Ok(context.replica.read(|state| state.recovery.lost_marks(now).map(shown).collect()))
}

pub(super) async fn list(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    respond::object(StatusCode::OK, &lost(&context).await?, None)
}

pub(super) async fn reset(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    let mark = lost(&context).await?.into_iter().find(|mark| mark.name == name);
    let mark = mark.ok_or_else(|| AdminApiError::MarkNotLost(name.clone()))?;
    let title = format!("reset the lost marks `{name}`");
    let reset = RecoveryCommand::MarkReset { actor: admin.0.clone(), name };
    let result = submit::commit(&context, &admin, title, &reset.into()).await?;
    problem::put(result, &mark.name, AdminApiError::MarkNotLost, None)?;
    // Each node looks for lost marks before it proposes a call.
    context.probe.wait_until_applied().await;
    respond::object(StatusCode::OK, &mark, None)
}
