//! Shows why a server's processes have ended, and restarts them.

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{ServerExits, ServerRestart};
use tollbook_control::server_processes::{ProcessRequest, ask_all};
use tollbook_state::Server;
use tollbook_state::command::{Command, Permission, RoleAssignment, ServerId, Transport};

use super::operations::find;
use super::sandbox::StdioConflict;
use crate::AdminContext;
use crate::audit::evidence;
use crate::change::submit;
use crate::web::guard::{self, Actor};
use crate::web::problem::{self, AdminApiError};
use crate::web::respond;

/// Has stderr only for administrators, and only where it cannot repeat a call's arguments.
pub(super) async fn exits(
    State(context): State<Arc<AdminContext>>,
    Extension(role): Extension<Option<RoleAssignment>>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    let server = context.replica.read(|state| find(state, &name).map(|server| server.id))?;
    let is_administrator = guard::require(&context, role.as_ref(), Permission::Administer).is_ok();
    let mut all = last_exits(&context, server).await;
    for exit in &mut all.exits {
        if exit.after_call || !is_administrator {
            exit.stderr.take_if(|stderr| !stderr.is_empty());
        }
    }
    respond::object(StatusCode::OK, &all, None)
}

pub(super) async fn stderr(
    State(context): State<Arc<AdminContext>>,
    Extension(auditor): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    let server = context.replica.read(|state| find(state, &name).cloned())?;
    evidence::told(&context, &auditor, "read_payloads", format!("stderr={}", server.name)).await?;
    respond::object(StatusCode::OK, &last_exits(&context, server.id).await, None)
}

async fn last_exits(context: &AdminContext, server: ServerId) -> ServerExits {
    let all = ask_all(&context.gateway, ProcessRequest::LastExit(server)).await;
    let mut exits = Vec::from_iter(all.responses.into_iter().filter_map(|response| response.exit));
    exits.sort_by(|one, other| other.time.cmp(&one.time));
    ServerExits { exits, silent_nodes: all.silent_nodes }
}

pub(super) async fn restart(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let Server { id, name, upstream, .. } =
        context.replica.read(|state| find(state, &name).cloned())?;
    if upstream.stdio().is_none() && upstream.transport() != Transport::Events {
        return Err(StdioConflict::NoProcesses(name).into());
    }
    // The record comes first, so that no process ends unrecorded.
    let command = Command::ProcessRestart { actor: admin.0.clone(), server: id };
    let title = format!("restart server {name}");
    problem::recorded(submit::commit(&context, &admin, title, &command).await?)?;
    let all = ask_all(&context.gateway, ProcessRequest::Restart(id)).await;
    let ended = all.responses.iter().map(|response| response.ended).sum();
    let restart = ServerRestart { name, ended, silent_nodes: all.silent_nodes };
    respond::object(StatusCode::OK, &restart, None)
}
