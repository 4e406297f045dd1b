//! `/api/v1/admins`: assigns admin roles to users (RBAC).

use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, Path, State};
use axum::response::Response;
use axum::routing::{delete, get, post};
use http::StatusCode;

use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::command::{Staff, TokenHash, ToolCommand};
use tollbook_state::{CommandResult, GATE_ACTOR, SHARED};

use super::api::{RoleHolder, RoleNew, RoleRotation};
use super::credentials::check_version;
use super::guard::Actor;
use super::problem::{self, AdminRefusal};
use super::respond::JsonBody;
use super::{Plane, grants, respond};
use crate::times;

/// Names that records use for what no person did.
const RESERVED: [&str; 5] = [GATE_ACTOR, SHARED, "init", "recover", "restore"];

pub(super) fn routes() -> Router<Arc<Plane>> {
    Router::new()
        .route("/admins", get(list).post(add))
        .route("/admins/{person}", delete(remove))
        .route("/admins/{person}/rotate", post(rotate))
}

async fn list(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let all: Vec<_> = plane
        .replica
        .read(|state| state.staff().map(shown).collect());
    respond::object(StatusCode::OK, &all, None)
}

async fn add(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    JsonBody(RoleNew {
        person,
        role,
        expires,
    }): JsonBody<RoleNew>,
) -> Result<Response, AdminRefusal> {
    let is_reserved = RESERVED
        .iter()
        .any(|name| name.eq_ignore_ascii_case(&person));
    if is_reserved || respond::check_user(&plane, Some(&person)).is_err() {
        return Err(AdminRefusal::Person);
    }
    check_version(&plane, role.version())?;
    let expires = grants::expires(expires.as_deref(), respond::now(&plane))?;
    let made = issue(&plane, admin, None, |token| Staff {
        person,
        role,
        token,
        expires,
    });
    respond::object(StatusCode::CREATED, &made.await?, None)
}

async fn rotate(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(person): Path<String>,
    JsonBody(asked): JsonBody<RoleRotation>,
) -> Result<Response, AdminRefusal> {
    let (mut staff, now) = (find(&plane, person).await?, respond::now(&plane));
    if asked.expires.is_some() || staff.expires <= now {
        staff.expires = grants::expires(asked.expires.as_deref(), now)?;
    }
    let made = issue(&plane, admin, Some(staff.token), |token| Staff {
        token,
        ..staff
    });
    respond::object(StatusCode::OK, &made.await?, None)
}

async fn remove(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(person): Path<String>,
) -> Result<Response, AdminRefusal> {
    let staff = find(&plane, person.clone()).await?;
    let result = plane
        .replica
        .commit(
            &ToolCommand::RoleRemove {
                actor: admin.0,
                person,
            }
            .into(),
        )
        .await?;
    // Another administrator may have been faster.
    if result != CommandResult::NotFound {
        problem::recorded(result)?;
    }
    respond::object(StatusCode::OK, &shown(&staff), None)
}

/// Makes a token, and answers once every node that can be reached knows it.
async fn issue(
    plane: &Plane,
    admin: Actor,
    replaces: Option<TokenHash>,
    holder: impl FnOnce(TokenHash) -> Staff,
) -> Result<RoleHolder, AdminRefusal> {
    let token = Token::generate(TokenClass::Admin).map_err(|_| AdminRefusal::Random)?;
    let staff = holder(token.hash());
    let made = RoleHolder {
        token: Some(token.expose().to_owned()),
        ..shown(&staff)
    };
    let put = ToolCommand::RolePut {
        actor: admin.0,
        staff,
        replaces,
    };
    let result = plane.replica.commit(&put.into()).await?;
    if result == CommandResult::Stale {
        return Err(AdminRefusal::RoleTaken { name: made.person });
    }
    problem::recorded(result)?;
    plane.probe.wait_until_applied().await;
    Ok(made)
}

async fn find(plane: &Plane, name: String) -> Result<Staff, AdminRefusal> {
    respond::catch_up(plane).await?;
    let staff = plane
        .replica
        .read(|state| state.staff_member(&name).cloned());
    staff.ok_or(AdminRefusal::RoleUnknown { name })
}

fn shown(staff: &Staff) -> RoleHolder {
    RoleHolder {
        person: staff.person.clone(),
        role: staff.role,
        expires: times::time(staff.expires),
        token: None,
    }
}
