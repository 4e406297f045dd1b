//! `/api/v1/admins`: assigns admin roles to users (RBAC).

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};

use tollbook_state::command::{SecondPerson, Staff, ToolCommand};
use tollbook_state::{CommandResult, State as ClusterState};

use super::api::{RoleChange, RoleHolder, RoleNew, RoleRotation};
use super::guard::Actor;
use super::operations::{checks, roles, servers};
use super::problem::{self, AdminRefusal};
use super::respond::JsonBody;
use super::sessions::Bearer;
use super::{Plane, respond, submit};
use crate::times;

/// The role to assign, with its token if the actor may see it.
struct WantedRole {
    staff: Staff,
    servers: Vec<String>,
    token: Option<String>,
}

pub(super) async fn list(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let all = |state: &ClusterState| Vec::from_iter(state.staff().map(|one| shown(state, one)));
    respond::object(StatusCode::OK, &plane.replica.read(all), None)
}

pub(super) async fn add(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    JsonBody(new): JsonBody<RoleNew>,
) -> Result<Response, AdminRefusal> {
    let expires = checks::expires(new.expires.as_deref(), respond::now(&plane));
    let title = format!("give {} the role {}", new.person, new.role.name());
    let made = assign(&plane, &admin, title, |state| {
        roles::check_name(state, &new.person)?;
        if roles::assigned(state, &new.person).is_ok() {
            return Err(AdminRefusal::RoleTaken { name: new.person });
        }
        let names = (&*admin.0, &*new.person);
        let (hash, token) = roles::next_token(state, names, new.token_hash.as_deref())?;
        let staff = Staff {
            person: new.person,
            role: new.role,
            token: hash,
            expires: expires?,
        };
        let servers = server_names(state, &new.servers)?;
        Ok(WantedRole {
            staff,
            servers,
            token,
        })
    });
    respond::object(StatusCode::CREATED, &made.await?, None)
}

pub(super) async fn change(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(person): Path<String>,
    JsonBody(RoleChange { role, servers }): JsonBody<RoleChange>,
) -> Result<Response, AdminRefusal> {
    let title = format!("give {person} the role {}", role.name());
    let changed = assign(&plane, &admin, title, |state| {
        let old = roles::assigned(state, &person)?;
        Ok(WantedRole {
            staff: Staff { role, ..old },
            servers: server_names(state, &servers)?,
            token: None,
        })
    });
    respond::object(StatusCode::OK, &changed.await?, None)
}

pub(super) async fn rotate(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Extension(bearer): Extension<Bearer>,
    Path(person): Path<String>,
    headers: HeaderMap,
    JsonBody(asked): JsonBody<RoleRotation>,
) -> Result<Response, AdminRefusal> {
    respond::catch_up(&plane).await?;
    let passes_alone = plane.replica.read(|state| {
        state.second_person() == SecondPerson::Everything && state.is_same_user(&admin.0, &person)
    });
    if passes_alone {
        check_role_token(&bearer, &headers)?;
    }
    let (now, title) = (
        respond::now(&plane),
        format!("replace the token of {person}"),
    );
    let rotated = assign(&plane, &admin, title, |state| {
        let mut staff = roles::assigned(state, &person)?;
        if asked.expires.is_some() || staff.expires <= now {
            staff.expires = checks::expires(asked.expires.as_deref(), now)?;
        }
        let given = asked.token_hash.as_deref();
        let (hash, token) = roles::next_token(state, (&admin.0, &person), given)?;
        if token.is_none() && given.is_none() {
            return Err(AdminRefusal::TokenOfOther { name: staff.person });
        }
        staff.token = hash;
        Ok(WantedRole {
            servers: state.role_servers(&person).to_vec(),
            staff,
            token,
        })
    });
    respond::object(StatusCode::OK, &rotated.await?, None)
}

/// A session or a login must not by itself create a token that outlasts it.
fn check_role_token(bearer: &Bearer, headers: &HeaderMap) -> Result<(), AdminRefusal> {
    let is_token = matches!(bearer, Bearer::Person(..)) && headers.contains_key(AUTHORIZATION);
    is_token.then_some(()).ok_or(AdminRefusal::NoRoleToken)
}

pub(super) async fn rotate_own(
    plane: State<Arc<Plane>>,
    Extension(user): Extension<Actor>,
    Extension(bearer): Extension<Bearer>,
    headers: HeaderMap,
) -> Result<Response, AdminRefusal> {
    check_role_token(&bearer, &headers)?;
    let (name, asked) = (Path(user.0.clone()), JsonBody(RoleRotation::default()));
    rotate(
        plane,
        Extension(user),
        Extension(bearer),
        name,
        headers,
        asked,
    )
    .await
}

pub(super) async fn remove(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(person): Path<String>,
) -> Result<Response, AdminRefusal> {
    respond::catch_up(&plane).await?;
    let find = |state: &ClusterState| Some(shown(state, state.staff_member(&person)?));
    let Some(removed) = plane.replica.read(find) else {
        return Err(AdminRefusal::RoleUnknown { name: person });
    };
    let (actor, title) = (admin.0.clone(), format!("remove the role of {person}"));
    let remove = ToolCommand::RoleRemove { actor, person };
    let result = submit::commit(&plane, &admin, title, &remove.into()).await?;
    // Another administrator may have been faster.
    if result != CommandResult::NotFound {
        problem::recorded(result)?;
    }
    respond::object(StatusCode::OK, &removed, None)
}

/// Responds once every node that can be reached knows the role.
async fn assign(
    plane: &Plane,
    admin: &Actor,
    title: String,
    wanted: impl FnOnce(&ClusterState) -> Result<WantedRole, AdminRefusal>,
) -> Result<RoleHolder, AdminRefusal> {
    respond::catch_up(plane).await?;
    let (command, holder) = plane.replica.read(|state| {
        let wanted = wanted(state)?;
        let holder = RoleHolder {
            servers: wanted.servers.clone(),
            from_sso: false,
            token: wanted.token,
            ..shown(state, &wanted.staff)
        };
        let command = roles::assign(state, &admin.0, wanted.staff, wanted.servers)?;
        Ok::<_, AdminRefusal>((command, holder))
    })?;
    let result = submit::commit(plane, admin, title, &command).await;
    let result = result.map_err(|refusal| refusal.with_secrets(holder.token.as_deref(), None))?;
    if result == CommandResult::Stale {
        let name = holder.person;
        return Err(AdminRefusal::RoleTaken { name });
    }
    problem::recorded(result)?;
    plane.probe.wait_until_applied().await;
    Ok(holder)
}

fn server_names(state: &ClusterState, given: &[String]) -> Result<Vec<String>, AdminRefusal> {
    let name = |text: &String| Ok(servers::find(state, text)?.name.clone());
    given.iter().map(name).collect()
}

pub(super) fn shown(state: &ClusterState, staff: &Staff) -> RoleHolder {
    RoleHolder {
        person: staff.person.clone(),
        role: staff.role,
        servers: state.role_servers(&staff.person).to_vec(),
        from_sso: state.is_sso_role(&staff.person),
        expires: times::time(staff.expires),
        token: None,
    }
}
