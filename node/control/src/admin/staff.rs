//! `/api/v1/admins`: people with roles.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, Path, State};
use axum::response::Response;
use axum::routing::{delete, get, post};
use http::StatusCode;

use tollbook_gate::token::{Class, Token};
use tollbook_state::command::{Staff, TOOL_CONTROL, TokenHash, ToolCommand};
use tollbook_state::{CommandResult, GATE_ACTOR, SHARED};

use super::api::{RoleHolder, RoleNew, RoleRotation};
use super::credentials::check_version;
use super::guard::Admin;
use super::problem::{self, Refused};
use super::respond::Json;
use super::{Plane, grants, respond};
use crate::oauth::provider::is_owner;
use crate::times;

/// Names that records use for what no person did.
const RESERVED: [&str; 5] = [GATE_ACTOR, SHARED, "init", "recover", "restore"];

pub(super) fn routes() -> Router<Arc<Plane>> {
    Router::new()
        .route("/admins", get(list).post(add))
        .route("/admins/{person}", delete(remove))
        .route("/admins/{person}/rotate", post(rotate))
}

async fn list(State(plane): State<Arc<Plane>>) -> Result<Response, Refused> {
    let all: Vec<_> = plane
        .replica
        .read(|state| state.staff().map(shown).collect());
    respond::object(StatusCode::OK, &all, None)
}

async fn add(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Admin>,
    Json(RoleNew {
        person,
        role,
        expires,
    }): Json<RoleNew>,
) -> Result<Response, Refused> {
    if !is_owner(&person) || person.trim() != person || RESERVED.contains(&&*person) {
        return Err(Refused::Person);
    }
    check_version(&plane, TOOL_CONTROL)?;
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
    Extension(admin): Extension<Admin>,
    Path(person): Path<String>,
    Json(asked): Json<RoleRotation>,
) -> Result<Response, Refused> {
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
    Extension(admin): Extension<Admin>,
    Path(person): Path<String>,
) -> Result<Response, Refused> {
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
    admin: Admin,
    replaces: Option<TokenHash>,
    holder: impl FnOnce(TokenHash) -> Staff,
) -> Result<RoleHolder, Refused> {
    let token = Token::generate(Class::Admin).map_err(|_| Refused::Random)?;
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
        return Err(Refused::RoleTaken { name: made.person });
    }
    problem::recorded(result)?;
    plane.probe.wait_until_applied().await;
    Ok(made)
}

async fn find(plane: &Plane, name: String) -> Result<Staff, Refused> {
    respond::catch_up(plane).await?;
    let staff = plane
        .replica
        .read(|state| state.staff_member(&name).cloned());
    staff.ok_or(Refused::RoleUnknown { name })
}

fn shown(staff: &Staff) -> RoleHolder {
    RoleHolder {
        person: staff.person.clone(),
        role: staff.role,
        expires: times::time(staff.expires),
        token: None,
    }
}
